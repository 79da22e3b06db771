// The write side: commands become edits of the store's trees and bytes of an answer. One thread, the only writer, owns it.
import NeedletailBackend
import NeedletailBytes

package struct PutCommand {
  package var key: UnsafeRawBufferPointer
  package var value: UnsafeRawBufferPointer
  package var lease: Int64 = 0
  package var prevKV = false
  package var ignoreValue = false
  package var ignoreLease = false

  package init(key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
    self.key = key
    self.value = value
  }

  /// What can be refused without looking at the store; the same rule before proposing and when applying.
  package func validate(keyLimit: Int) throws(MVCCError) {
    guard key.count > 0 else { throw .keyNotProvided }
    guard !ignoreValue || value.count == 0 else { throw .valueProvided }
    guard !ignoreLease || lease == 0 else { throw .leaseProvided }
    guard key.count <= keyLimit else { throw .keyTooLong(limit: keyLimit) }
  }
}

package struct DeleteRangeCommand {
  package var key: UnsafeRawBufferPointer
  package var rangeEnd: UnsafeRawBufferPointer
  package var prevKV = false

  package init(key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer = .init(start: nil, count: 0)) {
    self.key = key
    self.rangeEnd = rangeEnd
  }

  package func validate() throws(MVCCError) {
    guard key.count > 0 else { throw .keyNotProvided }
  }
}

