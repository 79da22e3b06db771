// The parsed headers of a request, and a per-connection cache of header blocks.
//
// Clients repeat the same headers, which HPACK reduces to a few references into the connection's table. Such a block
// does not change the table, and keeps its meaning while the table is unchanged. It is therefore compared with the
// cache instead of being decoded again.
import CNghttp2
import NeedletailSystem

/// The values extracted from a request's headers. Headers that also leave text in the stream are not cached: see
/// `isPlain`.
struct HTTP2RequestHeaders {
  /// Only `isPost`, `isGRPC`, `requiresLeader`, `badTimeout`, `headersTooLarge` and `clientVersion`.
  var flags: HTTP2StreamFlags = []
  var route = HTTP2Route()
  var encoding = HTTP2Encoding.identity
  /// The client's timeout; 0 for none.
  var timeout_ns: UInt64 = 0
  /// The Content-Length; -1 if absent.
  var contentBytes = -1

  /// The headers have an auth token. For a cached block, `HTTP2HeaderCache` stores it.
  var hasToken = false
  var isForwarded = false

  /// Whether the headers can be cached: this struct holds everything extracted from them. An unknown path, for example,
  /// is stored in the stream instead.
  var isPlain: Bool { route.number != 0 && !flags.contains(.headersTooLarge) }
}

struct HTTP2HeaderCache {
  private struct Entry {
    var count = 0
    var first: UInt64 = 0
    var last: UInt64 = 0
    var head = HTTP2RequestHeaders()
  }

  /// Enough for the calls that a client typically repeats.
  private var entries = InlineArray<4, Entry>(repeating: Entry())
  private var next = 0
  private var isEmpty = true
  /// One token for all entries that have one, since most connections belong to one user. It came from the connection's
  /// HPACK table, which bounds its size.
  private(set) var token = OutBuffer()

  /// The first and last word of the block, which may overlap. With the length, they identify a block of 4 to 16 bytes.
  /// A gRPC request has at least four fields.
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

  /// The cached result of decoding the block.
  @inline(__always)
  func find(_ block: UnsafeRawBufferPointer) -> HTTP2RequestHeaders? {
    guard !isEmpty, let (first, last) = HTTP2HeaderCache.words(block) else { return nil }
    for i in entries.indices where entries[i].first == first && entries[i].last == last {
      if entries[i].count == block.count { return entries[i].head }
    }
    return nil
  }

  /// Updates the cache after a block was decoded. `head` is the result if the block was a valid request header, and
  /// `token` is the token stored from it.
  mutating func decoded(_ block: UnsafeRawBufferPointer, _ head: HTTP2RequestHeaders?, token: UnsafeRawBufferPointer?) {
    // Only single-byte indexed fields are cached: 0x80 is invalid, and 0xff starts a longer index. Any other byte may
    // change the table.
    guard block.allSatisfy({ $0 > 0x80 && $0 < 0xff }) else { return forgetAll() }
    guard let head, head.isPlain, let (first, last) = HTTP2HeaderCache.words(block) else { return }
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

/// The header block being read, which may span several frames.
struct HTTP2Block {
  /// 0 if no block is being read.
  var stream: UInt32 = 0
  /// The HEADERS frame had END_STREAM.
  var isEnd = false
  /// No stream receives the block. It is decoded only for its effect on the HPACK table.
  var isIgnored = false
  var continuations = 0
  /// The header list size, as HTTP/2 defines it.
  var bytes = 0
  /// The pseudo-headers seen so far, and whether a regular field was seen. A pseudo-header may occur only once, and not
  /// after a regular field.
  var seen: HTTP2SeenFields = []
  var isMalformed = false
  var head = HTTP2RequestHeaders()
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
