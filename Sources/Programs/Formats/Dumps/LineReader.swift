// Splits a stream into lines. Memory holds one chunk of input and the current line.

import Glibc
import NeedletailMessages

/// Returns the next chunk of input, which is empty at the end.
package typealias ChunkSource = () throws(DumpError) -> [UInt8]

/// The next chunk of a file or a pipe. `name` is for the error.
package func readChunk(of descriptor: Int32, name: String) throws(DumpError) -> [UInt8] {
  var count = -1
  let chunk = [UInt8](unsafeUninitializedCapacity: 1 << 16) { buffer, filled in
    repeat { count = read(descriptor, buffer.baseAddress, buffer.count) } while count < 0 && errno == EINTR
    filled = max(0, count)
  }
  guard count >= 0 else { throw DumpError("cannot read \(name): \(String(cString: strerror(errno)))") }
  return chunk
}

package struct LineReader: ~Copyable {
  package static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]
  /// A buffer that a long line has made larger than this is given back.
  private static let keptBytes = 4 << 20

  /// The number of the line that was returned last.
  package private(set) var line = 0

  private let lineMax: Int
  private let read: ChunkSource
  private var buffer = OutBuffer()
  private var consumed = 0
  private var isAtEnd = false

  package init(lineMax: Int, read: @escaping ChunkSource) { (self.lineMax, self.read) = (lineMax, read) }

  deinit {
    var buffer = buffer
    buffer.free()
  }

  /// Returns the next line without its LF, or nil at the end. It is valid until the next call. The last line needs no LF.
  ///
  /// `checkStart` sees the known part of a line before each wait for more, and can reject it unread.
  package mutating func next(
    checkStart: (UnsafeRawBufferPointer) throws(DumpError) -> Void = { _ in }
  ) throws(DumpError) -> UnsafeRawBufferPointer? {
    var searched = 0
    while true {
      let rest = UnsafeRawBufferPointer(rebasing: buffer.bytes[consumed...])
      let end = Self.endOfLine(in: rest, from: searched)
      guard end ?? rest.count <= lineMax else {
        throw DumpError(line: line + 1, "the line is longer than \(lineMax) bytes")
      }
      if let length = end ?? (isAtEnd && !rest.isEmpty ? rest.count : nil) {
        (consumed, line) = (consumed + min(length + 1, rest.count), line + 1)
        // Concatenated files may each have a byte order mark.
        let start = rest.starts(with: Self.byteOrderMark) ? Self.byteOrderMark.count : 0
        return UnsafeRawBufferPointer(rebasing: rest[start..<length])
      }
      if isAtEnd { return nil }
      try checkStart(rest)
      searched = rest.count
      try fill()
    }
  }

  private static func endOfLine(in text: UnsafeRawBufferPointer, from: Int) -> Int? {
    guard let start = text.baseAddress else { return nil }
    return memchr(start + from, Int32(UInt8(ascii: "\n")), text.count - from).map { UnsafeRawPointer($0) - start }
  }

  private mutating func fill() throws(DumpError) {
    if consumed > Self.keptBytes {
      var large = exchange(&buffer, with: OutBuffer())
      buffer.append(UnsafeRawBufferPointer(rebasing: large.bytes[consumed...]))
      large.free()
    } else if consumed > 0 {
      buffer.removeFirst(consumed)
    }
    consumed = 0
    let chunk = try read()
    chunk.withUnsafeBytes { buffer.append($0) }
    isAtEnd = chunk.isEmpty
  }
}
