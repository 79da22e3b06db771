// Reads past watch events from the `log` tree of one pinned snapshot.
//
// A log row stores the version that a change replaced, not the one it wrote. The value of a put is in the row of the
// key's next change. If that change is beyond the window, the value is the one that a read at the window's end sees. A
// window is therefore collected first, then resolved backwards, and then delivered in order. A window ends only at a
// revision boundary.
import NeedletailBackend

/// Limits how much of the log one call reads. A revision is never split, so it may exceed any limit but the last.
package struct EventWindow: Sendable {
  /// The maximum numbers of rows scanned and of rows that `wants` accepts.
  package var rowsMax = 16_384
  package var changesMax = 512
  /// The maximum bytes of keys and values delivered.
  package var bytesMax = 1 << 20
  /// A revision whose matching changes exceed this size ends the window and is excluded. It must be read in parts.
  package var revisionBytesMax = Int.max

  package init() {}
}

extension Store {
  /// The oldest revision at which a watch can start. That is the compacted one, unless it is the revision of a replica's
  /// base copy, which has no events.
  package func oldestEvents(_ view: SnapshotView) -> UInt64 {
    let compacted = view.word(StoreWord.compactedRevision)
    guard isReplica, compacted > Store.firstRevision, !mutant(.baseCopyHasEvents) else { return compacted }
    let row = try? LogKey(Revision(main: compacted, sub: 0)).withBytes { (name) throws(MVCCError) in
      try view.tree(log).find(name)
    }
    return row == nil ? compacted + 1 : compacted
  }

  /// Calls `body`, in order, with each change in (after, result] to a key that `wants` accepts. All bytes are valid
  /// while the view is pinned. The result is the view's revision if the window's limits allow. It is `after` if there
  /// is nothing newer or the next revision is too large. O(log n + rows + changes · log versions).
  ///
  /// Throws `compacted` if a change after `after` may have been removed. Changes at the compacted revision still exist,
  /// but the versions they replaced do not, so their events have no previous key-value pair.
  package func changes(
    _ view: SnapshotView, after: UInt64, _ window: EventWindow = EventWindow(),
    wants: (UnsafeRawBufferPointer) -> Bool, _ body: (ChangeEvent) -> Void
  ) throws(MVCCError) -> UInt64 {
    let state = state(view)
    guard after < state.revision else { return after }
    guard after + 1 >= oldestEvents(view) else { throw .compacted }
    var reader = EventReader(self, state)
    var end = try reader.gather(after: after, window, wants)
    if state.current.isCold || database.expectsMisses {
      end = reader.request(through: end, valueBytes: window.bytesMax)
    }
    try reader.resolve(at: end)
    return reader.give(bytesMax: window.bytesMax, through: end, body)
  }
}

/// Assembles the events of one window.
private struct EventReader {
  private struct Change {
    var event: ChangeEvent
    /// The replaced version, from the log row.
    var replaced: Version?
  }

  private let store: Store
  private let state: StoreState
  private var changes: [Change] = []

  init(_ store: Store, _ state: StoreState) {
    self.store = store
    self.state = state
  }

  /// Collects the matching rows after `after`. Returns the last revision that was collected completely.
  mutating func gather(
    after: UInt64, _ window: EventWindow, _ wants: (UnsafeRawBufferPointer) -> Bool
  ) throws(MVCCError) -> UInt64 {
    var cursor = state.log.cursor()
    var isValid = try LogKey(Revision(main: after + 1, sub: 0)).withBytes { (name) throws(MVCCError) in
      try cursor.move(to: name)
    }
    var (rows, coldBytes) = (0, 0)
    var reached = after
    var (revisionBytes, revisionStart) = (0, 0)
    while isValid {
      let revision = try LogKey.decode(try cursor.name)
      guard revision.main <= state.revision else { throw .corrupt("a log row beyond revision \(state.revision)") }
      if revision.main != reached {
        // All revisions up to `reached` are complete, so the window may end here.
        let isFull = rows >= window.rowsMax || changes.count >= window.changesMax || coldBytes >= window.bytesMax
        if isFull, reached > after { return reached }
        // Revisions that changed nothing have no rows.
        reached = revision.main
        (revisionBytes, revisionStart) = (0, changes.count)
      }
      let row = try LogRow(try cursor.pair.record)
      if wants(row.key) {
        let event = ChangeEvent(revision: revision, isDelete: row.kind == .delete, key: row.key)
        let replaced = try row.replacedVersion()
        changes.append(Change(event: event, replaced: replaced))
        revisionBytes += MemoryLayout<Change>.stride + row.key.count + (replaced?.fields.count ?? 0)
        if cursor.isCold { coldBytes += replaced?.fields.count ?? 0 }
        if revisionBytes > window.revisionBytesMax {
          changes.removeSubrange(revisionStart...)
          return reached - 1
        }
      }
      rows += 1
      isValid = try cursor.step()
    }
    return state.revision
  }

