// The engines, and the store that a configuration of one opens.

package enum EngineName: String, CaseIterable, Codable {
  case backend, lmdb
  case lmdbWriteMap = "lmdb-writemap"
  case rocksdb
  case hash
  case c, compressed

  /// The default engines for generated records, which do not compress.
  package static let usual: [EngineName] = [.backend, .lmdb, .lmdbWriteMap, .rocksdb]
}

extension Setup<EngineName> {
  /// The user's options, after those that the other settings need.
  var options: [String] {
    (program.map { [CEngine.libraryOption + $0] } ?? []) + options(within: server.memory, fileBytes: .max) + words
  }

  /// The options that fit the engine into a memory limit.
  package func options(within limit: Int?, fileBytes: Int) -> [String] {
    blockCacheBytes(within: limit, fileBytes: fileBytes).map { ["block_based_table_factory={block_cache=\($0)}"] } ?? []
  }

  /// Nil unless the benchmark sizes RocksDB's block cache for a limit. The page cache holds the same blocks compressed,
  /// and so saves more reads. The block cache gets half of the memory that the files leave, and at least a sixteenth. More
  /// would displace the files, because the heap grows beyond the cache's size.
  package func blockCacheBytes(within limit: Int?, fileBytes: Int) -> Int? {
    guard base == .rocksdb, let limit, !words.contains(where: { $0.contains("block_cache") }) else { return nil }
    return max(limit / 16, (limit - fileBytes) / 2)
  }

  /// The store for the current records. Each dataset has its own directory, so that a kept store is not reused for another.
  package func makeSlot(directory: String, keepsStores: Bool) -> any EngineSlot {
    func slot<Store: Engine>(_: Store.Type) -> any EngineSlot {
      Slot<Store>(
        folder: "\(directory)/\(label)/\(Self.storeName)", options: options, words: words,
        keepsStores: keepsStores && base != .hash)
    }
    return switch base {
    case .backend: slot(BackendEngine.self)
    case .c: slot(CEngine.self)
    case .compressed: slot(CompressedEngine.self)
    case .lmdb: slot(LMDBEngine.self)
    case .lmdbWriteMap: slot(LMDBWriteMapEngine.self)
    case .rocksdb: slot(RocksDBEngine.self)
    case .hash: slot(HashEngine.self)
    }
  }

  private static var storeName: String {
    let (dataset, plain) = (Record.dataset, Dataset(shape: Record.dataset.shape))
    if dataset.source != .generated, let table = Record.table { return "file-\(table.hash)" }
    // The name includes the key and value sizes only if they differ from the shape's defaults.
    let isResized = dataset.keySize != nil || dataset.valueSizes != plain.valueSizes
    let mix = dataset.valueSizes.isConstant ? "" : "-\(stableHash(dataset.valueSizes.name))"
    return "\(dataset.shape)-\(dataset.count)" + (isResized ? "-k\(Record.keyLength)-v\(Record.valueLength)\(mix)" : "")
  }
}
