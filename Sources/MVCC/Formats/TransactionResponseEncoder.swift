// Encodes a TxnResponse. Each operation's response is written first, and its tags and lengths are inserted afterwards.
import NeedletailSystem

enum TransactionResponseEncoder {
  /// Field of a ResponseOp.
  enum Part: UInt8 {
    case range = 1
    case put = 2
    case deleteRange = 3
    case transaction = 4
  }

  private static let succeeded: UInt8 = 2 << 3
  private static let responses: UInt8 = 3 << 3 | 2

  static func appendBranch(_ holds: Bool, to out: inout OutBuffer) {
    guard holds else { return }
    out.append(byte: succeeded)
    out.append(byte: 1)
  }

  /// As in etcd, a nested transaction's header is present but empty.
  static func appendEmptyHeader(to out: inout OutBuffer) {
    out.append(byte: ResponseTag.header)
    out.append(byte: 0)
  }

  /// Wraps the bytes from `start` on as a ResponseOp in the `responses` field.
  static func wrap(_ part: Part, from start: Int, in out: inout OutBuffer) {
    let bodySize = out.count - start
    insert(headSize(bodySize), at: start, in: &out) { _ = writeHead(part, bodySize, $0) }
  }

  /// The size of the tags and lengths before a part's body.
  static func headSize(_ bodySize: Int) -> Int {
    let inner = 1 &+ varintSize(UInt64(bodySize))
    return 1 &+ varintSize(UInt64(inner &+ bodySize)) &+ inner
  }

  static func writeHead(_ part: Part, _ bodySize: Int, _ p: UnsafeMutableRawPointer) -> UnsafeMutableRawPointer {
    let at = writeVarint(UInt64(1 &+ varintSize(UInt64(bodySize)) &+ bodySize), writeByte(responses, p))
    return writeVarint(UInt64(bodySize), writeByte(part.rawValue << 3 | 2, at))
  }

  /// Opens a gap of `size` bytes at `start`, and calls `write` to fill it.
  static func insert(_ size: Int, at start: Int, in out: inout OutBuffer, _ write: (UnsafeMutableRawPointer) -> Void) {
    _ = out.reserve(size)
    let count = out.count - start
    out.advance(size)
    guard let base = out.start else { return }
    let gap = base + start
    (gap + size).copyMemory(from: gap, byteCount: count)
    write(gap)
  }
}
