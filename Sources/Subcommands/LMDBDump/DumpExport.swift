// Writes trees as a dump that mdb_load accepts.

import NeedletailBackend
import NeedletailDumps

struct DumpExport {
  private let trees: [String]
  private(set) var entries: UInt64 = 0
  /// An upper bound on the size of the LMDB file. mdb_load fails when its map is full, and unused space costs nothing.
  private(set) var mapSize: UInt64 = 64 << 20

  /// Checks the tree `only`, or all trees, before any output: mdb_load would keep the first part of a failed export.
  init(_ snapshot: borrowing ReadTransaction, only: String?, progress: (_ entries: UInt64) -> Void) throws {
    let names = try only.map { [$0] } ?? snapshot.treeNames()
    // mdb_load puts a section without a name into the database that was named last.
    trees = names.filter { $0 == DumpFormat.unnamedTree } + names.filter { $0 != DumpFormat.unnamedTree }
    for name in trees {
      try checkName(name, snapshot)
      var cursor = try snapshot.tree(name).cursor()
      var isValid = try cursor.first()
      while isValid {
        if let entry = try cursor.entry() { try count(key: entry.key.byteCount, value: entry.value.byteCount, name) }
        progress(entries)
        isValid = try cursor.next()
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
    for name in trees {
      writer.beginSection(name: name == DumpFormat.unnamedTree ? nil : name)
      var cursor = try snapshot.tree(name).cursor()
      var isValid = try cursor.first()
      while isValid {
        if let entry = try cursor.entry() {
          try writer.add(entry.key)
          try writer.add(entry.value)
        }
        written += 1
        progress(written)
        isValid = try cursor.next()
      }
      try writer.endSection()
    }
  }

  private mutating func count(key: Int, value: Int, _ tree: String) throws(DumpError) {
    guard key <= DumpFormat.lmdbKeyMax else {
      throw DumpError(
        "tree '\(tree)' has a key of \(key) bytes, but LMDB's limit is \(DumpFormat.lmdbKeyMax): "
          + "shorten such keys, or export the other trees with --tree")
    }
    entries += 1
    // This allows for half-empty leaves, branch pages and values that are rounded up to whole pages.
    mapSize += 4 * UInt64(key + value + 32)
  }

  private func checkName(_ name: String, _ snapshot: borrowing ReadTransaction) throws {
    guard name != DumpFormat.unnamedTree else { return }
    let bytes = Array(name.utf8)
    guard bytes.count <= DumpFormat.lmdbKeyMax, !bytes.contains(where: "\0\r\n".utf8.contains) else {
      throw DumpError(
        "tree \(String(name.prefix(64)).debugDescription): LMDB needs a name of at most \(DumpFormat.lmdbKeyMax) "
          + "bytes without NUL or line breaks: export the other trees with --tree")
    }
    guard trees.first == DumpFormat.unnamedTree else { return }
    let unnamed = try snapshot.tree(DumpFormat.unnamedTree)
    if try unnamed.get(bytes.span.bytes)?.byteCount != nil {
      throw DumpError(
        "'\(name)' is both a tree and a key of the tree \(DumpFormat.unnamedTree), which LMDB cannot store: "
          + "export them to separate environments with --tree")
    }
  }
}
