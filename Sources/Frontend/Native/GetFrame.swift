// Which frames make a group of gets: those that stand next to each other in what a connection sent, or are all that several
// connections sent.
import NeedletailTransport

struct GetFrame {
  let frame: Frame
  /// Where it begins in the received bytes.
  let offset: Int
}

extension GetGroup<GetFrame> {
  /// Begins with a frame that was taken from the parser, and takes those behind it. What ends the group, a broken frame too,
  /// stays with the parser. False where there is no group: the parser stands behind the frame.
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

  /// Takes what a connection sent, if it is one plain get and nothing else.
  mutating func take(_ bytes: UnsafeRawBufferPointer, bodyLimit: Int, _ ready: ReadyGets) {
    var parser = FrameParser(bytes, side: .server, bodyLimit: bodyLimit)
    guard let frame = try? parser.next(), parser.consumed == bytes.count else { return }
    _ = add(frame, at: 0, ready)
  }

  /// Which of the gets these bytes are.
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
