// Compaction: a revision is named at once, by a command; what no read can reach from then on is removed in the
// background, a bounded part at a time.
//
// The log's rows below the compacted revision are a prefix of its tree. A row goes; if it was a deletion, so does the
// key's entry in the graveyard, unless the key was deleted again since: that entry belongs to a later row. Rows at the
// compacted revision stay until the next compaction, because a watch may begin there; but nobody can read what they
// replaced any more, and so they give it up, deletions with their entries in the graveyard. Where the work stands is told
// by what is left, so that a crash costs no more than the last part.
import NeedletailBackend
import NeedletailBytes

extension StoreWriter {
  /// Makes `wanted` the oldest revision that can be read, and appends a CompactionResponse body to `out`. A store that was
  /// never compacted takes revision 0 too, once, as etcd does.
  package func compact(
    _ batch: WriteBatch, to wanted: Int64, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try alarms.check(needsSpace: false)
    if wanted == 0, compacted == 0, try !state(batch).meta.wasCompactedToZero() {
      try MetaName.withCompactedToZero { (name) throws(MVCCError) in
        try put(batch, store.meta, name, UnsafeRawBufferPointer(start: nil, count: 0))
      }
    } else {
      guard wanted > Int64(clamping: compacted) else { throw .compacted }
    }
    guard wanted <= Int64(clamping: revision) else { throw .futureRevision }
    compacted = UInt64(wanted)
    // etcd reads the response's revision with a range, and counts it.
    counts.ranges &+= 1
    let start = out.reserve(AnswerHeader.maxSize)
    out.advance(store.header.write(start, revision: revision, term: term) - start)
  }

  /// Looks at up to `rowsMax` rows for what the last compaction left without readers, and removes it. Returns the bytes of
  /// the rows changed, or nil when nothing is left; a batch of its own, without `begin` and `finish`. Where that batch is
  /// not published, `restartRemoval` must follow.
  package func removeCompacted(_ batch: WriteBatch, rowsMax: Int) throws(MVCCError) -> Int? {
    removedVersions = 0
    let target = batch.word(StoreWord.compactedRevision)
    if removal.target != target { removal = Removal(target: target) }
    guard !removal.isDone else { return nil }
    victims.removeAll()
    let isLast = try collectRows(batch, rowsMax: rowsMax)
    try removeRows(batch)
    removal.isDone = isLast
    let isNew = batch.word(StoreWord.removedRevision) < target
    if isLast, isNew { batch.setWord(StoreWord.removedRevision, target) }
    return isLast && !isNew && victims.count == 0 ? nil : victims.count
  }

  /// Looks at all that is left again: the last part was not published, or the trees are others.
  package func restartRemoval() { removal = Removal() }

  /// How far the rows at the compacted revision have been looked at: they stay. A store that was opened may be one whose
  /// rows there still have everything, whatever its words say: they are looked at once in each life.
  struct Removal {
    var target: UInt64 = 0
    var nextSub: UInt32 = 0
    var isDone = false
  }

  /// What becomes of a row, and of the entry in the graveyard.
  private struct Fate: OptionSet {
    let rawValue: UInt8
    static let rowGoes = Fate(rawValue: 1 << 0)
    static let replacedGoes = Fate(rawValue: 1 << 1)
    static let isDeletion = Fate(rawValue: 1 << 2)
  }

  /// Copies out the next rows that have something to give up: {fate, 12 bytes of its key, length of the user key, that key}.
  /// True where these are the last.
  private func collectRows(_ batch: WriteBatch, rowsMax: Int) throws(MVCCError) -> Bool {
    var cursor: Cursor
    do { cursor = try batch.cursor(store.log) } catch { throw .storage(error) }
    var isValid = try LogKey(Revision(main: 0, sub: 0)).withBytes { (name) throws(MVCCError) in
      try cursor.move(to: name)
    }
    var rows = 0
    while isValid, rows < rowsMax {
      let revision = try LogKey.decode(try cursor.name)
      guard revision.main < removal.target else { break }
      let row = try LogRow(try cursor.record)
      note(try cursor.name, row, row.kind == .delete ? [.rowGoes, .isDeletion] : .rowGoes)
      rows += 1
      isValid = try cursor.step()
    }
    guard rows < rowsMax else { return false }
    let first = Revision(main: removal.target, sub: removal.nextSub)
    isValid = try LogKey(first).withBytes { (name) throws(MVCCError) in try cursor.move(to: name) }
    while isValid, rows < rowsMax {
      let revision = try LogKey.decode(try cursor.name)
      guard revision.main == removal.target else { return true }
      let row = try LogRow(try cursor.record)
      let fate = try fate(ofRowThatStays: row)
      if !fate.isEmpty { note(try cursor.name, row, fate) }
      rows += 1
      guard revision.sub < .max else { return true }
      removal.nextSub = revision.sub + 1
      isValid = try cursor.step()
    }
    return !isValid
  }

  /// A row that has replaced nothing has nothing to give up, or has done so. What the compacted revision itself has made
  /// and replaced stays: it is the value of an event that a watch may still ask for.
  private func fate(ofRowThatStays row: LogRow) throws(MVCCError) -> Fate {
    guard let replaced = try row.replacedVersion() else { return [] }
    var fate: Fate = row.kind == .delete ? .isDeletion : []
    if replaced.revision.main < removal.target { fate.insert(.replacedGoes) }
    return fate
  }

  private func note(_ name: UnsafeRawBufferPointer, _ row: LogRow, _ fate: Fate) {
    if row.replaced == .record, !fate.isDisjoint(with: [.rowGoes, .replacedGoes]) { removedVersions += 1 }
    if fate.isSuperset(of: [.rowGoes, .isDeletion]) { removedVersions += 1 }
    victims.append(byte: fate.rawValue)
    victims.append(name)
    victims.reserve(4).storeBytes(of: UInt32(row.key.count), as: UInt32.self)
    victims.advance(4)
    victims.append(row.key)
  }

  private func removeRows(_ batch: WriteBatch) throws(MVCCError) {
    let bytes = victims.bytes
    var at = 0
    while at < bytes.count {
      let fate = Fate(rawValue: bytes[at])
      let name = UnsafeRawBufferPointer(rebasing: bytes[(at + 1)..<(at + 1 + LogKey.size)])
      let keyStart = at + 1 + LogKey.size + 4
      let keyCount = Int(bytes.loadUnaligned(fromByteOffset: keyStart - 4, as: UInt32.self))
      let key = UnsafeRawBufferPointer(rebasing: bytes[keyStart..<(keyStart + keyCount)])
      if fate.contains(.isDeletion) { try bury(batch, key) }
      // Out and in again where it stays: only removing merges pages that have become empty.
      if !fate.isDisjoint(with: [.rowGoes, .replacedGoes]) { try remove(batch, store.log, name) }
      if fate.contains(.replacedGoes) { try putBareRow(batch, name, fate.contains(.isDeletion) ? .delete : .put, key) }
      at = keyStart + keyCount
    }
  }

  /// Removes the key's entry in the graveyard unless it is younger than the compaction.
  private func bury(_ batch: WriteBatch, _ key: UnsafeRawBufferPointer) throws(MVCCError) {
    guard let entry = try find(batch, store.graveyard, key) else { return }
    guard try Version(tombstone: entry).revision.main <= removal.target else { return }
    try remove(batch, store.graveyard, key)
  }
}
