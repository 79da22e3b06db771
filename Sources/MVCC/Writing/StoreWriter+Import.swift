// Imports another server's store, preserving the revisions of its changes and the keys of its leases.
//
// Changes must arrive in revision order. Those at or below the compacted revision keep no history. They get a log row
// only at the compacted revision itself, where a watch may start.
import NeedletailBackend
import NeedletailSystem

extension StoreWriter {
  /// Sets the revision at which the imported history starts. Call it before the first change, in a separate batch.
  package func beginImport(_ batch: WriteBatch, from compacted: UInt64) {
    batch.setWord(StoreWord.compactedRevision, compacted)
    batch.setWord(StoreWord.removedRevision, compacted)
  }

  /// Sets the current and compacted revisions. Call it last.
  package func finishImport(_ batch: WriteBatch, at revision: UInt64, compacted: UInt64) {
    batch.setWord(StoreWord.revision, revision)
    batch.setWord(StoreWord.compactedRevision, compacted)
  }

  package func adopt(_ batch: WriteBatch, lease id: Int64, _ lease: LeaseRecord) throws(MVCCError) {
    guard id != 0, lease.ttl <= StoreWriter.leaseTTLMax else {
      throw .corrupt("invalid lease with a TTL of \(lease.ttl) seconds")
    }
    try putLease(batch, id, lease)
  }

  /// Imports a put, or a deletion if `pair` is nil.
  package func adopt(
    _ batch: WriteBatch, _ key: UnsafeRawBufferPointer, at revision: Revision, _ pair: RecordFields?
  ) throws(MVCCError) {
    try validate(key, revision, pair)
    sub = revision.sub
    defer { sub = 0 }
    let latest = try find(batch, store.current, key)
    guard revision.main > compacted else {
      return try importCompacted(batch, key, at: revision, pair, exists: latest != nil)
    }
    if let pair {
      try replace(batch, key, latest: latest, with: pair, main: revision.main)
    } else if let latest {
      try moveToGraveyard(batch, key, latest, try Version(record: latest), main: revision.main)
    } else {
      try LogKey(revision).withBytes { (name) throws(MVCCError) in try putBareRow(batch, name, .delete, key) }
    }
  }

  func validate(_ key: UnsafeRawBufferPointer, _ revision: Revision, _ pair: RecordFields?) throws(MVCCError) {
    guard key.count > 0, key.count <= store.keyLimit else { throw .corrupt("invalid key of \(key.count) bytes") }
    guard revision.main > Store.firstRevision, revision.main <= StoreCheck.numberMax, revision.sub < UInt32.max else {
      throw .corrupt("invalid change at revision \(revision.main)")
    }
    guard let pair else { return }
    guard pair.modRevision == revision.main, pair.createRevision > Store.firstRevision,
      pair.createRevision <= revision.main, pair.version > 0, pair.version <= revision.main
    else {
      throw .corrupt(
        "invalid key-value pair: mod revision \(revision.main), create revision \(pair.createRevision), version "
          + "\(pair.version)")
    }
  }

  /// Builds, in `version`, a record that has no history.
  func buildFirstVersion(_ pair: RecordFields, sub: UInt32) {
    let head = VersionHeaderBuilder(sub: sub, replacing: nil, compacted: compacted)
    version.removeAll()
    let start = version.reserve(head.size + pair.encodedSize(keysOnly: false))
    version.advance(pair.write(head.write(start), keysOnly: false) - start)
  }

  private func importCompacted(
    _ batch: WriteBatch, _ key: UnsafeRawBufferPointer, at revision: Revision, _ pair: RecordFields?, exists: Bool
  ) throws(MVCCError) {
    if let pair {
      buildFirstVersion(pair, sub: revision.sub)
      try put(batch, store.current, key, version.bytes)
    } else if exists {
      try remove(batch, store.current, key)
    }
    guard revision.main == compacted else { return }
    try LogKey(revision).withBytes { (name) throws(MVCCError) in
      try putBareRow(batch, name, pair == nil ? .delete : .put, key)
    }
  }
}

// Lease attachments are rebuilt from the keys' lease fields.
extension StoreWriter {
  private static let attachedBytes = 1 << 20

  /// Attaches the next live keys after `last` to their leases. Returns the key to resume after, or nil at the end. If a
  /// key's lease does not exist, its lease field is cleared, because that lease could never expire.
  package func attachImportedKeys(_ batch: WriteBatch, after last: [UInt8]?) throws(MVCCError) -> [UInt8]? {
    var found: [(key: [UInt8], lease: Int64)] = []
    var next: [UInt8]?
    var cursor: Cursor
    do { cursor = try batch.cursor(store.current) } catch { throw .storage(error) }
    let from = last.map { $0 + [0] } ?? []
    var isValid = try from.withBytes { (name) throws(MVCCError) in try cursor.move(to: name) }
    var bytes = 0
    while isValid, bytes < StoreWriter.attachedBytes {
      let lease = try RecordFields(try Version(record: try cursor.record).fields).lease
      if lease != 0 {
        let key = [UInt8](try cursor.name)
        found.append((key, Int64(bitPattern: lease)))
        bytes += 64 + key.count
        next = key
      }
      isValid = try cursor.step()
    }
    for (key, lease) in found {
      try key.withBytes { (key) throws(MVCCError) in
        if try self.lease(batch, lease) == nil {
          try dropLease(batch, key)
        } else {
          try attach(batch, key, from: 0, to: lease)
        }
      }
    }
    return isValid ? next : nil
  }

  private func dropLease(_ batch: WriteBatch, _ key: UnsafeRawBufferPointer) throws(MVCCError) {
    guard let record = try find(batch, store.current, key) else { return }
    let headSize = try VersionHeader.size(of: record)
    var fields = try RecordFields(UnsafeRawBufferPointer(rebasing: record[headSize...]))
    fields.lease = 0
    version.removeAll()
    version.append(UnsafeRawBufferPointer(rebasing: record[..<headSize]))
    let start = version.reserve(fields.encodedSize(keysOnly: false))
    version.advance(fields.write(start, keysOnly: false) - start)
    try put(batch, store.current, key, version.bytes)
  }
}