  /// Starts the disk reads of `resolve`. Returns a lower end if large values fill the window, so that the others are not
  /// read in vain.
  mutating func request(through end: UInt64, valueBytes: Int) -> UInt64 {
    let puts = Array(changes.lazy.map(\.event).filter { !$0.isDelete }.prefix(ExpectedKeys.countMax))
    let count = state.requestVersions(of: puts.map(\.key), at: end, valueBytes: valueBytes)
    guard count < puts.count else { return end }
    changes.removeAll { $0.event.revision.main > puts[count].revision.main }
    return puts[count].revision.main
  }

  /// Finds each put's fields and each change's previous pair. `end` is the window's last revision.
  mutating func resolve(at end: UInt64) throws(MVCCError) {
    // Backward pass: a change wrote the version that the key's next change replaced.
    var made: [PinnedKey: Version?] = [:]
    for i in changes.indices.reversed() {
      let key = PinnedKey(bytes: changes[i].event.key)
      if !changes[i].event.isDelete {
        let version: Version?
        if let next = made[key] { version = next } else { version = try state.last(key.bytes, at: end) }
        guard let version, !version.isTombstone, version.revision == changes[i].event.revision else {
          let revision = changes[i].event.revision
          throw .corrupt("the log row at \(revision.main).\(revision.sub) belongs to no version")
        }
        changes[i].event.fields = version.fields
      }
      made[key] = .some(changes[i].replaced)
    }
    // Forward pass: if a change replaced a version from its own revision, report the pair from before that revision.
    var earlier: [PinnedKey: UnsafeRawBufferPointer?] = [:]
    var main: UInt64 = 0
    for i in changes.indices {
      let event = changes[i].event
      if event.revision.main != main {
        earlier.removeAll(keepingCapacity: true)
        main = event.revision.main
      }
      // The revision before the compacted one is not readable.
      guard main > state.compacted, let replaced = changes[i].replaced, !replaced.isTombstone else { continue }
      let key = PinnedKey(bytes: event.key)
      let previous = replaced.revision.main == main ? earlier[key] ?? nil : replaced.fields
      changes[i].event.previous = previous
      earlier[key] = .some(previous)
    }
  }

  /// Delivers whole revisions until `bytesMax` is reached. Returns the last revision delivered, or `end`.
  func give(bytesMax: Int, through end: UInt64, _ body: (ChangeEvent) -> Void) -> UInt64 {
    var bytes = 0
    var last: UInt64 = 0
    for change in changes {
      let event = change.event
      if event.revision.main != last {
        if bytes >= bytesMax { return last }
        last = event.revision.main
      }
      bytes += event.key.count + event.fields.count + (event.previous?.count ?? 0)
      body(event)
    }
    return end
  }
}

extension StoreState {
  /// The version that a read at `end` sees, or the tombstone that hides it.
  func last(_ key: UnsafeRawBufferPointer, at end: UInt64) throws(MVCCError) -> Version? {
    let newest: Version
    if let record = try current.find(key) {
      newest = try Version(record: record)
    } else if let tombstone = try graveyard.find(key) {
      newest = try Version(tombstone: tombstone)
    } else {
      return nil
    }
    guard end < revision else { return newest }
    var history = History(log)
    return try history.lastChange(of: key, from: newest, at: end)
  }
}
