// Decodes the entries of a store's trees for export to another server.
//
// Each version is stored once, with its own revision. An export therefore needs no lookups, and can read the entries of
// a snapshot file in any order.

/// Pointers refer to the entry's bytes.
package enum ExportedItem {
  /// `fields`: fields 2 to 6 of etcd's `KeyValue`.
  case put(key: UnsafeRawBufferPointer, Revision, fields: UnsafeRawBufferPointer)
  case deletion(key: UnsafeRawBufferPointer, Revision)
  case lease(id: Int64, LeaseRecord)
  /// A key or directory of the v2 API.
  case v2Node

  /// Calls `body` with the entry's items. Omits the history that no read or watch from `compacted` on can return, because
  /// the store may not have removed it yet.
  package static func forEach(
    tree: String, _ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, compacted: UInt64,
    _ body: (ExportedItem) throws -> Void
  ) throws {
    switch tree {
    case "current":
      let version = try Version(record: value)
      try body(.put(key: name, version.revision, fields: version.fields))
    case "log":
      let at = try LogKey.decode(name)
      guard at.main >= compacted else { return }
      let row = try LogRow(name, value)
      if row.kind == .delete { try body(.deletion(key: row.key, at)) }
      // A version that the compacted revision both created and replaced is still the value of an event.
      guard let old = try row.replacedVersion(), !old.isTombstone, at.main > compacted || old.revision.main == compacted
      else { return }
      try body(.put(key: row.key, old.revision, fields: old.fields))
    case "lease" where name.count == LeaseName.idSize:
      try body(.lease(id: try LeaseName.id(name), try LeaseRecord(value)))
    case V2Row.treeName where name.first == UInt8(ascii: "n"):
      try body(.v2Node)
    default: return
    }
  }
}
