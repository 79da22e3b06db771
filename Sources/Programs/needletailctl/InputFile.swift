// Reading files and standard input, whole or line by line, as bytes.

import Glibc
import NeedletailMessages

/// A line reader. It owns its buffer, and closes the descriptor unless that is standard input.
final class InputFile {
  /// No server accepts a larger request.
  static let requestBytesMax = 60 << 20
  static let tooLarge = Failure.message(
    "standard input is too large: no server accepts a request of more than \(requestBytesMax >> 20) MiB")
  /// The maximum line length. It covers the largest request in base64, with its JSON syntax.
  static let longestLine = 64 << 20

  let name: String
  /// The file size in bytes, or nil if unknown, as for a pipe.
  let size: Int64?
  /// The number of bytes read so far.
  private(set) var position: Int64 = 0
  /// The number of lines returned so far.
  private(set) var lineCount = 0

  private let descriptor: Int32
  private var buffer = OutBuffer()
  private var consumed = 0
  private var isAtEnd = false

  /// `-` is standard input.
  init(_ path: [UInt8]) throws(Failure) {
    name = path == [UInt8(ascii: "-")] ? "standard input" : String(decoding: path, as: UTF8.self)
    let opened = (path + [0]).withUnsafeBytes { bytes in
      path == [UInt8(ascii: "-")]
        ? STDIN_FILENO
        : open(bytes.baseAddress.unsafelyUnwrapped.assumingMemoryBound(to: CChar.self), O_RDONLY | O_CLOEXEC)
    }
    guard opened >= 0 else { throw .message("can't open \(name): \(String(cString: strerror(errno)))") }
    descriptor = opened
    var information = stat()
    let isRegular = fstat(opened, &information) == 0 && information.st_mode & S_IFMT == S_IFREG
    size = isRegular ? Int64(information.st_size) : nil
  }

  deinit {
    buffer.free()
    if descriptor != STDIN_FILENO { close(descriptor) }
  }

  /// Returns the next line without its newline, or nil at the end. The line is valid until the next call. The last line
  /// needs no newline, and a leading UTF-8 byte-order mark is skipped.
  func nextLine() throws(Failure) -> UnsafeRawBufferPointer? {
    guard var line = try nextWholeLine() else { return nil }
    if lineCount == 0 {
      if line.starts(with: [0xFF, 0xFE]) || line.starts(with: [0xFE, 0xFF]) {
        throw .input("\(name) is UTF-16: save it as UTF-8")
      }
      if line.starts(with: [0xEF, 0xBB, 0xBF]) { line = UnsafeRawBufferPointer(rebasing: line.dropFirst(3)) }
    }
    lineCount += 1
    return line
  }

  /// Returns the next line that is not blank.
  func nextNonblankLine() throws(Failure) -> UnsafeRawBufferPointer? {
    while let line = try nextLine() {
      if !line.allSatisfy(TxnScript.isSpace) { return line }
    }
    return nil
  }

  /// An error in the line that was returned last.
  func failure(_ why: String) -> Failure { .message("\(name), line \(lineCount): \(why)") }

  private func nextWholeLine() throws(Failure) -> UnsafeRawBufferPointer? {
    var searched = 0
    while true {
      let rest = UnsafeRawBufferPointer(rebasing: buffer.bytes.dropFirst(consumed))
      if let start = rest.baseAddress, rest.count > searched,
        let newline = memchr(start + searched, Int32(UInt8(ascii: "\n")), rest.count - searched)
      {
        let length = UnsafeRawPointer(newline) - start
        consumed += length + 1
        return UnsafeRawBufferPointer(start: start, count: length)
      }
      if isAtEnd {
        consumed = buffer.count
        return rest.isEmpty ? nil : rest
      }
      guard rest.count <= InputFile.longestLine else {
        throw .message("\(name): a line is longer than \(InputFile.longestLine) bytes")
      }
      searched = rest.count
      try fill()
    }
  }

  private func fill() throws(Failure) {
    buffer.removeFirst(consumed)
    consumed = 0
    let room = max(1 << 18, buffer.count)
    let read = try InputFile.read(descriptor, buffer.reserve(room), room, name)
    buffer.advance(read)
    position += Int64(read)
    isAtEnd = read == 0
  }

  private static func read(
    _ descriptor: Int32, _ target: UnsafeMutableRawPointer, _ room: Int, _ name: String
  ) throws(Failure) -> Int {
    while true {
      let count = Glibc.read(descriptor, target, room)
      if count >= 0 { return count }
      if errno != EINTR { throw .message("can't read \(name): \(String(cString: strerror(errno)))") }
    }
  }

  /// Reads a descriptor until end of file, or throws once it exceeds the largest request.
  static func readAll(_ descriptor: Int32) throws(Failure) -> [UInt8] {
    var buffer = OutBuffer()
    defer { buffer.free() }
    while true {
      guard buffer.count <= requestBytesMax else { throw tooLarge }
      let room = 1 << 16
      let count = try read(descriptor, buffer.reserve(room), room, "standard input")
      if count == 0 { return [UInt8](buffer.bytes) }
      buffer.advance(count)
    }
  }
}
