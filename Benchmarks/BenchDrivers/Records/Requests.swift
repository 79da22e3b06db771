// The user's requests: a file with one key per line. No message contains a key.
import Foundation
import NeedletailDumps

/// The requested records in the file's order. A key that no record has gets an ID for which `Record.isAbsent` is true.
package final class Requests {
  /// One entry for each request. Its value is the ID, and its key is empty unless it is absent.
  let table = RecordTable()
  package private(set) var absent = 0
  /// The lines that were dropped because of their long keys.
  package private(set) var skipped = 0
  /// Identifies the keys and their order.
  package private(set) var hash: UInt64 = 0
  private let prefix: [UInt8]
  private let keyLengthMax: Int

  package var count: Int { table.entries.count }

  /// Looks up the keys among the current records. `-` is standard input.
  init(path: String, prefix: String, keyLengthMax: Int) throws {
    (self.prefix, self.keyLengthMax) = (Array(prefix.utf8), min(keyLengthMax, Dataset.keySizeMax))
    guard let file = fopen(path == "-" ? "/dev/stdin" : path, "re") else { throw Self.unreadable(path) }
    defer { fclose(file) }
    let block = try KeyBlock(capacity: 1)
    var (line, isFirst, progress) = ([UInt8](), true, ProgressLine("reading \(path)"))
    repeat {
      var chunk = [UInt8](unsafeUninitializedCapacity: 1 << 16) { $1 = fread($0.baseAddress, 1, $0.count, file) }[...]
      guard ferror(file) == 0 else { throw Self.unreadable(path) }
      if exchange(&isFirst, with: false) {
        if let explanation = ForeignFormat.explanation(start: Array(chunk)) {
          throw BenchError("the requests file \(path): \(explanation)")
        }
        chunk.trimPrefix(LineReader.byteOrderMark)
      }
      let parts = chunk.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      for (index, part) in parts.enumerated() {
        // The rest of a line that is too long is not needed to skip it.
        line += part.prefix(self.keyLengthMax + 2 - line.count)
        guard index < parts.count - 1 || feof(file) != 0 else { continue }
        try add(line.last == UInt8(ascii: "\r") ? line.dropLast() : line[...], block)
        line.removeAll(keepingCapacity: true)
      }
      progress.show(counted("\(table.count)", "key"))
    } while feof(file) == 0
    table.finishUnsorted()
    hash >>= 16
    guard count == 0 else { return }
    throw BenchError("the requests file \(path) has no keys of 1 to \(self.keyLengthMax) bytes; write one per line")
  }

  private static func unreadable(_ path: String) -> BenchError {
    BenchError("cannot read the requests file \(path): \(String(cString: strerror(errno)))")
  }

  private func add(_ line: ArraySlice<UInt8>, _ block: KeyBlock) throws {
    if line.isEmpty { return }
    guard prefix.count + line.count <= keyLengthMax else { return skipped += 1 }
    try (prefix + line).withUnsafeBytes { key in
      hash = key.hash(seed: hash)
      let found = UInt64(firstIndex(below: Int(Record.count)) { block.key(UInt64($0)).compare(key) >= 0 })
      let isPresent = found < Record.count && block.key(found).compare(key) == 0
      if !isPresent { absent += 1 }
      try withUnsafeBytes(of: isPresent ? found : ~UInt64(table.count)) {
        try table.add(isPresent ? Bytes(start: nil, count: 0) : key, $0)
      }
    }
  }

  /// The readers take turns, so that together they follow the file's order. `skipped` counts this reader's requests,
  /// and may be negative.
  func cursor(reader: Int, of readers: Int, skipped: Int = 0) -> Cursor {
    let position = ((reader + skipped * readers) % count + count) % count
    return Cursor(entries: table.entries, step: readers % count, position: position)
  }

  /// Returns IDs in order, and starts again at the end. It is valid while the requests exist.
  struct Cursor {
    fileprivate let entries: UnsafeBufferPointer<RecordTable.Entry>
    fileprivate let step: Int
    fileprivate var position: Int

    @inline(__always) mutating func next() -> UInt64 {
      let id = entries[position].value.loadUnaligned(as: UInt64.self)
      position += position + step < entries.count ? step : step - entries.count
      return id
    }
  }
}