/// Applies commands to a write batch. What comes of one is a function of the store, the command and its rules alone. An error
/// that is not fatal leaves the batch untouched by that command; a fatal one must discard the batch (throw out of
/// `Database.write`), after which `begin` starts again from what is published.
package final class StoreWriter {
  let store: Store
  // One thread at a time has all of this: nobody need look for overlapping access at each use.

  /// Those of the command that comes next.
  @exclusivity(unchecked) package var rules = CommandRules.newest
  /// Whether anybody waits for its answer. Else what only an answer needs is neither read nor held: a command that took all of
  /// the memory for its answer doesn't do so again when it is replayed.
  @exclusivity(unchecked) package var isAnswered = true
  /// Revision of the last change of the batch.
  @exclusivity(unchecked) package private(set) var revision: UInt64 = 0
  @exclusivity(unchecked) var compacted: UInt64 = 0
  @exclusivity(unchecked) var removal = Removal()
  /// What is raised, as the batch's edits left it.
  @exclusivity(unchecked) var alarms: AlarmKinds = []
  /// Place of the next edit within the change that is being applied; 0 outside of one.
  @exclusivity(unchecked) var sub: UInt32 = 0
  /// Built here before the tree copies them: the log row, the new version, deleted entries, previous values.
  @exclusivity(unchecked) private var row = OutBuffer()
  @exclusivity(unchecked) var version = OutBuffer()
  @exclusivity(unchecked) var victims = OutBuffer()
  @exclusivity(unchecked) private var previous = OutBuffer()
  @exclusivity(unchecked) var leaseName = OutBuffer()
  @exclusivity(unchecked) var leaseKeys = OutBuffer()
  /// Pairs that a deletion takes at a time, in bytes.
  @exclusivity(unchecked) package var roundBytes = 1 << 20
  /// The batch's changes for watchers; nil while nobody watches.
  @exclusivity(unchecked) package var capture: EventCapture?
  package var isCapturing: Bool { if case .some = capture { true } else { false } }
  package var hasV2Events: Bool { !v2Events.isEmpty }
  /// What the batch did to the v2 API's keys.
  @exclusivity(unchecked) package internal(set) var v2Events: [V2Event] = []
  /// The batch's operations.
  @exclusivity(unchecked) package internal(set) var counts = OperationCounts()
  /// Versions of keys that the last call of `removeCompacted` removed. A deletion is a version too.
  @exclusivity(unchecked) package internal(set) var removedVersions: UInt64 = 0

  package init(_ store: Store) {
    self.store = store
  }

  deinit {
    row.free()
    version.free()
    victims.free()
    previous.free()
    leaseName.free()
    leaseKeys.free()
    capture?.free()
  }

  /// Memory that is kept for the next answers.
  package static let keptBytes = 4 << 20

  /// Reads where the batch starts from. First call of every batch.
  package func begin(_ batch: WriteBatch) throws(MVCCError) {
    revision = batch.word(StoreWord.revision)
    compacted = batch.word(StoreWord.compactedRevision)
    sub = 0
    if hasV2Events { v2Events.removeAll(keepingCapacity: true) }
    counts = OperationCounts()
    // One deletion may have needed a thousand times of what all others need.
    if previous.capacity > StoreWriter.keptBytes { previous.free() }
    try loadAlarms(batch)
  }

  // These are not inlined: another module would check each access to the fields at run time.

  @inline(never) package func setNextCommand(rules: CommandRules) { self.rules = rules }
  @inline(never) package func setNextCommand(isAnswered: Bool) { self.isAnswered = isAnswered }
  @inline(never) package func totals() -> (revision: UInt64, counts: OperationCounts) { (revision, counts) }

  /// Stores the revision reached and the log position that led to it. Last call of every batch.
  package func finish(_ batch: WriteBatch, appliedIndex: UInt64, appliedTerm: UInt64) {
    batch.setWord(StoreWord.revision, revision)
    batch.setWord(StoreWord.compactedRevision, compacted)
    batch.setWord(StoreWord.appliedIndex, mutant(.appliedIndexApartFromData) ? appliedIndex - 1 : appliedIndex)
    batch.setWord(StoreWord.appliedTerm, appliedTerm)
  }

  /// Everything that `body` changes is one revision, the next one; none passes if that is nothing. All of it or nothing: what
  /// can be refused is to be refused before the first edit. An error behind that one is fatal, whatever it is, since the edits
  /// before it would otherwise stay without a revision, for the next change to overwrite.
  func change(_ body: () throws(MVCCError) -> Void) throws(MVCCError) {
    let operationsBefore = counts.operations
    do { try body() } catch {
      guard sub > 0, !error.isFatal else { throw error }
      throw .corrupt("a write was only partly applied: \(error)")
    }
    if counts.operations &- operationsBefore > 1 { counts.transactions &+= 1 }
    if sub > 0 { revision += 1 }
    sub = 0
  }

  /// The trees as the edits left them, until the next edit.
  func state(_ batch: WriteBatch, _ budget: ReadBudget = .unlimited) throws(MVCCError) -> StoreState {
    do {
      return StoreState(
        current: try batch.view(store.current), graveyard: try batch.view(store.graveyard),
        log: try batch.view(store.log), leases: try batch.view(store.lease),
        meta: try batch.view(store.meta),
        revision: sub > 0 ? revision + 1 : revision, compacted: compacted, isBatch: true, budget: budget)
    } catch {
      throw .storage(error)
    }
  }

  /// These keys are changed next.
  package func expect(_ batch: WriteBatch, _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>) {
    batch.prefetch(store.current, keys)
  }

  /// Appends a PutResponse body to `out`.
  package func put(
    _ batch: WriteBatch, _ command: PutCommand, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try command.validate(keyLimit: store.keyLimit)
    try alarms.check(needsSpace: true)
    if command.lease != 0, try lease(batch, command.lease) == nil || (mutant(.appliesByTheClock) && isClockOdd()) {
      throw .leaseNotFound
    }
    if command.ignoreValue || command.ignoreLease, try find(batch, store.current, command.key) == nil {
      throw .keyNotFound
    }
    try change { () throws(MVCCError) in try put(batch, command, scope: .whole(term: term), into: &out) }
  }

  /// The put itself; everything that can be refused has been. What it shall keep of a key that isn't there (because an
  /// earlier operation of its transaction deleted it) is empty.
  func put(
    _ batch: WriteBatch, _ command: PutCommand, scope: AnswerHeader.Scope, into out: inout OutBuffer
  ) throws(MVCCError) {
    let latest: UnsafeRawBufferPointer?
    let place: EntryPlace?
    do { (latest, place) = try batch.locate(store.current, command.key) } catch { throw .storage(error) }
    let old = try latest.map { (bytes) throws(MVCCError) in try RecordFields(try Version(record: bytes).fields) }
    let version = old?.version ?? 0
    guard version < StoreCheck.numberMax else { throw .corrupt("key version \(version) is out of range") }

    // The answer first: the old record's bytes are valid until the first edit.
    let main = revision + 1
    let fieldsAt = try latest.map { (bytes) throws(MVCCError) in try VersionHead.size(of: bytes) } ?? 0
    let room = AnswerHeader.maxSize + keyValueOverhead + command.key.count + (latest?.count ?? 0)
    let start = out.reserve(room)
    var at = store.header.write(start, revision: main, scope)
    if command.prevKV, let latest {
      let fields = UnsafeRawBufferPointer(rebasing: latest[fieldsAt...])
      at = writeKeyValue(at, tag: AnswerTag.putPrevKV, key: command.key, fields: fields)
    }
    out.advance(at - start)

    let fields = RecordFields(
      createRevision: old?.createRevision ?? main, modRevision: main, version: version + 1,
      value: command.ignoreValue ? old?.value ?? command.value : command.value,
      lease: command.ignoreLease ? old?.lease ?? 0 : UInt64(bitPattern: command.lease))
    counts.puts &+= 1
    counts.putBytes &+= UInt64(command.key.count + fields.value.count)
    if command.prevKV || command.ignoreValue || command.ignoreLease { counts.ranges &+= 1 }
    let oldLease = Int64(bitPattern: old?.lease ?? 0)
    let newLease = Int64(bitPattern: fields.lease)
    try replace(batch, command.key, latest: latest, with: fields, main: main, at: place)
    try attach(batch, command.key, from: oldLease, to: newLease)
  }

  /// Appends a DeleteRangeResponse body to `out`. Deletes in key order; deleting nothing leaves the revision. Rules before
  /// version 2 delete also where the answer is refused.
  package func deleteRange(
    _ batch: WriteBatch, _ command: DeleteRangeCommand, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try command.validate()
    try alarms.check(needsSpace: false)
    if command.prevKV { try checkPrevious([command], try state(batch)) }
    let mark = out.count
    try change { () throws(MVCCError) in try deleteRange(batch, command, scope: .whole(term: term), into: &out) }
    guard previous.count <= store.answerLimit else {
      out.truncate(to: mark)
      throw .answerTooLarge(limit: store.answerLimit)
    }
  }

  func deleteRange(
    _ batch: WriteBatch, _ command: DeleteRangeCommand, scope: AnswerHeader.Scope, into out: inout OutBuffer
  ) throws(MVCCError) {
    counts.deletes &+= 1
    if command.prevKV { counts.ranges &+= 1 }
    previous.removeAll()
    let range = KeyRange(key: command.key, rangeEnd: command.rangeEnd)
    let main = revision + 1
    var deleted: UInt64 = 0
    if range.kind == .single {
      if command.key.count <= store.keyLimit, let record = try find(batch, store.current, command.key) {
        try delete(batch, command.key, record, main: main, keepsPrevious: command.prevKV)
        deleted = 1
      }
    } else if !range.isEmpty {
      while try collectVictims(batch, range) {
        deleted += try deleteVictims(batch, main: main, keepsPrevious: command.prevKV)
        try relieve(batch)
      }
    }

    let start = out.reserve(AnswerHeader.maxSize + 11)
    var at = store.header.write(start, revision: sub > 0 ? main : revision, scope)
    if deleted > 0 { at = writeVarint(deleted, writeByte(AnswerTag.deleted, at)) }
    out.advance(at - start)
    out.append(previous.bytes)
  }

  func find(
    _ batch: WriteBatch, _ tree: TreeID, _ key: UnsafeRawBufferPointer
  ) throws(MVCCError) -> UnsafeRawBufferPointer? {
    do { return try batch.get(tree, key) } catch { throw .storage(error) }
  }

  func put(
    _ batch: WriteBatch, _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(MVCCError) {
    do { try batch.put(tree, key, value) } catch { throw .storage(error) }
  }

  func remove(_ batch: WriteBatch, _ tree: TreeID, _ key: UnsafeRawBufferPointer) throws(MVCCError) {
    let existed: Bool
    do { existed = try batch.delete(tree, key) } catch { throw .storage(error) }
    guard existed else { throw .corrupt("a key vanished while it was changed") }
  }

  /// Between edits of a change that may be large.
  func relieve(_ batch: WriteBatch) throws(MVCCError) {
    do { try batch.relieve() } catch { throw .storage(error) }
  }

  /// Makes `fields` the key's latest version. What it replaces, living or dead, moves into the log row.
  func replace(
    _ batch: WriteBatch, _ key: UnsafeRawBufferPointer, latest: UnsafeRawBufferPointer?, with fields: RecordFields,
    main: UInt64, at place: EntryPlace? = nil
  ) throws(MVCCError) {
    let tombstone = latest == nil ? try find(batch, store.graveyard, key) : nil
    let replaced: Version?
    if let latest {
      replaced = try Version(record: latest)
    } else {
      replaced = try tombstone.map { (bytes) throws(MVCCError) in try Version(tombstone: bytes) }
    }
    let kind: LogRow.Replaced = latest != nil ? .record : tombstone != nil ? .tombstone : .nothing
    buildRow(.put, key, replaced: kind, latest ?? tombstone)
    let head = HeadBuilder(sub: sub, replacing: replaced, compacted: compacted)
    version.removeAll()
    let start = version.reserve(head.size + fields.encodedSize(keysOnly: false))
    version.advance(fields.write(head.write(start), keysOnly: false) - start)
    let isRevival = tombstone != nil
    if capture != nil {
      let made = UnsafeRawBufferPointer(rebasing: version.bytes[head.size...])
      capture?.add(Revision(main: main, sub: sub), isDelete: false, key: key, fields: made, previous: replaced)
    }

    // From the first edit on, nothing that points into pages is used any more.
    do { try batch.put(store.current, key, version.bytes, at: place) } catch { throw .storage(error) }
    try appendRow(batch, main)
    if isRevival { try remove(batch, store.graveyard, key) }
    sub += 1
  }

  /// Moves a living key to the graveyard and its last record into the log row.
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

  /// The deletion's own edits: its row, and the graveyard's entry in the place of the record.
  func moveToGraveyard(
    _ batch: WriteBatch, _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer, _ replaced: Version,
    main: UInt64
  ) throws(MVCCError) {
    buildRow(.delete, key, replaced: .record, record)
    buildTombstone(replacing: replaced, Revision(main: main, sub: sub))

    try appendRow(batch, main)
    try put(batch, store.graveyard, key, version.bytes)
    try remove(batch, store.current, key)
  }

  /// Keeps what the answer and watchers are to be told of a key that is deleted next.
  func tell(ofDeleted key: UnsafeRawBufferPointer, _ replaced: Version, main: UInt64, keepsPrevious: Bool) {
    // Beyond the limit there is no answer: the rest need not be held.
    if keepsPrevious, isAnswered, previous.count <= store.answerLimit {
      let start = previous.reserve(keyValueOverhead + key.count + replaced.fields.count)
      let end = writeKeyValue(start, tag: AnswerTag.deletePrevKVs, key: key, fields: replaced.fields)
      previous.advance(end - start)
    }
    if capture != nil {
      capture?.add(
        Revision(main: main, sub: sub), isDelete: true, key: key, fields: UnsafeRawBufferPointer(start: nil, count: 0),
        previous: replaced)
    }
  }

  /// The graveyard's entry of a key that `revision` deletes.
  func buildTombstone(replacing replaced: Version, _ revision: Revision) {
    let head = HeadBuilder(sub: revision.sub, replacing: replaced, compacted: compacted)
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
    let start = row.reserve(LogRow.fixedSize)
    LogRow.writeHead(kind, keyCount: key.count, replaced: replaced, start)
    row.advance(LogRow.fixedSize)
    row.append(key)
    if let old { row.append(old) }
  }

  /// Writes a row that has replaced nothing.
  func putBareRow(
    _ batch: WriteBatch, _ name: UnsafeRawBufferPointer, _ kind: LogRow.Kind, _ key: UnsafeRawBufferPointer
  ) throws(MVCCError) {
    buildRow(kind, key, replaced: .nothing, nil)
    try put(batch, store.log, name, row.bytes)
  }

  /// Writes the row that was built at (main, sub).
  private func appendRow(_ batch: WriteBatch, _ main: UInt64) throws(MVCCError) {
    try LogKey(Revision(main: main, sub: sub)).withBytes { (name) throws(MVCCError) in
      do throws(DatabaseError) { try batch.putLast(store.log, name, row.bytes) } catch { throw .storage(error) }
    }
  }
}
