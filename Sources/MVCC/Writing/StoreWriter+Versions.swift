// The edits that give one key a new version, and move its old one into the history.
import NeedletailBackend
import NeedletailSystem

/// A key must not point into a page. The first edit invalidates the old record.
extension StoreWriter {
  /// Makes `fields` the key's latest version. The record or tombstone that it replaces moves into the log row.
  func replace(
    _ batch: WriteBatch, _ key: UnsafeRawBufferPointer, latest: UnsafeRawBufferPointer?, with fields: RecordFields,
    main: UInt64, at place: EntryPosition? = nil
  ) throws(MVCCError) {
    let tombstone = latest == nil ? try find(batch, store.graveyard, key) : nil
    let replaced: Version?
    if let latest {
      replaced = try Version(record: latest)
    } else {
      replaced = try tombstone.map { (bytes) throws(MVCCError) in try Version(tombstone: bytes) }
    }
    let head = VersionHeaderBuilder(sub: sub, replacing: replaced, compacted: compacted)
    version.removeAll()
    let start = version.reserve(head.size + fields.encodedSize(keysOnly: false))
    version.advance(fields.write(head.write(start), keysOnly: false) - start)
    let change = Revision(main: main, sub: sub)
    if capture != nil {
      let made = UnsafeRawBufferPointer(rebasing: version.bytes[head.size...])
      capture?.add(change, isDelete: false, key: key, fields: made, previous: replaced)
    }

    if let latest, store.links(key, latest) {
      try appendLink(batch, .put, key, change, at: place) { () throws(DatabaseError) in
        try batch.put(store.current, key, version.bytes, at: place)
      }
    } else {
      buildRow(
        .put, key, replaced: latest != nil ? .record : tombstone != nil ? .tombstone : .nothing, latest ?? tombstone)
      do { try batch.put(store.current, key, version.bytes, at: place) } catch { throw .storage(error) }
      try appendRow(batch, row.bytes, change)
      if tombstone != nil { try remove(batch, store.graveyard, key) }
    }
    sub += 1
  }

  /// Moves a live key to the graveyard and its last record into the log row.
  func delete(
    _ batch: WriteBatch, _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer, main: UInt64,
    keepsPrevious: Bool
  ) throws(MVCCError) {
    let replaced = try Version(record: record)
    let lease = Int64(bitPattern: try RecordFields(replaced.fields).lease)
    tell(ofDeleted: key, replaced, main: main, keepsPrevious: keepsPrevious)
    try moveToGraveyard(batch, key, record, replaced, main: main)
    if lease != 0 { try detach(batch, key, from: lease) }
    sub += 1
  }

  /// Appends the deletion's log row, and replaces the key's record with a graveyard entry.
  func moveToGraveyard(
    _ batch: WriteBatch, _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer, _ replaced: Version,
    main: UInt64
  ) throws(MVCCError) {
    let change = Revision(main: main, sub: sub)
    buildTombstone(replacing: replaced, change)
    if store.links(key, record) {
      try appendLink(batch, .delete, key, change)
    } else {
      buildRow(.delete, key, replaced: .record, record)
      try appendRow(batch, row.bytes, change)
    }
    try remove(batch, store.current, key)
    try put(batch, store.graveyard, key, version.bytes)
  }

  /// Records a key that is about to be deleted, for the response and for watchers.
  func tell(ofDeleted key: UnsafeRawBufferPointer, _ replaced: Version, main: UInt64, keepsPrevious: Bool) {
    // Beyond the limit, the response is replaced by an error, so further pairs need not be kept.
    if keepsPrevious, needsResponse, previous.count <= store.responseLimit {
      let start = previous.reserve(keyValueOverhead + key.count + replaced.fields.count)
      let end = writeKeyValue(start, tag: ResponseTag.deletePrevKVs, key: key, fields: replaced.fields)
      previous.advance(end - start)
    }
    if capture != nil {
      capture?.add(
        Revision(main: main, sub: sub), isDelete: true, key: key, fields: UnsafeRawBufferPointer(start: nil, count: 0),
        previous: replaced)
    }
  }

  /// Builds, in `version`, the graveyard entry for a key that `revision` deletes.
  func buildTombstone(replacing replaced: Version, _ revision: Revision) {
    let head = VersionHeaderBuilder(sub: revision.sub, replacing: replaced, compacted: compacted)
    version.removeAll()
    let start = version.reserve(head.size + 8)
    let at = head.write(start)
    at.storeBytes(of: revision.main.littleEndian, as: UInt64.self)
    version.advance(at + 8 - start)
  }

  private func buildRow(
    _ kind: LogRow.Kind, _ key: UnsafeRawBufferPointer, replaced: LogRow.Replaced, _ old: UnsafeRawBufferPointer?
  ) {
    row.removeAll()
    LogRow.append(kind, key, replaced: replaced, old, to: &row)
  }

  /// Writes a row without a replaced version.
  func putBareRow(
    _ batch: WriteBatch, _ name: UnsafeRawBufferPointer, _ kind: LogRow.Kind, _ key: UnsafeRawBufferPointer
  ) throws(MVCCError) {
    buildRow(kind, key, replaced: .nothing, nil)
    try put(batch, store.log, name, row.bytes)
  }

  func appendRow(_ batch: WriteBatch, _ row: UnsafeRawBufferPointer, _ change: Revision) throws(MVCCError) {
    addedRows &+= 1
    try LogKey(change).withBytes { (name) throws(MVCCError) in
      do throws(DatabaseError) { try batch.putLast(store.log, name, row) } catch { throw .storage(error) }
    }
  }

  /// Moves the key's record to a new link. The caller must then replace or remove the key, in `edit` or later.
  func appendLink(
    _ batch: WriteBatch, _ kind: LogRow.Kind, _ key: UnsafeRawBufferPointer, _ change: Revision,
    at place: EntryPosition? = nil, edit: () throws(DatabaseError) -> Void = {}
  ) throws(MVCCError) {
    addedRows &+= 1
    try LogRow.withLinkName(change, kind, key) { (name) throws(MVCCError) in
      do throws(DatabaseError) {
        try batch.moveRun(of: key, in: store.current, at: place, to: name, in: store.log, edit: edit)
      } catch { throw .storage(error) }
    }
  }
}
