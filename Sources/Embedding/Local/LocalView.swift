// The keys of one pinned snapshot of a replica's store.

import NeedletailBackend

/// Trivial, and valid while its snapshot is pinned.
package struct LocalView {
  /// The formats of the store that `StoredRecord` decodes.
  package static var formats: ClosedRange<UInt64> { 1...2 }
  package static var formatWord: Int { 6 }
  package static var revisionWord: Int { 2 }

  private let current: TreeSlice
  package let transaction: UInt64
  package let revision: Int64

  @inline(never) package init(_ snapshot: SnapshotView) throws(LocalStoreError) {
    let format = snapshot.word(Self.formatWord)
    guard Self.formats ~= format else { throw .unsupportedFormat(found: format) }
    guard let current = try engine({ () throws(DatabaseError) in try snapshot.slice(named: "current") }) else {
      throw .corrupt
    }
    (self.current, transaction) = (current, snapshot.transaction)
    revision = Int64(bitPattern: snapshot.word(Self.revisionWord))
  }

  @inline(__always) package func get(_ key: UnsafeRawBufferPointer) throws(LocalStoreError) -> StoredRecord? {
    guard let bytes = try engine({ () throws(DatabaseError) in try current.get(key) }) else { return nil }
    guard let record = StoredRecord(bytes) else { throw .corrupt }
    return record
  }

  /// Visits the keys of a range in order, until `visit` returns false. As in etcd, an empty `end` selects only `key`,
  /// and a single zero byte selects all keys from `key` on.
  package func range(
    _ key: UnsafeRawBufferPointer, _ end: UnsafeRawBufferPointer,
    _ visit: (UnsafeRawBufferPointer, StoredRecord) -> Bool
  ) throws(LocalStoreError) {
    guard !end.isEmpty else {
      if let record = try get(key) { _ = visit(key, record) }
      return
    }
    let isUnbounded = end.count == 1 && end[0] == 0
    let isWellFormed = try engine { () throws(DatabaseError) in
      var cursor = current.cursor()
      var isOnEntry = try cursor.seek(key)
      while isOnEntry {
        let entry = try cursor.entry
        guard isUnbounded || compareKeys(entry.key, end) < 0 else { break }
        guard let record = StoredRecord(entry.value) else { return false }
        guard visit(entry.key, record) else { break }
        isOnEntry = try cursor.next()
      }
      return true
    }
    guard isWellFormed else { throw .corrupt }
  }
}
