// Deleting a range, in rounds: each copies the next pairs out, since edits move what lies in pages, and then changes one tree
// after the other. So the log grows at its end without a descent for each row, and living keys go by whole leaves.
import NeedletailBackend
import NeedletailBytes

/// Pairs to be deleted, as the log's rows will have them, end to end: {length of the row u32, row}.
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
  /// Copies out the next living pairs of the range. False when none is left.
  func collectVictims(_ batch: WriteBatch, _ range: KeyRange) throws(MVCCError) -> Bool {
    victims.removeAll()
    var cursor: Cursor
    do { cursor = try batch.cursor(store.current) } catch { throw .storage(error) }
    var isValid = try cursor.move(to: range.lower)
    while isValid, victims.count < roundBytes {
      let key = try cursor.name
      guard range.isBelowUpper(key) else { break }
      Victims.append(key, try cursor.record, to: &victims)
      isValid = try cursor.step()
    }
    return victims.count > 0
  }

  /// Deletes what was copied out, in key order; returns how many pairs that was.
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
    try buryVictims(batch, from: Revision(main: main, sub: first))
    try removeVictims(batch, count: UInt64(sub - first))
    if hasLeases { try detachVictims(batch) }
    return UInt64(sub - first)
  }

  private func append(
    _ batch: WriteBatch, _ row: UnsafeRawBufferPointer, _ revision: Revision
  ) throws(MVCCError) {
    try LogKey(revision).withBytes { (name) throws(MVCCError) in
      do throws(DatabaseError) { try batch.append(store.log, name, row) } catch { throw .storage(error) }
    }
  }

  /// Their entries in the graveyard; `first` is the revision of the first of them.
  private func buryVictims(_ batch: WriteBatch, from first: Revision) throws(MVCCError) {
    var revision = first
    for bytes in Victims(victims.bytes) {
      let row = try LogRow(bytes)
      guard let replaced = try row.replacedVersion() else { continue }
      buildTombstone(replacing: replaced, revision)
      try put(batch, store.graveyard, row.key, version.bytes)
      revision.sub += 1
    }
  }

  /// They are all there is between the first and the last of them.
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
