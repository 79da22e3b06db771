// Compaction. The command only records the compacted revision. The history that no read can reach any longer is then
// removed in the background, in bounded batches.
//
// The rows below the compacted revision are a prefix of the `log` tree, and are removed. Removing a deletion's row also
// removes the key's graveyard entry, unless that entry belongs to a deletion after the compacted revision.
//
// Rows at the compacted revision stay until the next compaction, because a watch may start there. The versions they
// replaced are unreadable and are stripped, as are the graveyard entries of their deletions.
//
// Progress is implied by the rows that remain, so a crash loses at most the last batch.
import NeedletailBackend
import NeedletailSystem

extension StoreWriter {
  /// Makes `wanted` the oldest readable revision, and appends a CompactionResponse body to `out`. As in etcd, a store
  /// that was never compacted also accepts revision 0, once.
  package func compact(
    _ batch: WriteBatch, to wanted: Int64, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try alarms.check(needsSpace: false)
    let isAccepted = if wanted == 0 { try compactToZero(batch) } else { wanted > Int64(clamping: compacted) }
    guard isAccepted else { throw .compacted }
    guard wanted <= Int64(clamping: revision) else { throw .futureRevision }
    compacted = UInt64(wanted)
    // etcd reads the response's revision with a range, and counts it.
    counts.ranges &+= 1
    let start = out.reserve(ResponseHeaderEncoder.maxSize)
    out.advance(store.header.write(start, revision: revision, term: term) - start)
  }

  /// Records a compaction to revision 0, which removes nothing. False if the store has been compacted before.
  func compactToZero(_ batch: WriteBatch) throws(MVCCError) -> Bool {
    guard try !state(batch).wasCompacted() else { return false }
    try MetaName.withCompactedToZero { (name) throws(MVCCError) in
      try put(batch, store.meta, name, UnsafeRawBufferPointer(start: nil, count: 0))
    }
    return true
  }

  /// Examines up to `rowsMax` rows and removes the history that the last compaction made unreachable. Returns the bytes
  /// of the rows changed, or nil if nothing is left. Needs its own batch, without `begin` and `finish`. If that batch
  /// is not published, the caller must call `restartRemoval`.
  package func removeCompacted(_ batch: WriteBatch, rowsMax: Int) throws(MVCCError) -> Int? {
    removedVersions = 0
    let target = batch.word(StoreWord.compactedRevision)
    if removal.target != target { removal = Removal(target: target) }
    guard !removal.isDone else { return nil }
    victims.removeAll()
    let rows = try removePrefix(batch, rowsMax: rowsMax)
    let isLast = rows < rowsMax ? try collectRetainedRows(batch, rowsMax: rowsMax - rows) : false
    try changeVictims(batch)
    removal.isDone = isLast
    let isNew = batch.word(StoreWord.removedRevision) < target
    if isLast, isNew { batch.setWord(StoreWord.removedRevision, target) }
    let bytes = rows * LogKey.size + victims.count
    return isLast && !isNew && bytes == 0 ? nil : bytes
  }

  /// Restarts the removal, because the last batch was not published or the trees were replaced.
  package func restartRemoval() { removal = Removal() }

  /// The progress through the rows at the compacted revision, which stay in the tree. In a store that was just opened,
  /// those rows may still hold their replaced versions, regardless of `removedRevision`. Each process therefore
  /// examines them once.
  struct Removal {
    var target: UInt64 = 0
    var nextSub: UInt32 = 0
    var isDone = false
  }

  /// What to do with a row and its graveyard entry.
  private struct Fate: OptionSet {
    let rawValue: UInt8
    static let stripReplaced = Fate(rawValue: 1 << 0)
    static let isDeletion = Fate(rawValue: 1 << 1)
    static let isLink = Fate(rawValue: 1 << 2)
  }

  /// Removes up to `rowsMax` rows below the compacted revision, and returns their number. One range deletion frees
  /// whole leaves without copying them. The rows are still read, to add their deletions to `victims`.
  private func removePrefix(_ batch: WriteBatch, rowsMax: Int) throws(MVCCError) -> Int {
    var cursor: Cursor
    do { cursor = try batch.cursor(store.log) } catch { throw .storage(error) }
    var isValid = try LogKey(Revision(main: 0, sub: 0)).withBytes { (name) throws(MVCCError) in
      try cursor.move(to: name)
    }
    var (rows, end) = (0, Revision(main: removal.target, sub: 0))
    while isValid {
      let name = try cursor.name
      let revision = try LogKey.decode(name)
      guard revision.main < end.main else { break }
      guard rows < rowsMax else {
        end = revision
        break
      }
      let row = try cursor.change(named: name)
      if row.replaced == .record { removedVersions += 1 }
      if row.kind == .delete {
        removedVersions += 1
        note(revision, row, .isDeletion)
      }
      rows += 1
      isValid = try cursor.step()
    }
    guard rows > 0 else { return 0 }
    let removed = try LogKey(end).withBytes { (name) throws(MVCCError) -> UInt64 in
      do throws(DatabaseError) { return try batch.delete(store.log, from: nil, to: name) } catch {
        throw .storage(error)
      }
    }
    guard removed == rows else { throw .corrupt("removed \(removed) log rows, expected \(rows)") }
    return rows
  }

