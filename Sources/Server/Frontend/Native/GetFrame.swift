// Groups native gets for lookup: consecutive frames of one connection, or single frames of several connections.
import NeedletailTransport

struct GetFrame {
  let frame: Frame
  /// The frame's offset in the received bytes.
  let offset: Int
}

extension GetGroup<GetFrame> {
  /// Builds a group from `first`, which has been parsed, and the gets that follow it. The frame that ends the group
  /// stays in the parser, even if it is malformed. Returns false if there is no group; the parser is then just after
  /// `first`.
  mutating func gather(_ first: Frame, at start: Int, _ parser: inout FrameParser, _ ready: ReadyGets) -> Bool {
    removeAll()
    guard add(first, at: start, ready) else { return false }
    while count < getGroupLimit {
      let at = parser.consumed
      guard let frame = try? parser.next() else { break }
      guard add(frame, at: at, ready) else {
        parser.rewind(to: at)
        break
      }
    }
    return count > 1
  }

  /// Adds a connection's input to the group if it is exactly one plain get.
  mutating func take(_ bytes: UnsafeRawBufferPointer, bodyLimit: Int, _ ready: ReadyGets) {
    var parser = FrameParser(bytes, side: .server, bodyLimit: bodyLimit)
    guard let frame = try? parser.next(), parser.consumed == bytes.count else { return }
    _ = add(frame, at: 0, ready)
  }

  /// The index of the get that was parsed from these bytes.
  @inline(__always)
  func position(of bytes: UnsafeRawBufferPointer) -> Int? {
    guard let start = bytes.baseAddress else { return nil }
    for i in 0..<count where self[i].frame.body.baseAddress == start + FrameHeader.byteCount { return i }
    return nil
  }

  @inline(__always)
  private mutating func add(_ frame: Frame, at offset: Int, _ ready: ReadyGets) -> Bool {
    frame.header.rawMethod == Method.range.rawValue
      && add(GetFrame(frame: frame, offset: offset), frame.body, ready)
  }
}
