// Reading files and standard input, whole, in chunks or as records.

import Glibc
import NeedletailDumps

/// Closes its descriptor unless that is standard input.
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

  private let descriptor: Int32
  private var isUTF16 = false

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

  deinit { if descriptor != STDIN_FILENO { close(descriptor) } }

  /// Returns the next chunk, which is empty at the end.
  func read() throws(DumpError) -> [UInt8] {
    let chunk = try readChunk(of: descriptor, name: "it")
    if position == 0 { isUTF16 = chunk.starts(with: [0xFF, 0xFE]) || chunk.starts(with: [0xFE, 0xFF]) }
    position += Int64(chunk.count)
    if isUTF16 { throw DumpError("UTF-16") }
    return chunk
  }

  /// Runs a reader of this file, and adds the file's name to its error.
  func reading<Value>(_ body: () throws(DumpError) -> Value) throws(Failure) -> Value {
    do { return try body() } catch {
      if isUTF16 { throw .input("\(name) is UTF-16: save it as UTF-8") }
      throw .message("\(name)\(error.description.hasPrefix("line ") ? "," : ":") \(error)")
    }
  }

  /// Reads a descriptor until end of file, or throws once it exceeds the largest request.
  static func readAll(_ descriptor: Int32) throws(Failure) -> [UInt8] {
    var all: [UInt8] = []
    while all.count <= requestBytesMax {
      let chunk: [UInt8]
      do { chunk = try readChunk(of: descriptor, name: "standard input") } catch { throw .message("\(error)") }
      if chunk.isEmpty { return all }
      all += chunk
    }
    throw tooLarge
  }
}

/// The key-value pairs of an input file.
struct InputRecords {
  let file: InputFile
  let reader: RecordReader

  init(_ file: InputFile) {
    (self.file, reader) = (file, RecordReader(lineMax: InputFile.longestLine, read: file.read))
  }

  /// Moves to the next record. Returns false at the end.
  func next() throws(Failure) -> Bool { try file.reading(reader.nextRecord) }

  /// An error in the current record.
  func failure(_ why: String) -> Failure { .message("\(file.name), line \(reader.keyLine): \(why)") }
}