  /// Adds the next rows at the compacted revision to `victims`. Returns true if these are the last.
  private func collectRetainedRows(_ batch: WriteBatch, rowsMax: Int) throws(MVCCError) -> Bool {
    var cursor: Cursor
    do { cursor = try batch.cursor(store.log) } catch { throw .storage(error) }
    let first = Revision(main: removal.target, sub: removal.nextSub)
    var rows = 0
    var isValid = try LogKey(first).withBytes { (name) throws(MVCCError) in try cursor.move(to: name) }
    while isValid, rows < rowsMax {
      let revision = try LogKey.decode(try cursor.name)
      guard revision.main == removal.target else { return true }
      let row = try cursor.row
      let fate = try fate(ofRetainedRow: row)
      if !fate.isEmpty { note(revision, row, fate) }
      rows += 1
      guard revision.sub < .max else { return true }
      removal.nextSub = revision.sub + 1
      isValid = try cursor.step()
    }
    return !isValid
  }

  /// A row without a replaced version has nothing to strip. A version that the compacted revision both created and
  /// replaced is kept, because it is the value of an event that a watch may still request.
  private func fate(ofRetainedRow row: LogRow) throws(MVCCError) -> Fate {
    guard let replaced = try row.replacedVersion() else { return [] }
    var fate: Fate = row.kind == .delete ? .isDeletion : []
    if replaced.revision.main < removal.target {
      fate.formUnion(row.isLink ? [.stripReplaced, .isLink] : .stripReplaced)
    }
    return fate
  }

  /// Appends {fate, 12-byte log key, user key length, user key} to `victims`.
  private func note(_ revision: Revision, _ row: LogRow, _ fate: Fate) {
    if row.replaced == .record, fate.contains(.stripReplaced) { removedVersions += 1 }
    victims.append(byte: fate.rawValue)
    LogKey(revision).write(to: UnsafeMutableRawBufferPointer(start: victims.reserve(LogKey.size), count: LogKey.size))
    victims.advance(LogKey.size)
    victims.reserve(4).storeBytes(of: UInt32(row.key.count), as: UInt32.self)
    victims.advance(4)
    victims.append(row.key)
  }

  private func changeVictims(_ batch: WriteBatch) throws(MVCCError) {
    let bytes = victims.bytes
    var at = 0
    while at < bytes.count {
      let fate = Fate(rawValue: bytes[at])
      let name = UnsafeRawBufferPointer(rebasing: bytes[(at + 1)..<(at + 1 + LogKey.size)])
      let keyStart = at + 1 + LogKey.size + 4
      let keyCount = Int(bytes.loadUnaligned(fromByteOffset: keyStart - 4, as: UInt32.self))
      let key = UnsafeRawBufferPointer(rebasing: bytes[keyStart..<(keyStart + keyCount)])
      if fate.contains(.isDeletion) { try bury(batch, key) }
      if fate.contains(.stripReplaced) { try strip(batch, name, key, fate) }
      at = keyStart + keyCount
    }
  }

  /// The row is deleted and reinserted, because a link changes its name, and only deletion merges underfull pages.
  private func strip(_ batch: WriteBatch, _ name: UnsafeRawBufferPointer, _ key: UnsafeRawBufferPointer, _ fate: Fate)
    throws(MVCCError)
  {
    let kind = fate.contains(.isDeletion) ? LogRow.Kind.delete : .put
    if fate.contains(.isLink) {
      try LogRow.withLinkName(try LogKey.decode(name), kind, key) { (name) throws(MVCCError) in
        try remove(batch, store.log, name)
      }
    } else {
      try remove(batch, store.log, name)
    }
    try putBareRow(batch, name, kind, key)
  }

  /// Removes the key's graveyard entry, unless it is newer than the compacted revision.
  private func bury(_ batch: WriteBatch, _ key: UnsafeRawBufferPointer) throws(MVCCError) {
    guard let entry = try find(batch, store.graveyard, key) else { return }
    guard try Version(tombstone: entry).revision.main <= removal.target else { return }
    try remove(batch, store.graveyard, key)
  }
}
