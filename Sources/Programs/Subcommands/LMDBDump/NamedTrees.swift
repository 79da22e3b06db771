// What an export reads: trees by their names, from a read transaction or from a file of an old version.

import NeedletailBackend

protocol NamedTrees: ~Copyable, ~Escapable {
  func treeNames() throws(DatabaseError) -> [String]
  /// Visits the entries in key order. Throws `noSuchTree`.
  func forEach(inTreeNamed name: String, _ visit: (_ key: RawSpan, _ value: RawSpan) throws -> Void) throws
}

extension ReadTransaction: NamedTrees {
  func forEach(inTreeNamed name: String, _ visit: (RawSpan, RawSpan) throws -> Void) throws {
    try view().forEachEntry(of: name) { try visit($0.bytes, $1.bytes) }
  }
}

/// It omits packed trees.
extension OldDatabase: NamedTrees {
  private static var namedTreesMax: Int { 48 }

  /// Such trees share the last root, where only a lookup finds one by its name.
  var hasPackedTrees: Bool { trees.dropFirst(Self.namedTreesMax).contains { $0.entries > 0 } }

  func treeNames() -> [String] { trees.prefix(Self.namedTreesMax).map(\.name).filter { !$0.isEmpty } }

  func forEach(inTreeNamed name: String, _ visit: (RawSpan, RawSpan) throws -> Void) throws {
    guard !name.isEmpty, let tree = trees.prefix(Self.namedTreesMax).firstIndex(where: { $0.name == name }) else {
      throw DatabaseError.noSuchTree(name)
    }
    try forEach(inTree: tree) { _, key, value in try visit(key.bytes, value.bytes) }
  }
}
