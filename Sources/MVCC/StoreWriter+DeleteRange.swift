// Deletes a range in rounds. Each round copies the next key-value pairs, because edits invalidate pointers into pages,
// and then updates one tree at a time. Log rows are thus appended without a descent per row, and live keys are removed
// a whole leaf at a time.
import NeedletailBackend
import NeedletailBytes

/// The pairs to delete, encoded as consecutive log rows: {row length u32, row}.
private struct Victims: Sequence, IteratorProtocol {
  private let bytes: UnsafeRawBufferPointer
  private var at = 0

  init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

  static func append(_ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer, to out: inout OutBuffer) {
    let start = out.reserve(4 + LogRow.fixedSize + key.count + record.count)
    start.storeBytes(of: UInt32(LogRow.fixedSize + key.count + record.count), as: UInt32.self)
    LogRow.writeHead(.delete, keyCount: key.count, replaced: .record, start + 4)
    out.advance(4 + LogRow.fixedSize)
    out.append(key)
    out.append(record)
  }

  mutating func next() -> UnsafeRawBufferPointer? {
    guard at < bytes.count else { return nil }
    let start = at + 4
    at = start + Int(bytes.loadUnaligned(fromByteOffset: at, as: UInt32.self))
    return UnsafeRawBufferPointer(rebasing: bytes[start..<at])
  }
}

extension StoreWriter {
  /// Copies the next live pairs of the range into `victims`. Returns false if none is left.
  func collectVictims(_ batch: WriteBatch, _ range: KeyRange) throws(MVCCError) -> Bool {
    victims.removeAll()
    var cursor: Cursor
    do { cursor = try batch.cursor(store.current) } catch { throw .storage(error) }
    var isValid = try cursor.enter(range, descends: false, .max)
    while isValid, victims.count < roundBytes {
      let key = try cursor.name
      guard range.isBelowUpper(key) else { break }
      Victims.append(key, try cursor.record, to: &victims)
      isValid = try cursor.step()
    }
    return victims.count > 0
  }

  /// Deletes the pairs in `victims` in key order, and returns their number.
  func deleteVictims(_ batch: WriteBatch, main: UInt64, keepsPrevious: Bool) throws(MVCCError) -> UInt64 {
    let first = sub
    var hasLeases = false
    for bytes in Victims(victims.bytes) {
      let row = try LogRow(bytes)
      guard let replaced = try row.replacedVersion() else { continue }
      if try RecordFields(replaced.fields).lease != 0 { hasLeases = true }
      tell(ofDeleted: row.key, replaced, main: main, keepsPrevious: keepsPrevious)
      try append(batch, bytes, Revision(main: main, sub: sub))
      sub += 1
    }
    try writeVictimTombstones(batch, from: Revision(main: main, sub: first))
    try removeVictims(batch, count: UInt64(sub - first))
    if hasLeases { try detachVictims(batch) }
    return UInt64(sub - first)
  }

  private func append(
    _ batch: WriteBatch, _ row: UnsafeRawBufferPointer, _ revision: Revision
  ) throws(MVCCError) {
    addedRows &+= 1
    try LogKey(revision).withBytes { (name) throws(MVCCError) in
      do throws(DatabaseError) { try batch.append(store.log, name, row) } catch { throw .storage(error) }
    }
  }

  /// Writes the victims' graveyard entries. `first` is the revision of the first deletion.
  private func writeVictimTombstones(_ batch: WriteBatch, from first: Revision) throws(MVCCError) {
    var revision = first
    for bytes in Victims(victims.bytes) {
      let row = try LogRow(bytes)
      guard let replaced = try row.replacedVersion() else { continue }
      buildTombstone(replacing: replaced, revision)
      try put(batch, store.graveyard, row.key, version.bytes)
      revision.sub += 1
    }
  }

  /// The victims are contiguous in `current`, so one range deletion removes them.
  private func removeVictims(_ batch: WriteBatch, count: UInt64) throws(MVCCError) {
    var (first, last): (UnsafeRawBufferPointer?, UnsafeRawBufferPointer?)
    for bytes in Victims(victims.bytes) {
      if first == nil { first = try LogRow(bytes).key }
      last = bytes
    }
    guard let first, let last else { return }
    version.removeAll()
    version.append(try LogRow(last).key)
    version.append(byte: 0)
    let removed: UInt64
    do { removed = try batch.delete(store.current, from: first, to: version.bytes) } catch { throw .storage(error) }
    guard removed == count else { throw .corrupt("removed \(removed) keys, expected \(count)") }
  }

  private func detachVictims(_ batch: WriteBatch) throws(MVCCError) {
    for bytes in Victims(victims.bytes) {
      let row = try LogRow(bytes)
      guard let replaced = try row.replacedVersion() else { continue }
      let lease = Int64(bitPattern: try RecordFields(replaced.fields).lease)
      if lease != 0 { try detach(batch, row.key, from: lease) }
    }
  }
}
