// Reading files and standard input, whole, in chunks or as records.

import Glibc
import NeedletailDumps
import NeedletailSystem

final class InputFile {
  /// No server accepts a larger request.
  static let requestBytesMax = 60 << 20
  static let tooLarge = Failure.message(
    "standard input is too large: no server accepts a request of more than \(requestBytesMax >> 20) MiB")
  /// The maximum line length. It covers the largest request in base64, with its JSON syntax.
  static let longestLine = 64 << 20

  private let file: File<SystemError>
  var name: String { file.path }
  /// Nil for a pipe.
  var size: Int? { file.size }
  /// The number of bytes read so far.
  private(set) var position = 0

  /// `-` is standard input.
  init(_ path: [UInt8]) throws(Failure) {
    let name = String(systemPath: path.map(CChar.init(truncatingIfNeeded:)) + [0])
    do { file = name == "-" ? .standardInput : try File(name) } catch { throw .message("can't \(error)") }
  }

  /// Returns the next chunk, which is empty at the end.
  func read() throws(DumpError) -> [UInt8] {
    let chunk = try File<DumpError>(file.descriptor, named: "it").readChunk()
    position += chunk.count
    return chunk
  }

  /// Runs a reader of this file, and adds the file's name to its error.
  func reading<Value>(_ body: () throws(DumpError) -> Value) throws(Failure) -> Value {
    do { return try body() } catch {
      throw .message("\(name)\(error.description.hasPrefix("line ") ? "," : ":") \(error)")
    }
  }

  /// Reads a descriptor until end of file, or throws once it exceeds the largest request.
  static func readAll(_ descriptor: Int32) throws(Failure) -> [UInt8] {
    do { return try File<SystemError>(descriptor).readAll(mebibytes: requestBytesMax >> 20) } catch {
      throw error.code == EFBIG ? tooLarge : .message("cannot read standard input: \(error.reason)")
    }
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
