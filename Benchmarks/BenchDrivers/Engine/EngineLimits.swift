// Rejects a dataset that an engine or the machine cannot hold, before anything is loaded.
import Foundation
import NeedletailBackend

extension EngineName {
  fileprivate var keyLengthMax: Int {
    switch self {
    case .backend, .c, .compressed: Database.keyLengthMax
    // MDB_MAXKEYSIZE of a default build.
    case .lmdb, .lmdbWriteMap: 511
    case .rocksdb, .hash: .max
    }
  }
}

extension Setup<EngineName> {
  /// The memory in which the engine keeps the current records. The others keep them in the page cache.
  fileprivate var memoryBytes: Int {
    let n = Int(Record.count)
    switch base {
    case .backend, .c, .compressed, .lmdb, .lmdbWriteMap: return 0
    // A header, an offset and up to four table entries per record.
    case .hash: return n * (Record.length + 48)
    case .rocksdb:
      let bytes = n * (Record.length + 16)
      let cache = options.contains { $0.contains("block_cache") } ? 0 : bytes
      // Two write buffers of 64 MiB. A flush or a compaction holds several copies of its current record.
      return cache + min(bytes, 128 << 20) + 4 * Record.valueLengthMax
    }
  }
}

extension [Setup<EngineName>] {
  /// Skips a file's keys that one of the engines cannot store, so that all get the same records.
  package func limitingKeys(of dataset: Dataset) -> Dataset {
    var dataset = dataset
    dataset.keyLengthMax = reduce(Dataset.keySizeMax) { Swift.min($0, $1.base.keyLengthMax) }
    return dataset
  }

  /// Checks `n` records of the current `Record` sizes. `directory` is nil if the stores may exist already.
  package func checkCapacity(n: UInt64, directory: String?) throws {
    for setup in self where Record.keyLengthMax > setup.base.keyLengthMax {
      throw BenchError(
        "engine \(setup.label) cannot store keys of \(Record.keyLengthMax) bytes; "
          + "use a key size of at most \(setup.base.keyLengthMax)")
    }
    var status = statvfs()
    // Some file systems report no size.
    guard let directory, statvfs(directory, &status) == 0, status.f_blocks > 0 else { return }
    // All stores exist at the same time.
    let bytes = Double(n) * Double(Record.length) * Double(count { $0.base != .hash })
    let free = Double(status.f_bavail) * Double(status.f_frsize)
    guard bytes > free else { return }
    throw BenchError(
      "\(n) records of \(Record.length) bytes need at least \(readable(bytes))B of disk space in \(directory), "
        + "but \(readable(free))B are available; use fewer records or smaller values")
  }

  package func checkMemory() throws {
    let labels = filter { $0.memoryBytes > 0 }.map(\.label)
    guard !labels.isEmpty else { return }
    try FreeMemory.require(
      reduce(0) { $0 + $1.memoryBytes }, for: "their copies in " + labels.joined(separator: " and "))
  }
}
