// Splits a stream into lines. Memory holds one chunk of input and the current line.

import NeedletailMessages

/// Returns the next chunk of input, which is empty at the end.
package typealias ChunkSource = () throws(DumpError) -> [UInt8]

/// A line comes without its LF or CRLF, and without a UTF-8 byte order mark, of which concatenated files have several.
/// It is valid until the next call.
package final class LineReader {
  /// A buffer that a long line has made larger than this is given back.
  private static var keptBytes: Int { 4 << 20 }

  /// The number of the line that `next` returned last.
  @exclusivity(unchecked) package private(set) var line = 0
  /// The input has ended within that line.
  @exclusivity(unchecked) private(set) var isCut = false

  private let read: ChunkSource
  @exclusivity(unchecked) private var buffer = OutBuffer()
  @exclusivity(unchecked) private var consumed = 0
  private var isAtEnd = false

  package init(read: @escaping ChunkSource) { self.read = read }

  deinit { buffer.free() }

  /// Nil at the end. The caller may overwrite the line.
  package func next(max: Int) throws(DumpError) -> UnsafeMutableRawBufferPointer? {
    let whole = try scan(limit: max.addingClamped(6))
    guard let text = Self.trimmed(whole) else { return nil }
    (consumed, line, isCut) = (consumed + whole.count, line + 1, whole[whole.count - 1] != UInt8(ascii: "\n"))
    guard text.count <= max else { throw DumpError(line: line, "the line is longer than \(max) bytes") }
    return UnsafeMutableRawBufferPointer(mutating: text)
  }

  /// The start of the next line, by which a caller can reject it without reading the rest.
  func peek() throws(DumpError) -> UnsafeRawBufferPointer? { Self.trimmed(try scan(limit: 4096)) }

  @inline(__always) private static func trimmed(_ line: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
    if line.isEmpty { return nil }
    var (start, end) = (line[0] == 0xEF && line.hasPrefix("\u{FEFF}") ? 3 : 0, line.count)
    if line[end - 1] == UInt8(ascii: "\n") { end -= 1 }
    if end > 0, line[end - 1] == UInt8(ascii: "\r") { end -= 1 }
    return UnsafeRawBufferPointer(rebasing: line[start..<end])
  }

  /// Up to `limit` bytes of the next line, with its end.
  private func scan(limit: Int) throws(DumpError) -> UnsafeRawBufferPointer {
    var searched = 0
    while true {
      let rest = UnsafeRawBufferPointer(rebasing: buffer.bytes[consumed...].prefix(limit))
      if let end = rest.find("\n", from: searched) { return UnsafeRawBufferPointer(rebasing: rest[...end]) }
      if rest.count == limit || isAtEnd { return rest }
      searched = rest.count
      try fill()
    }
  }

  private func fill() throws(DumpError) {
    if consumed > Self.keptBytes {
      var large = exchange(&buffer, with: OutBuffer())
      buffer.append(large.bytes.after(consumed))
      large.free()
    } else {
      buffer.removeFirst(consumed)
    }
    consumed = 0
    let chunk = try read()
    chunk.withUnsafeBytes { buffer.append($0) }
    isAtEnd = chunk.isEmpty
  }
}
