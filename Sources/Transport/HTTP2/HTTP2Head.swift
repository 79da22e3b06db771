// What a request's head says, as far as anybody asks, and the heads that a connection has sent before.
//
// Clients say the same head again and again, and HPACK makes a few bytes of it that refer to the connection's table. Such bytes
// mean the same as long as the table stays as it is, and change nothing in it: they are compared, and not decoded again.
import CNghttp2
import NeedletailBytes

/// All that a head leaves behind. What keeps text of its own is not remembered: see `isPlain`.
struct HTTP2Head {
  /// `isPost`, `isGRPC`, `badTimeout` and `headTooLarge`.
  var flags: HTTP2StreamFlags = []
  var route = HTTP2Route()
  var encoding = HTTP2Encoding.identity
  /// How long the client waits; 0 = for ever.
  var timeout_ns: UInt64 = 0
  /// Bytes of data that it announces; -1 = it does not say.
  var contentBytes = -1

  /// It says who calls: `HTTP2KnownHeads` has the token.
  var hasToken = false
  var isPassedOn = false

  /// Whether it is all of what was kept: a path that leads nowhere lies with its stream.
  var isPlain: Bool { route.number != 0 && !flags.contains(.headTooLarge) }
}

struct HTTP2KnownHeads {
  private struct Entry {
    var count = 0
    var first: UInt64 = 0
    var last: UInt64 = 0
    var head = HTTP2Head()
  }

  /// As many as a client's usual calls have.
  private var entries = InlineArray<4, Entry>(repeating: Entry())
  private var next = 0
  private var isEmpty = true
  /// Of all entries that have one: most connections are one user's. It came from the connection's table, which bounds its size.
  private(set) var token = OutBuffer()

  /// The words that the bytes begin and end with, which overlap: with their number they are all of them. Four fields are the least
  /// that a request has.
  @inline(__always)
  private static func words(_ block: UnsafeRawBufferPointer) -> (first: UInt64, last: UInt64)? {
    guard let start = block.baseAddress, block.count >= 4, block.count <= 16 else { return nil }
    if block.count >= 8 {
      return (
        start.loadUnaligned(as: UInt64.self),
        start.loadUnaligned(fromByteOffset: block.count &- 8, as: UInt64.self)
      )
    }
    return (
      UInt64(start.loadUnaligned(as: UInt32.self)),
      UInt64(start.loadUnaligned(fromByteOffset: block.count &- 4, as: UInt32.self))
    )
  }

  /// What the block was found to say.
  @inline(__always)
  func find(_ block: UnsafeRawBufferPointer) -> HTTP2Head? {
    guard !isEmpty, let (first, last) = HTTP2KnownHeads.words(block) else { return nil }
    for i in entries.indices where entries[i].first == first && entries[i].last == last {
      if entries[i].count == block.count { return entries[i].head }
    }
    return nil
  }

  /// A block was decoded. `head`: what it says, if it was a request's, and sound. `token`: what was kept of that.
  mutating func decoded(_ block: UnsafeRawBufferPointer, _ head: HTTP2Head?, token: UnsafeRawBufferPointer?) {
    // One byte for a whole field: 0x80 names none, and 0xff has more bytes behind it. Any other may change the table.
    guard block.allSatisfy({ $0 > 0x80 && $0 < 0xff }) else { return forgetAll() }
    guard let head, head.isPlain, let (first, last) = HTTP2KnownHeads.words(block) else { return }
    if head.hasToken {
      guard let token, !token.isEmpty else { return }
      keep(token)
    }
    entries[next] = Entry(count: block.count, first: first, last: last, head: head)
    next = (next + 1) % entries.count
    isEmpty = false
  }

  private mutating func keep(_ other: UnsafeRawBufferPointer) {
    if token.bytes.elementsEqual(other) { return }
    forgetAll()
    token.removeAll()
    token.append(other)
  }

  mutating func free() { token.free() }

  mutating func forgetAll() {
    if isEmpty { return }
    entries = InlineArray(repeating: Entry())
    isEmpty = true
  }
}

/// The header block that is being read, which may come in several frames.
struct HTTP2Block {
  /// 0 = none.
  var stream: UInt32 = 0
  /// The client says nothing more on the stream.
  var isEnd = false
  /// Nobody hears it: it is decoded because of what it changes in the table.
  var isIgnored = false
  var continuations = 0
  /// Of its fields, as HTTP/2 counts them.
  var bytes = 0
  /// Fields that must be there, and may be there once; and whether others have come, behind which there are none of these.
  var seen: HTTP2SeenFields = []
  var isMalformed = false
  var head = HTTP2Head()
}

struct HTTP2SeenFields: OptionSet {
  let rawValue: UInt8

  static var method: Self { Self(rawValue: 1) }
  static var scheme: Self { Self(rawValue: 2) }
  static var path: Self { Self(rawValue: 4) }
  static var authority: Self { Self(rawValue: 8) }
  static var others: Self { Self(rawValue: 16) }
  static var needed: Self { [.method, .scheme, .path] }
}
