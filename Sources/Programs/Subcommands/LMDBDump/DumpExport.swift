// Writes trees as a dump that mdb_load accepts.

import NeedletailBackend
import NeedletailDumps

struct DumpExport {
  private let trees: [UserTree]
  private let keys: KeySelection
  /// The names that `trees` have in LMDB.
  private let databases: Set<[UInt8]>
  private(set) var entries: UInt64 = 0
  /// An upper bound on the size of the LMDB file. mdb_load fails when its map is full, and unused space costs nothing.
  private(set) var mapSize: UInt64 = 64 << 20

  /// Checks the tree `only`, or all trees, before any output: mdb_load would keep the first part of a failed export.
  init(
    _ snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable, only: String?, keys: KeySelection = .all,
    progress: (_ entries: UInt64) -> Void
  ) throws {
    let all = try snapshot.treeNames().filter { $0 != DumpFormat.separateDefaultMark }
    let selected = only.map { UserTree.all(named: $0, among: all) } ?? all.map(UserTree.init)
    if let only, selected.isEmpty { throw DatabaseError.noSuchTree(only) }
    // mdb_load puts a section without a name into the database that was named last.
    trees = selected.filter(\.isUnnamed) + selected.filter { !$0.isUnnamed }
    (self.keys, databases) = (keys, UserTree.databases(among: trees.map(\.tree)))
    try checkNamesDiffer()
    for tree in trees {
      try checkName(of: tree)
      try tree.forEachEntry(in: snapshot, keys, databases: databases) { key, value in
        if tree.isUnnamed { try checkUnnamedKey(key) }
        try count(key: key.byteCount, value: value.byteCount, tree.name, tree.kind)
        progress(entries)
      }
    }
    let mebibyte: UInt64 = 1 << 20
    mapSize = (mapSize / mebibyte + UInt64(trees.count) / 8 + 1) * mebibyte
  }

  func write(
    _ snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable, to writer: inout DumpWriter,
    progress: (_ entries: UInt64) -> Void
  ) throws {
    if trees.isEmpty {
      writer.beginSection(name: nil)
      try writer.endSection()
    }
    var written: UInt64 = 0
    for tree in trees {
      writer.beginSection(name: tree.isUnnamed ? nil : tree.name, kind: tree.kind)
      try tree.forEachEntry(in: snapshot, keys, databases: databases) { key, value in
        try writer.add(key)
        try writer.add(value)
        written += 1
        progress(written)
      }
      try writer.endSection()
    }
  }

  private mutating func count(key: Int, value: Int, _ name: String, _ kind: DatabaseKind) throws(DumpError) {
    // LMDB stores duplicates as keys.
    let (what, size) = kind.hasDuplicates && value > key ? ("value", value) : ("key", key)
    guard size <= DumpFormat.lmdbKeyMax else {
      throw DumpError(
        "tree '\(name)' has a \(what) of \(size) bytes, but LMDB's limit is \(DumpFormat.lmdbKeyMax): "
          + "shorten such \(what)s, or export the other trees with --tree")
    }
    entries += 1
    // This allows for half-empty leaves, branch pages and values that are rounded up to whole pages.
    mapSize += 4 * UInt64(key + value + 32)
  }

  private func checkNamesDiffer() throws(DumpError) {
    var seen: [[UInt8]: UserTree] = [:]
    for tree in trees {
      let name = DatabaseKind.database(in: tree.tree).name
      guard let other = seen.updateValue(tree, forKey: Array(name.utf8)) else { continue }
      throw other.conflict(with: tree, advice: "drop one of them, or export the other trees with --tree")
    }
  }

  private func checkName(of tree: UserTree) throws(DumpError) {
    guard !tree.isUnnamed else { return }
    let name = tree.name
    let bytes = Array(name.utf8)
    guard 1...DumpFormat.lmdbKeyMax ~= bytes.count, !bytes.contains(where: "\0\r\n".utf8.contains) else {
      throw DumpError(
        "tree \(String(name.prefix(64)).debugDescription): LMDB needs a name of at most \(DumpFormat.lmdbKeyMax) "
          + "bytes without NUL or line breaks: export the other trees with --tree")
    }
  }

  private func checkUnnamedKey(_ key: RawSpan) throws(DumpError) {
    guard !databases.isEmpty else { return }
    let name = key.array
    guard databases.contains(name) else { return }
    throw DumpError(
      "'\(String(decoding: name, as: UTF8.self))' is both a tree and a key of the tree \(DumpFormat.unnamedTree), "
        + "which LMDB cannot store: export them to separate environments with --tree")
  }
}
