// Keeps rows that may not fit in memory in a temporary file, and reads them back in the order in which they were written.
//
// A row is a `RowHeader`, followed by its key and its value.
import NeedletailSnapshot

private struct RowHeader: BitwiseCopyable {
  let keySize: Int
  let valueSize: Int
}

/// Used by one thread. The file disappears with this object, or with the process.
package final class RowFile {
  private static let writeSize = 1 << 20

  private let file: ExportFile
  private var unwritten: [UInt8] = []
  private var written = 0
  private var runStart = 0

  /// Creates the file in the directory of `path`. Errors name that path.
  package init(beside path: String) throws(SnapshotError) { file = try ExportFile(for: path) }

  package func append(key: some Collection<UInt8>, value: some Collection<UInt8>) throws(SnapshotError) {
    withUnsafeBytes(of: RowHeader(keySize: key.count, valueSize: value.count)) { unwritten.append(contentsOf: $0) }
    unwritten.append(contentsOf: key)
    unwritten.append(contentsOf: value)
    if unwritten.count >= RowFile.writeSize { try flush() }
  }

  /// Returns the rows that were appended since the last call.
  package func endRun() throws(SnapshotError) -> RowRun {
    try flush()
    defer { runStart = written }
    return RowRun(file, runStart..<written)
  }

  private func flush() throws(SnapshotError) {
    try file.file.write(unwritten, at: written)
    written += unwritten.count
    unwritten.removeAll(keepingCapacity: true)
  }
}

/// Reads consecutive rows of a `RowFile`, once.
package final class RowRun {
  var bufferSize = 1 << 20

  private let file: ExportFile
  /// The part of the run that is not buffered yet.
  private var unread: Range<Int>
  private var buffer: [UInt8] = []
  private var position = 0
  private var valueSize = 0

  fileprivate init(_ file: ExportFile, _ range: Range<Int>) {
    self.file = file
    unread = range
  }

  /// Nil after the last row.
  package func next() throws(SnapshotError) -> (key: [UInt8], value: [UInt8])? {
    guard let key = try nextKey() else { return nil }
    return (key, try value())
  }

  /// Reads the first half of a row. `value()` must follow.
  func nextKey() throws(SnapshotError) -> [UInt8]? {
    if unread.isEmpty, position == buffer.count { return nil }
    let header = try read(MemoryLayout<RowHeader>.size).withUnsafeBytes { $0.loadUnaligned(as: RowHeader.self) }
    valueSize = header.valueSize
    return try read(header.keySize)
  }

  func value() throws(SnapshotError) -> [UInt8] { try read(valueSize) }

  private func read(_ count: Int) throws(SnapshotError) -> [UInt8] {
    guard count >= 0, count <= buffer.count - position + unread.count else {
      throw .library("a temporary file is corrupt")
    }
    var bytes: [UInt8] = []
    bytes.reserveCapacity(count)
    while bytes.count < count {
      if position == buffer.count { try fill() }
      let end = min(buffer.count, position + count - bytes.count)
      bytes.append(contentsOf: buffer[position..<end])
      position = end
    }
    return bytes
  }

  private func fill() throws(SnapshotError) {
    let size = min(bufferSize, unread.count)
    if buffer.count != size { buffer = [UInt8](repeating: 0, count: size) }
    try file.read(into: &buffer, at: unread.lowerBound)
    unread = (unread.lowerBound + size)..<unread.upperBound
    position = 0
  }
}
