// Protects a store that a configuration's flags name. The benchmark overwrites records, compacts, and deletes nothing.
import Foundation

extension ServerProcess {
  /// Throws if the server has a key that the benchmark does not generate. Call before the first write.
  package func rejectForeignKeys(_ setup: Setup<ServerName>) throws {
    guard let place = setup.ownDataDirectory ?? setup.value(ofFlag: "config-file"), name != .floor else { return }
    let directory =
      "\(label): the data directory (--\(name.isRedis ? "dir" : "data-dir")) \(setup.ownDataDirectory ?? "in " + place)"
    var target = setup
    (target.server.target, target.server.user, target.server.skipsVerification) = ([address], access.user, true)
    // The store may have the keys of an earlier run. Each takes an array, and an entry in two sets of hashes.
    try FreeMemory.require((Record.table?.entries.count ?? 0) * (Record.keyLength + 128), for: "the list of their keys")
    let keys: [[UInt8]]
    do { keys = try RunningServer(target).inspector.keys(under: "", limit: .max) } catch {
      throw BenchError("\(directory) cannot be checked for your keys: \(error); name a new directory")
    }
    // Keys from a table cannot be recognized, and a data file's may even be this store's own. So a file lists them.
    let path = setup.ownDataDirectory.map { $0 + "/needletail-bench.keys" }
    var own = OwnKeys(listed: path.flatMap(FileManager.default.contents) ?? Data())
    let foreign = keys.count { key in key.withUnsafeBytes { !own.contains($0) } }
    guard foreign == 0 else {
      throw BenchError(
        "\(directory) has \(counted("\(foreign)", "key")) that the benchmark did not write; name a new directory, "
          + "or start the server yourself and use --target with --existing")
    }
    if let path, let table = Record.table { try own.list(adding: table).write(to: URL(fileURLWithPath: path)) }
  }
}

extension Setup<ServerName> {
  /// Call before the start. With an append-only file, Redis ignores its snapshot and so seems to have no keys.
  func rejectRedisSnapshot() throws {
    guard base.isRedis, let directory = ownDataDirectory else { return }
    let names = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
    // A configuration with `--save` writes snapshots of its own, beside the append-only file.
    if value(ofFlag: "save") != nil, names.contains("appendonlydir") { return }
    guard let name = names.first(where: { $0.hasSuffix(".rdb") || $0 == value(ofFlag: "dbfilename") }) else { return }
    throw BenchError(
      "\(label): the data directory (--dir) \(directory) has your snapshot \(name); name a new directory")
  }
}

/// Recognizes the keys of earlier runs, whatever their shape and sizes.
private struct OwnKeys {
  private let hashes: Set<UInt64>
  /// By the length of their keys.
  private var layouts: [Int: [KeyLayout]] = [:]
  /// The keys of the event `compact`, and of the tests `past` and `watch`.
  private let others = /\u{1}|\/history\/\d{1,4}|\/watch\/(?:one|spread)\/\d+\/\d*/

  init(listed: Data) {
    hashes = listed.withUnsafeBytes { bytes in
      Set((0..<bytes.count / 8).map { bytes.loadUnaligned(fromByteOffset: 8 * $0, as: UInt64.self) })
    }
  }

  func list(adding table: RecordTable) -> Data {
    Array(hashes.union(table.entries.lazy.map { $0.key.hash() })).withUnsafeBytes { Data($0) }
  }

  mutating func contains(_ key: Bytes) -> Bool {
    if hashes.contains(key.hash()) { return true }
    if layouts[key.count] == nil {
      layouts[key.count] = Set([nil, Record.dataset.prefix, Dataset.targetPrefix]).flatMap { prefix in
        RecordShape.allCases.map { Dataset(shape: $0, prefix: prefix) }
          + [RecordShape.pods, .uuid].map { Dataset(shape: $0, keySize: key.count, prefix: prefix) }
      }.filter(\.hasComputedKeys).map(KeyLayout.init)
    }
    return layouts[key.count, default: []].contains { $0.generates(key) }
      || String(decoding: key, as: UTF8.self).wholeMatch(of: others) != nil
  }
}
