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
  init(
    _ snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable, only: String?, progress: (_ entries: UInt64) -> Void
  ) throws {
    let all = try snapshot.treeNames().filter { $0 != DumpFormat.separateDefaultMark }
    let names = only.map { Self.trees(named: $0, among: all) } ?? all
    if let only, names.isEmpty { throw DatabaseError.noSuchTree(only) }
    // mdb_load puts a section without a name into the database that was named last.
    trees = names.filter { $0 == DumpFormat.unnamedTree } + names.filter { $0 != DumpFormat.unnamedTree }
    databases = Set(
      trees.filter { $0 != DumpFormat.unnamedTree }.map { Array(Self.database(in: $0).name.utf8) })
    try checkNamesDiffer()
    for tree in trees {
      try checkName(of: tree)
      let (name, kind) = Self.database(in: tree)
      try Self.forEachEntry(of: tree, in: snapshot, databases) { key, value in
        if tree == DumpFormat.unnamedTree { try checkUnnamedKey(key) }
        try count(key: key.byteCount, value: value.byteCount, name, kind)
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
      let (name, kind) = Self.database(in: tree)
      writer.beginSection(name: tree == DumpFormat.unnamedTree ? nil : name, kind: kind)
      try Self.forEachEntry(of: tree, in: snapshot, databases) { key, value in
        try writer.add(key)
        try writer.add(value)
        written += 1
        progress(written)
      }
      try writer.endSection()
    }
  }

  /// The name in the dump.
  private static func database(in tree: String) -> (name: String, kind: DatabaseKind) {
    let (name, kind) = DatabaseKind.database(in: tree)
    return (name == DumpFormat.separateDefault ? DumpFormat.unnamedTree : name, kind)
  }

  /// A command line cannot contain the suffix of a tree with flags.
  static func trees(named name: String, among trees: [String]) -> [String] {
    trees.filter { database(in: $0).name.utf8.elementsEqual(name.utf8) }
  }

  /// Visits the keys and values as LMDB stores them.
  private static func forEachEntry(
    of tree: String, in snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable, _ databases: Set<[UInt8]>,
    _ visit: (RawSpan, RawSpan) throws -> Void
  ) throws {
    let (name, kind) = Self.database(in: tree)
    var previous: DatabaseKind.Entry?
    try snapshot.forEach(inTreeNamed: tree) { storedKey, storedValue in
      guard kind != .plain else {
        // mdb_load makes its own record of each named database. `python -m needletail run` imitates them.
        if tree == DumpFormat.unnamedTree, isRecord(storedValue),
          databases.contains(storedKey.withUnsafeBytes { Array($0) })
        {
          return
        }
        return try visit(storedKey, storedValue)
      }
      let stored = (key: storedKey.withUnsafeBytes { Array($0) }, value: storedValue.withUnsafeBytes { Array($0) })
      guard let (key, value) = kind.decode(stored) else {
        throw DumpError("tree '\(name)' has an entry that is not a duplicate: export the others with --tree")
      }
      // Swift and C can write any bytes into such a tree, and LMDB would compare them out of bounds.
      if let fault = kind.sizeFault(of: (key, value), beside: previous) {
        throw DumpError("tree '\(name)' has \(fault.reason): export the others with --tree")
      }
      previous = (key, value)
      try visit(key.span.bytes, value.span.bytes)
    }
  }

  private static func isRecord(_ value: RawSpan) -> Bool {
    value.byteCount == 48 && DumpFormat.isDatabaseRecord(value.withUnsafeBytes { Array($0) })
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
    var seen: [[UInt8]: String] = [:]
    for tree in trees {
      let name = DatabaseKind.database(in: tree).name
      guard let other = seen.updateValue(tree, forKey: Array(name.utf8)) else { continue }
      throw DumpError(
        "'\(name)' is both the tree \(DatabaseKind.title(of: other)) and the tree \(DatabaseKind.title(of: tree)): "
          + "drop one of them, or export the other trees with --tree")
    }
  }

  private func checkName(of tree: String) throws(DumpError) {
    guard tree != DumpFormat.unnamedTree else { return }
    let name = Self.database(in: tree).name
    let bytes = Array(name.utf8)
    guard 1...DumpFormat.lmdbKeyMax ~= bytes.count, !bytes.contains(where: "\0\r\n".utf8.contains) else {
      throw DumpError(
        "tree \(String(name.prefix(64)).debugDescription): LMDB needs a name of at most \(DumpFormat.lmdbKeyMax) "
          + "bytes without NUL or line breaks: export the other trees with --tree")
    }
  }

  private func checkUnnamedKey(_ key: RawSpan) throws(DumpError) {
    guard !databases.isEmpty else { return }
    let name = key.withUnsafeBytes { Array($0) }
    guard databases.contains(name) else { return }
    throw DumpError(
      "'\(String(decoding: name, as: UTF8.self))' is both a tree and a key of the tree \(DumpFormat.unnamedTree), "
        + "which LMDB cannot store: export them to separate environments with --tree")
  }
}
