// A tree as its user sees it: with the name, the keys and the values that LMDB or Python would show, and not their
// stored form.

import NeedletailBackend
import NeedletailDumps
import NeedletailLocal

/// Some of the user's keys.
enum KeySelection {
  case prefix([UInt8])
  case key([UInt8])

  static let all = prefix([])

  fileprivate func range(in kind: DatabaseKind) -> StoredRange {
    switch self {
    case .key(let key):
      let stored = kind.encode((key, [])).key
      return kind.hasDuplicates ? Self.range(ofPrefix: stored) : (stored, stored + [0])
    case .prefix(let prefix):
      return Self.range(ofPrefix: kind.hasDuplicates ? Duplicates.escape(prefix) : prefix)
    }
  }

  private static func range(ofPrefix prefix: [UInt8]) -> StoredRange {
    (prefix, prefix.lastIndex { $0 < 0xFF }.map { prefix[..<$0] + [prefix[$0] + 1] })
  }
}

struct UserTree {
  /// The tree's name in the file.
  let tree: String
  let name: String
  let kind: DatabaseKind
  let isUnnamed: Bool
  /// The tree has a server's current records.
  private var isServers = false

  init(_ tree: String) {
    let (name, kind) = DatabaseKind.database(in: tree)
    (self.tree, self.name, self.kind) = (tree, name == DumpFormat.separateDefault ? DumpFormat.unnamedTree : name, kind)
    isUnnamed = tree == DumpFormat.unnamedTree
  }

  /// The keys and values that a server's clients see.
  static var server: UserTree {
    var tree = UserTree("current")
    tree.isServers = true
    return tree
  }

  /// A command line cannot contain the suffix of a tree with flags. `default` can be two trees, which are both returned.
  static func all(named name: String, among trees: [String]) -> [UserTree] {
    trees.map(UserTree.init).filter { $0.name.utf8.elementsEqual(name.utf8) }
  }

  /// The one tree that `--tree` names, if it exists. The empty name is the unnamed database, and so is `default` unless
  /// the file has a named one.
  static func one(named name: String, among trees: [String]) throws(DumpError) -> UserTree? {
    if name.isEmpty { return trees.contains(DumpFormat.unnamedTree) ? UserTree(DumpFormat.unnamedTree) : nil }
    var found = all(named: name, among: trees)
    if found.count > 1 { found.removeAll(where: \.isUnnamed) }
    guard found.count <= 1 else { throw found[0].conflict(with: found[1], advice: "drop one of them") }
    return found.first
  }

  func conflict(with other: UserTree, advice: String) -> DumpError {
    DumpError(
      "'\(name)' is both the tree \(DatabaseKind.title(of: tree)) and the tree \(DatabaseKind.title(of: other.tree)): "
        + advice)
  }

  /// The names of the named databases among `trees`.
  static func databases(among trees: some Sequence<String>) -> Set<[UInt8]> {
    Set(trees.filter { $0 != DumpFormat.unnamedTree }.map { Array(UserTree($0).name.utf8) })
  }

  /// Visits the selected keys and their values in order. It omits the unnamed database's records of `databases`.
  func forEachEntry(
    in snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable, _ keys: KeySelection, databases: Set<[UInt8]>,
    _ visit: (_ key: RawSpan, _ value: RawSpan) throws -> Void
  ) throws {
    if case .prefix(let prefix) = keys, !prefix.isEmpty, kind.hasIntegerKeys {
      throw DumpError(
        "tree '\(name)' has integer keys, which have no prefixes: omit --prefix, or select another with --tree")
    }
    var previous: DatabaseKind.Entry?
    try snapshot.forEach(inTreeNamed: tree, in: keys.range(in: kind)) { storedKey, storedValue in
      if isServers {
        guard let value = storedValue.withUnsafeBytes({ StoredRecord($0)?.value }) else {
          throw DumpError("a record of the server is malformed: run needletail db check")
        }
        return try visit(storedKey, value.bytes)
      }
      guard kind != .plain else {
        // mdb_load makes its own record of each named database. `python -m needletail run` imitates them.
        if isUnnamed, storedValue.withUnsafeBytes(DumpFormat.isDatabaseRecord), databases.contains(storedKey.array) {
          return
        }
        return try visit(storedKey, storedValue)
      }
      guard let (key, value) = kind.decode((storedKey.array, storedValue.array)) else {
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
}

extension RawSpan {
  var array: [UInt8] { withUnsafeBytes { Array($0) } }
}
