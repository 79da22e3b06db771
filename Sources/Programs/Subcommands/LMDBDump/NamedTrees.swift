// What an export or a get reads: trees by their names, from a read transaction or from a file of an old version.

import NeedletailBackend

/// Stored keys from `lower` (inclusive) to `upper` (exclusive, or nil for no bound).
typealias StoredRange = (lower: [UInt8], upper: [UInt8]?)

protocol NamedTrees: ~Copyable, ~Escapable {
  func treeNames() throws(DatabaseError) -> [String]
  /// Visits the entries in key order. Throws `noSuchTree`.
  func forEach(
    inTreeNamed name: String, in range: StoredRange, _ visit: (_ key: RawSpan, _ value: RawSpan) throws -> Void) throws
}

extension ReadTransaction: NamedTrees {
  func forEach(inTreeNamed name: String, in range: StoredRange, _ visit: (RawSpan, RawSpan) throws -> Void) throws {
    let plain = try slice(named: name)
    // Bytes fit the keys of every table.
    let compressed =
      plain == nil ? try compressedTree(named: name, keyType: ObjectIdentifier([UInt8].self)) { _, _ in } : nil
    guard let slice = plain ?? compressed?.pointee.slice else { throw DatabaseError.noSuchTree(name) }
    var scan = BoundedScan(slice, reversed: false)
    try range.lower.withUnsafeBytes { lower in
      try (range.upper ?? []).withUnsafeBytes { try scan.begin(from: lower, to: range.upper == nil ? nil : $0) }
    }
    while let (key, stored) = try scan.next() {
      let value = try compressed?.pointee.decode(stored) ?? stored
      try visit(key.bytes, value.bytes)
    }
  }
}

/// It omits packed trees.
extension OldDatabase: NamedTrees {
  private static var namedTreesMax: Int { 48 }

  /// Such trees share the last root, where only a lookup finds one by its name.
  var hasPackedTrees: Bool { trees.dropFirst(Self.namedTreesMax).contains { $0.entries > 0 } }

  func treeNames() -> [String] { trees.prefix(Self.namedTreesMax).map(\.name).filter { !$0.isEmpty } }

  /// Such a file has no lookups, so this reads the whole tree.
  func forEach(inTreeNamed name: String, in range: StoredRange, _ visit: (RawSpan, RawSpan) throws -> Void) throws {
    guard !name.isEmpty, let tree = trees.prefix(Self.namedTreesMax).firstIndex(where: { $0.name == name }) else {
      throw DatabaseError.noSuchTree(name)
    }
    try forEach(inTree: tree) { _, key, value in
      guard !key.lexicographicallyPrecedes(range.lower), range.upper.map(key.lexicographicallyPrecedes) ?? true else {
        return
      }
      try visit(key.bytes, value.bytes)
    }
  }
}
