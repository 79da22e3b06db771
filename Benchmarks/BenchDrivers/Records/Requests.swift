// The user's requests: a file with one key per line. No message contains a key.
import Foundation
import NeedletailDumps
import NeedletailSystem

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
    let (block, progress) = (try KeyBlock(capacity: 1), ProgressLine("reading \(path)", logging_s: 1))
    do {
      let file = try File<DumpError>(path == "-" ? "/dev/stdin" : path)
      let lines = LineReader { [descriptor = file.descriptor] () throws(DumpError) in
        try File<DumpError>(descriptor, named: "it").readChunk()
      }
      while let line = try lines.next(max: 64 << 20).map(Bytes.init) {
        try add(line, block)
        // Any bytes can be a key, so a file in another form would otherwise be measured as missing keys.
        if lines.line == 1, table.count == absent, line.invalidUTF8 != nil || line.contains(0) {
          throw DumpError(line: 1, "expected the key of a record, or uncompressed UTF-8 text")
        }
        progress.show(state: counted("\(table.count)", "key"))
      }
    } catch let error as DumpError { throw BenchError("the requests file \(path): \(error)") }
    table.finishUnsorted()
    hash >>= 16
    guard count == 0 else { return }
    throw BenchError("the requests file \(path) has no keys of 1 to \(self.keyLengthMax) bytes; write one per line")
  }

  private func add(_ line: Bytes, _ block: KeyBlock) throws {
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
