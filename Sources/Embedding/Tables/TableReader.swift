// What a table needs from a transaction, and the reads of single rows.

import NeedletailBackend

/// A transaction in which tables can be read: a `ReadTransaction`, or an `Update`, which also sees its own changes.
///
/// A function for both kinds takes a parameter of the type `borrowing some TableReader & ~Copyable & ~Escapable`. Do not
/// declare further conformances.
public protocol TableReader: ~Copyable, ~Escapable {
  /// Saves a get the copies of a `_TableTree`.
  func _value(of key: inout KeyEncoder, _ type: any TableKey.Type, in table: String) throws -> UnsafeRawBufferPointer?
  /// Both calls throw if the table's keys have another type.
  func _tree(named name: String, _ type: any TableKey.Type) throws -> _TableTree
  /// A `_TableTree` and its values are valid while this number is unchanged.
  var _edits: UInt64 { get }
}

/// A table's tree in one transaction. It is public only because `TableReader` is.
public struct _TableTree {
  /// Nil if the tree does not exist.
  let slice: TreeSlice?
  /// Decodes the values, unless they are plain.
  var compressed: CompressedPointer?
}

// swift-format-ignore: AllPublicDeclarationsHaveDocumentation
extension ReadTransaction: TableReader {
  public func _value(of key: inout KeyEncoder, _ type: any TableKey.Type, in table: String) throws
    -> UnsafeRawBufferPointer?
  {
    try key.withKey(in: table) { key in
      try get(key, inTree: table, keyType: ObjectIdentifier(type)) { try KeyLayout.check(type, table, $0, $1) }
    }
  }

  public func _tree(named name: String, _ type: any TableKey.Type) throws -> _TableTree {
    let keyType = ObjectIdentifier(type)
    if let slice = try slice(named: name, keyType: keyType, { try KeyLayout.check(type, name, $0, $1) }) {
      return .init(slice: slice)
    }
    let tree = try compressedTree(named: name, keyType: keyType) { try KeyLayout.check(type, name, $0, $1) }
    return .init(slice: tree?.pointee.slice, compressed: tree)
  }

  public var _edits: UInt64 { 0 }
}

// swift-format-ignore: AllPublicDeclarationsHaveDocumentation
extension Update: TableReader {
  public func _value(of key: inout KeyEncoder, _ type: any TableKey.Type, in table: String) throws
    -> UnsafeRawBufferPointer?
  {
    try key.withKey(in: table) { key in
      let tree = try _tree(named: table, type)
      guard let stored = try tree.slice?.get(key) else { return nil }
      return try tree.compressed?.pointee.decode(stored) ?? stored
    }
  }

  public func _tree(named name: String, _ type: any TableKey.Type) throws -> _TableTree {
    let tree = try slice(named: name, keyType: ObjectIdentifier(type)) { try KeyLayout.check(type, name, $0, $1) }
    return .init(slice: tree?.slice, compressed: tree?.isCompressed == true ? try compressedTree(named: name) : nil)
  }

  public var _edits: UInt64 { edits }
}

extension TableReader where Self: ~Copyable & ~Escapable {
  /// Returns the value of `key`, or nil if the table has no such row. O(log n). Throws `TableError` or `DatabaseError`.
  @inlinable public func get<Key, Value>(_ key: Key, in table: Table<Key, Value>) throws -> Value? {
    var encoder = KeyEncoder()
    key.encode(to: &encoder)
    guard let value = try _value(of: &encoder, Key.self, in: table.name) else { return nil }
    do { return try table.codec.decode(value.bytes) } catch {
      throw TableError(.valueDecoding, table.name, encoder.bytes(), error)
    }
  }

  /// Returns whether the table has a row for `key`, without reading its value. O(log n).
  public func contains<Key, Value>(_ key: Key, in table: Table<Key, Value>) throws -> Bool {
    var encoder = KeyEncoder()
    key.encode(to: &encoder)
    let tree = try _tree(named: table.name, Key.self).slice
    return try encoder.withKey(in: table.name) { try tree?.contains($0) ?? false }
  }

  /// Returns the number of rows, without reading them.
  public func count<Key, Value>(in table: Table<Key, Value>) throws -> Int {
    Int(clamping: try _tree(named: table.name, Key.self).slice?.count() ?? 0)
  }
}
