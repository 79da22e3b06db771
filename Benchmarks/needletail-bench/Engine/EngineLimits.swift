// Rejects a dataset that an engine or the machine cannot hold, before anything is loaded.
import Foundation
import NeedletailBackend

extension EngineName {
  fileprivate var keyLengthMax: Int {
    switch self {
    case .backend, .c: Database.keyLengthMax
    // MDB_MAXKEYSIZE of a default build.
    case .lmdb, .lmdbWriteMap: 511
    case .rocksdb, .hash: .max
    }
  }
}

extension [Setup<EngineName>] {
  /// Skips a file's keys that one of the engines cannot store, so that all get the same records.
  func limitingKeys(of dataset: Dataset) -> Dataset {
    var dataset = dataset
    dataset.keyLengthMax = reduce(Dataset.keySizeMax) { Swift.min($0, $1.base.keyLengthMax) }
    return dataset
  }

  /// Checks `n` records of the current `Record` sizes. `directory` is nil if the stores may exist already.
  func checkCapacity(n: UInt64, directory: String?) throws {
    for setup in self where Record.keyLengthMax > setup.base.keyLengthMax {
      throw BenchError(
        "engine \(setup.label) cannot store keys of \(Record.keyLengthMax) bytes; "
          + "use a key size of at most \(setup.base.keyLengthMax)")
    }
    let bytes = Double(n) * Double(Record.length)
    func check(copies: Int, of resource: String, available: Double) throws {
      guard bytes * Double(copies) > available else { return }
      throw BenchError(
        "\(n) records of \(Record.length) bytes need at least \(readable(bytes * Double(copies)))B of \(resource), "
          + "but \(readable(available))B are available; use fewer records or smaller values")
    }
    // All stores exist at the same time.
    let tables = count { $0.base == .hash }
    if tables > 0 {
      try check(copies: tables, of: "memory", available: Double(ProcessInfo.processInfo.physicalMemory))
    }
    var status = statvfs()
    // Some file systems report no size.
    guard let directory, statvfs(directory, &status) == 0, status.f_blocks > 0 else { return }
    let free = Double(status.f_bavail) * Double(status.f_frsize)
    try check(copies: count - tables, of: "disk space in \(directory)", available: free)
  }
}
