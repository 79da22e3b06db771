// The write side: turns commands into edits of the store's trees and encoded responses. The single writer owns it.
import NeedletailBackend
import NeedletailSystem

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

  /// The checks that do not need the store. They run both before proposing and when applying.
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

/// Applies commands to a write batch. A command's result depends only on the store, the command and its rules. After a
/// non-fatal error, the command has not changed the batch. After a fatal error, the caller must discard the batch by
/// throwing out of `Database.write`. `begin` then restarts from the published state.
package final class StoreWriter {
  let store: Store
  // Only one thread at a time uses these fields, so run-time exclusivity checks are disabled.

  /// The rules for the next command.
  @exclusivity(unchecked) package var rules = CommandRules.newest
  /// Whether a client waits for the next command's response. If not, data that only the response needs is neither read
  /// nor held. A command whose response exhausted memory thus does not do so again on replay.
  @exclusivity(unchecked) package var needsResponse = true
  /// Revision of the last change of the batch.
  @exclusivity(unchecked) package private(set) var revision: UInt64 = 0
  @exclusivity(unchecked) var compacted: UInt64 = 0
  @exclusivity(unchecked) var removal = Removal()
  /// The raised alarms, including the batch's edits.
  @exclusivity(unchecked) var alarms: AlarmKinds = []
  /// The sub-revision of the next edit in the current change. 0 between changes.
  @exclusivity(unchecked) var sub: UInt32 = 0
  /// Scratch buffers: the log row, the new version, entries to delete, previous pairs, and `lease` keys and values.
  @exclusivity(unchecked) var row = OutBuffer()
  @exclusivity(unchecked) var version = OutBuffer()
  @exclusivity(unchecked) var victims = OutBuffer()
  @exclusivity(unchecked) var previous = OutBuffer()
  @exclusivity(unchecked) var leaseName = OutBuffer()
  @exclusivity(unchecked) var leaseKeys = OutBuffer()
  /// The bytes of pairs that one round of a range deletion processes.
  @exclusivity(unchecked) package var roundBytes = 1 << 20
  /// The batch's changes for watchers. Nil while there are no watchers.
  @exclusivity(unchecked) package var capture: EventCapture?
  package var isCapturing: Bool { if case .some = capture { true } else { false } }
  package var hasV2Events: Bool { !v2Events.isEmpty }
  /// The batch's changes to v2 keys.
  @exclusivity(unchecked) package internal(set) var v2Events: [V2Event] = []
  /// The batch's operations.
  @exclusivity(unchecked) package internal(set) var counts = OperationCounts()
  /// The rows that the batch has added to the `log` tree.
  @exclusivity(unchecked) package internal(set) var addedRows = 0
  /// Whether a put, a lease grant or a write of a v2 key has been executed since the last call of `takeGrowth`.
  @exclusivity(unchecked) var hasGrown = false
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

  /// The largest response buffer that is kept for reuse.
  package static let keptBytes = 4 << 20

  /// Loads the batch's initial state. Must be the first call for every batch.
  package func begin(_ batch: WriteBatch) throws(MVCCError) {
    revision = batch.word(StoreWord.revision)
    compacted = batch.word(StoreWord.compactedRevision)
    sub = 0
    if hasV2Events { v2Events = [] }
    counts = OperationCounts()
    (addedRows, hasGrown) = (0, false)
    // One deletion may have grown the buffer a thousand times larger than other commands need.
    if previous.capacity > StoreWriter.keptBytes { previous.free() }
    try loadAlarms(batch)
  }

  // These are not inlined: another module would check each access to the fields at run time.

  @inline(never) package func setNextCommand(rules: CommandRules) { self.rules = rules }
  @inline(never) package func setNextCommand(needsResponse: Bool) { self.needsResponse = needsResponse }
  @inline(never) package func takeGrowth() -> Bool { exchange(&hasGrown, with: false) }
  @inline(never) package func totals() -> (revision: UInt64, counts: OperationCounts) { (revision, counts) }

  /// Stores the new revision and the applied index and term. Must be the last call for every batch.
  package func finish(_ batch: WriteBatch, appliedIndex: UInt64, appliedTerm: UInt64) {
    // The batch may have links. Raising the format at the start instead would need a write, which a full disk can reject.
    batch.setWord(StoreWord.format, StoreFormat.newest.rawValue)
    batch.setWord(StoreWord.revision, revision)
    batch.setWord(StoreWord.compactedRevision, compacted)
    batch.setWord(StoreWord.appliedIndex, mutant(.appliedIndexApartFromData) ? appliedIndex - 1 : appliedIndex)
    batch.setWord(StoreWord.appliedTerm, appliedTerm)
  }

  /// Applies the edits of `body` atomically as the next revision. If there are none, the revision does not advance. All
  /// validation must precede the first edit. Any error after it is fatal, because the earlier edits would otherwise
  /// remain without a revision, and the next change would overwrite them.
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

  /// The trees including the batch's edits. Valid until the next edit.
  func state(_ batch: WriteBatch, _ budget: ReadBudget = .unlimited) throws(MVCCError) -> StoreState {
    do {
      return StoreState(
        current: try batch.view(store.current), graveyard: try batch.view(store.graveyard),
        log: try batch.view(store.log), leases: try batch.view(store.lease),
        meta: try batch.view(store.meta),
        revision: sub > 0 ? revision + 1 : revision, compacted: compacted, isBatch: true,
        budget: budget)
    } catch {
      throw .storage(error)
    }
  }

  /// Prefetches keys that are about to be changed.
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
    try change { () throws(MVCCError) in
      try put(batch, command, replacing: try locate(batch, command.key), scope: .whole(term: term), into: &out)
    }
  }

  typealias Located = (value: UnsafeRawBufferPointer?, place: EntryPosition?)

  /// Finds the record of a key that may be put next.
  @inline(__always) func locate(_ batch: WriteBatch, _ key: UnsafeRawBufferPointer) throws(MVCCError) -> Located {
    do { return try batch.locate(store.current, key) } catch { throw .storage(error) }
  }

  /// Performs a validated put. With `ignoreValue` or `ignoreLease`, the key may still be missing, because an earlier
  /// operation of the transaction deleted it. The preserved field is then empty.
  func put(
    _ batch: WriteBatch, _ command: PutCommand, replacing located: Located, scope: ResponseHeaderEncoder.Scope,
    into out: inout OutBuffer
  ) throws(MVCCError) {
    let (latest, place) = located
    let old = try latest.map { (bytes) throws(MVCCError) in try RecordFields(try Version(record: bytes).fields) }
    let version = old?.version ?? 0
    guard version < StoreCheck.numberMax else { throw .corrupt("key version \(version) is out of range") }

    // Write the response first, because the first edit invalidates the old record's bytes.
    let main = revision + 1
    let fieldsAt = try latest.map { (bytes) throws(MVCCError) in try VersionHeader.size(of: bytes) } ?? 0
    let room = ResponseHeaderEncoder.maxSize + keyValueOverhead + command.key.count + (latest?.count ?? 0)
    let start = out.reserve(room)
    var at = store.header.write(start, revision: main, scope)
    if command.prevKV, let latest {
      let fields = UnsafeRawBufferPointer(rebasing: latest[fieldsAt...])
      at = writeKeyValue(at, tag: ResponseTag.putPrevKV, key: command.key, fields: fields)
    }
    out.advance(at - start)

    let fields = RecordFields(
      createRevision: old?.createRevision ?? main, modRevision: main, version: version + 1,
      value: command.ignoreValue ? old?.value ?? command.value : command.value,
      lease: command.ignoreLease ? old?.lease ?? 0 : UInt64(bitPattern: command.lease))
    hasGrown = true
    counts.puts &+= 1
    counts.putBytes &+= UInt64(command.key.count + fields.value.count)
    if command.prevKV || command.ignoreValue || command.ignoreLease { counts.ranges &+= 1 }
    let oldLease = Int64(bitPattern: old?.lease ?? 0)
    let newLease = Int64(bitPattern: fields.lease)
    try replace(batch, command.key, latest: latest, with: fields, main: main, at: place)
    try attach(batch, command.key, from: oldLease, to: newLease)
  }

  /// Appends a DeleteRangeResponse body to `out`. Deletes in key order. If nothing is deleted, the revision does not
  /// advance. Before version 2 rules, the keys are deleted even if the response is too large.
  package func deleteRange(
    _ batch: WriteBatch, _ command: DeleteRangeCommand, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try command.validate()
    try alarms.check(needsSpace: false)
    if command.prevKV { try checkPrevious([command], try state(batch)) }
    let mark = out.count
    try change { () throws(MVCCError) in try deleteRange(batch, command, scope: .whole(term: term), into: &out) }
    guard previous.count <= store.responseLimit else {
      out.truncate(to: mark)
      throw .responseTooLarge(limit: store.responseLimit)
    }
  }

  func deleteRange(
    _ batch: WriteBatch, _ command: DeleteRangeCommand, scope: ResponseHeaderEncoder.Scope, into out: inout OutBuffer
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
      deleted = try delete(batch, range, main: main, keepsPrevious: command.prevKV)
    }

    let start = out.reserve(ResponseHeaderEncoder.maxSize + 11)
    var at = store.header.write(start, revision: sub > 0 ? main : revision, scope)
    if deleted > 0 { at = writeVarint(deleted, writeByte(ResponseTag.deleted, at)) }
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

  /// Lets the batch spill dirty pages. Call it between the edits of a change that may be large.
  func spillIfNeeded(_ batch: WriteBatch) throws(MVCCError) {
    do { try batch.spillIfNeeded() } catch { throw .storage(error) }
  }
}
