// Deletes a range in rounds. Each round first prepares the edits of the next keys, because edits invalidate pointers into
// pages, and then updates one tree at a time. Log rows are thus appended without a descent per row, and live keys are
// removed a whole leaf at a time.
import NeedletailBackend
import NeedletailSystem

/// The keys to delete. Each is a `Head`, a graveyard entry and a log row, which for a link ends after the key.
private struct Victims: Sequence, IteratorProtocol {
  struct Head {
    var lease: Int64
    var tombstoneCount, keyCount, recordCount: Int
  }

  struct Victim {
    var lease: Int64
    var tombstone, key: UnsafeRawBufferPointer
    /// Nil for a link.
    var row: UnsafeRawBufferPointer?
  }

  private var rest: UnsafeRawBufferPointer

  init(_ bytes: UnsafeRawBufferPointer) { rest = bytes }

  static func append(
    _ key: UnsafeRawBufferPointer, copying record: UnsafeRawBufferPointer?, lease: Int64,
    tombstone: UnsafeRawBufferPointer, to out: inout OutBuffer
  ) {
    let head = Head(lease: lease, tombstoneCount: tombstone.count, keyCount: key.count, recordCount: record?.count ?? 0)
    withUnsafeBytes(of: head) { out.append($0) }
    out.append(tombstone)
    LogRow.append(.delete, key, replaced: .record, record, to: &out)
  }

  @inline(__always) mutating func next() -> Victim? {
    guard !rest.isEmpty else { return nil }
    let head = take(MemoryLayout<Head>.size).loadUnaligned(as: Head.self)
    let (tombstone, row) = (take(head.tombstoneCount), take(LogRow.fixedSize + head.keyCount + head.recordCount))
    let key = UnsafeRawBufferPointer(rebasing: row[LogRow.fixedSize..<LogRow.fixedSize + head.keyCount])
    return Victim(lease: head.lease, tombstone: tombstone, key: key, row: head.recordCount > 0 ? row : nil)
  }

  @inline(__always) private mutating func take(_ count: Int) -> UnsafeRawBufferPointer {
    defer { rest = UnsafeRawBufferPointer(rebasing: rest[count...]) }
    return UnsafeRawBufferPointer(rebasing: rest[..<count])
  }
}

extension StoreWriter {
  /// Deletes the live keys of the range in key order, and returns their number.
  func delete(_ batch: WriteBatch, _ range: KeyRange, main: UInt64, keepsPrevious: Bool) throws(MVCCError) -> UInt64 {
    let start = sub
    while case let first = sub, try collectVictims(batch, range, main: main, keepsPrevious: keepsPrevious) {
      try appendVictimRows(batch, from: Revision(main: main, sub: first))
      for victim in Victims(victims.bytes) { try put(batch, store.graveyard, victim.key, victim.tombstone) }
      try removeVictims(batch, count: UInt64(sub - first))
      for victim in Victims(victims.bytes) where victim.lease != 0 { try detach(batch, victim.key, from: victim.lease) }
      try spillIfNeeded(batch)
    }
    return UInt64(sub - start)
  }

  /// Fills `victims` with the next keys, and gives them their sub-revisions. Returns false if none is left.
  private func collectVictims(_ batch: WriteBatch, _ range: KeyRange, main: UInt64, keepsPrevious: Bool)
    throws(MVCCError) -> Bool
  {
    victims.removeAll()
    var cursor: Cursor
    do { cursor = try batch.cursor(store.current) } catch { throw .storage(error) }
    var (isValid, linkedBytes) = (try cursor.enter(range, descends: false, .max), 0)
    // Linked records count too, so that their pages are still cached when they move.
    while isValid, victims.count + linkedBytes < roundBytes {
      let key = try cursor.name
      guard range.isBelowUpper(key) else { break }
      let record = try cursor.record
      let (replaced, isLinked) = (try Version(record: record), store.links(key, record))
      let lease = Int64(bitPattern: try RecordFields(replaced.fields).lease)
      tell(ofDeleted: key, replaced, main: main, keepsPrevious: keepsPrevious)
      buildTombstone(replacing: replaced, Revision(main: main, sub: sub))
      Victims.append(key, copying: isLinked ? nil : record, lease: lease, tombstone: version.bytes, to: &victims)
      if isLinked { linkedBytes += record.count }
      sub += 1
      isValid = try cursor.step()
    }
    return victims.count > 0
  }

  private func appendVictimRows(_ batch: WriteBatch, from first: Revision) throws(MVCCError) {
    var change = first
    for victim in Victims(victims.bytes) {
      if let row = victim.row {
        try appendRow(batch, row, change)
      } else {
        try appendLink(batch, .delete, victim.key, change)
      }
      change.sub += 1
    }
  }

  /// The victims are contiguous in `current`, so one range deletion removes them.
  private func removeVictims(_ batch: WriteBatch, count: UInt64) throws(MVCCError) {
    var all = Victims(victims.bytes)
    guard let first = all.next()?.key else { return }
    version.removeAll()
    version.append(all.reduce(first) { $1.key })
    version.append(byte: 0)
    let removed: UInt64
    do { removed = try batch.delete(store.current, from: first, to: version.bytes) } catch { throw .storage(error) }
    guard removed == count else { throw .corrupt("removed \(removed) keys, expected \(count)") }
  }
}
