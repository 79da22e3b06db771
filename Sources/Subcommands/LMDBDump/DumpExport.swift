// Writes trees as a dump that mdb_load accepts.

import NeedletailBackend
import NeedletailDumps

struct DumpExport {
  private let trees: [String]
  /// The names that `trees` have in LMDB.
  private let databases: Set<[UInt8]>
  private(set) var entries: UInt64 = 0
  /// An upper bound on the size of the LMDB file. mdb_load fails when its map is full, and unused space costs nothing.
  private(set) var mapSize: UInt64 = 64 << 20

  /// Checks the tree `only`, or all trees, before any output: mdb_load would keep the first part of a failed export.
  init(_ snapshot: borrowing ReadTransaction, only: String?, progress: (_ entries: UInt64) -> Void) throws {
    let all = try snapshot.treeNames()
    let names = only.map { [Self.tree(named: $0, among: all)] } ?? all
    // mdb_load puts a section without a name into the database that was named last.
    trees = names.filter { $0 == DumpFormat.unnamedTree } + names.filter { $0 != DumpFormat.unnamedTree }
    databases = Set(
      trees.filter { $0 != DumpFormat.unnamedTree }.map { Array((Duplicates.database(in: $0) ?? $0).utf8) })
    try checkNamesDiffer()
    for tree in trees {
      try checkName(of: tree, snapshot)
      try Self.forEachEntry(of: tree, in: snapshot, databases) { key, value in
        try count(key: key.byteCount, value: value.byteCount, tree)
        progress(entries)
      }
    }
    let mebibyte: UInt64 = 1 << 20
    mapSize = (mapSize / mebibyte + UInt64(trees.count) / 8 + 1) * mebibyte
  }

  func write(
    _ snapshot: borrowing ReadTransaction, to writer: inout DumpWriter, progress: (_ entries: UInt64) -> Void
  ) throws {
    if trees.isEmpty {
      writer.beginSection(name: nil)
      try writer.endSection()
    }
    var written: UInt64 = 0
    for tree in trees {
      let name = Duplicates.database(in: tree)
      writer.beginSection(name: tree == DumpFormat.unnamedTree ? nil : name ?? tree, hasDuplicates: name != nil)
      try Self.forEachEntry(of: tree, in: snapshot, databases) { key, value in
        try writer.add(key)
        try writer.add(value)
        written += 1
        progress(written)
      }
      try writer.endSection()
    }
  }

  /// A command line cannot contain the mark of a tree with duplicates.
  private static func tree(named name: String, among trees: [String]) -> String {
    let marked = Duplicates.tree(for: name)
    let exists = { (name: String) in trees.contains { $0.utf8.elementsEqual(name.utf8) } }
    return !exists(name) && exists(marked) ? marked : name
  }

  /// Visits the keys and values as LMDB stores them.
  private static func forEachEntry(
    of tree: String, in snapshot: borrowing ReadTransaction, _ databases: Set<[UInt8]>,
    _ visit: (RawSpan, RawSpan) throws -> Void
  ) throws {
    let name = Duplicates.database(in: tree)
    var entries = try snapshot.tree(tree).entries()
    while let entry = try entries.next() {
      guard let name else {
        // mdb_load makes its own record of each named database. `python -m needletail run` imitates them.
        if tree == DumpFormat.unnamedTree, isRecord(entry.value),
          databases.contains(entry.key.withUnsafeBytes { Array($0) })
        {
          continue
        }
        try visit(entry.key, entry.value)
        continue
      }
      guard entry.value.isEmpty, let (key, value) = Duplicates.split(entry.key.withUnsafeBytes { Array($0) }),
        !key.isEmpty
      else { throw DumpError("tree '\(name)' has an entry that is not a duplicate: export the others with --tree") }
      try visit(key.span.bytes, value.span.bytes)
    }
  }

  private static func isRecord(_ value: RawSpan) -> Bool {
    value.byteCount == 48 && DumpFormat.isDatabaseRecord(value.withUnsafeBytes { Array($0) })
  }

  private mutating func count(key: Int, value: Int, _ tree: String) throws(DumpError) {
    let name = Duplicates.database(in: tree)
    // LMDB stores duplicates as keys.
    let (what, size) = name != nil && value > key ? ("value", value) : ("key", key)
    guard size <= DumpFormat.lmdbKeyMax else {
      throw DumpError(
        "tree '\(name ?? tree)' has a \(what) of \(size) bytes, but LMDB's limit is \(DumpFormat.lmdbKeyMax): "
          + "shorten such \(what)s, or export the other trees with --tree")
    }
    entries += 1
    // This allows for half-empty leaves, branch pages and values that are rounded up to whole pages.
    mapSize += 4 * UInt64(key + value + 32)
  }

  private func checkNamesDiffer() throws(DumpError) {
    let all = Set(trees.map { Array($0.utf8) })
    for name in trees.compactMap(Duplicates.database) where all.contains(Array(name.utf8)) {
      throw DumpError("'\(name)' is both a plain tree and one with duplicates: export the other trees with --tree")
    }
  }

  private func checkName(of tree: String, _ snapshot: borrowing ReadTransaction) throws {
    guard tree != DumpFormat.unnamedTree else { return }
    let name = Duplicates.database(in: tree) ?? tree
    let bytes = Array(name.utf8)
    guard 1...DumpFormat.lmdbKeyMax ~= bytes.count, !bytes.contains(where: "\0\r\n".utf8.contains) else {
      throw DumpError(
        "tree \(String(name.prefix(64)).debugDescription): LMDB needs a name of at most \(DumpFormat.lmdbKeyMax) "
          + "bytes without NUL or line breaks: export the other trees with --tree")
    }
    guard trees.first == DumpFormat.unnamedTree else { return }
    let unnamed = try snapshot.tree(DumpFormat.unnamedTree)
    if let value = try unnamed.get(bytes.span.bytes), !Self.isRecord(value) {
      throw DumpError(
        "'\(name)' is both a tree and a key of the tree \(DumpFormat.unnamedTree), which LMDB cannot store: "
          + "export them to separate environments with --tree")
    }
  }
}
