// Reads past watch events from the `log` tree of one pinned snapshot.
//
// A log row stores the version that a change replaced, not the one it wrote. The value of a put is in the row of the
// key's next change. If that change is beyond the window, the value is the one that a read at the window's end sees. A
// window is therefore collected first, then resolved, and then delivered in order. A window ends only at a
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
    // The name of a link only begins with its revision.
    let hasRow = try? LogKey(Revision(main: compacted, sub: 0)).withBytes { (name) throws(MVCCError) in
      var cursor = view.tree(log).cursor()
      return (try? cursor.seek(name) && cursor.key.starts(with: name)) == true
    }
    return hasRow == true ? compacted : compacted + 1
  }

  /// Calls `body`, in order, with each change in (after, result] to a key that `wants` accepts. An event is valid
  /// during its call. The result is the view's revision if the window's limits allow. It is `after` if there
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
    if reader.expectsMisses {
      end = reader.request(through: end, valueBytes: window.bytesMax)
    }
    try reader.resolve(at: end)
    return reader.give(bytesMax: window.bytesMax, through: end, body)
  }
}

/// Assembles the events of one window.
private struct EventReader: ~Copyable {
  private struct Change {
    var event: ChangeEvent
    /// The replaced version, from the log row.
    var replaced: Version?
    /// The index of the key's preceding change.
    var earlier: Int?
  }

  private let store: Store
  private let state: StoreState
  private var changes: [Change] = []
  private var linkKeys = KeyCopies()
  /// The new keys so far, and the size of a recent one.
  private var created = (count: 0, bytes: 0)

  init(_ store: Store, _ state: StoreState) {
    self.store = store
    self.state = state
  }

  var expectsMisses: Bool { state.current.isCold || store.database.expectsMisses }

  /// Collects the matching rows after `after`. Returns the last revision that was collected completely.
  mutating func gather(
    after: UInt64, _ window: EventWindow, _ wants: (UnsafeRawBufferPointer) -> Bool
  ) throws(MVCCError) -> UInt64 {
    var cursor = state.log.cursor()
    var isValid = try LogKey(Revision(main: after + 1, sub: 0)).withBytes { (name) throws(MVCCError) in
      try cursor.move(to: name)
    }
    var (rows, bytes) = (0, 0)
    var reached = after
    var (revisionBytes, revisionStart) = (0, 0)
    while isValid {
      let name = try cursor.name
      let revision = try LogKey.decode(name)
      guard revision.main <= state.revision else { throw .corrupt("a log row beyond revision \(state.revision)") }
      if revision.main != reached {
        // All revisions up to `reached` are complete, so the window may end here.
        let isFull = rows >= window.rowsMax || changes.count >= window.changesMax || bytes >= window.bytesMax
        if isFull, reached > after { return reached }
        // Revisions that changed nothing have no rows.
        reached = revision.main
        (revisionBytes, revisionStart) = (0, changes.count)
      }
      var row = try cursor.change(named: name)
      if wants(row.key) {
        if row.isLink {
          row = try cursor.row
          row.key = linkKeys.keep(row.key)
        }
        let event = ChangeEvent(revision: revision, isDelete: row.kind == .delete, key: row.key)
        let replaced = try row.replacedVersion()
        changes.append(Change(event: event, replaced: replaced))
        revisionBytes += MemoryLayout<Change>.stride + row.key.count + (replaced?.fields.count ?? 0)
        bytes += try expectedBytes(of: row, replacing: replaced)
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

  /// Estimates what `give` will count, so that few changes are resolved in vain. A value tends to keep its size, and new
  /// keys are sampled unless that could wait for the disk.
  private mutating func expectedBytes(of row: LogRow, replacing replaced: Version?) throws(MVCCError) -> Int {
    if let replaced, !replaced.isTombstone { return row.key.count + (row.kind == .put ? 2 : 1) * replaced.fields.count }
    if created.count % 16 == 0, !expectsMisses {
      created.bytes = min(try state.current.find(row.key)?.count ?? 0, 16 << 10)
    }
    created.count += 1
    return row.key.count + created.bytes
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
    for i in changes.indices {
      // A change has written the version that the key's next change replaces, and a version names its revision.
      guard let replaced = changes[i].replaced, let earlier = index(of: replaced.revision, before: i) else { continue }
      changes[i].earlier = earlier
      if !replaced.isTombstone { changes[earlier].event.fields = replaced.fields }
    }
    try resolveLastPuts(at: end)
    // If a change replaced a version from its own revision, report the pair from before that revision.
    for i in changes.indices {
      let main = changes[i].event.revision.main
      // The revision before the compacted one is not readable.
      guard main > state.compacted, let replaced = changes[i].replaced, !replaced.isTombstone else { continue }
      var first = i
      while let earlier = changes[first].earlier, changes[earlier].event.revision.main == main { first = earlier }
      changes[i].event.previous = replaced.revision.main == main ? changes[first].event.previous : replaced.fields
    }
  }

  private func index(of revision: Revision, before end: Int) -> Int? {
    guard changes[0].event.revision <= revision else { return nil }
    var (low, high) = (0, end)
    while low < high {
      let middle = (low + high) / 2
      if changes[middle].event.revision < revision { low = middle + 1 } else { high = middle }
    }
    return low < end && changes[low].event.revision == revision ? low : nil
  }

  /// Finds the fields of the puts that no change of the window replaces. Their keys are looked up in groups.
  private mutating func resolveLastPuts(at end: UInt64) throws(MVCCError) {
    let none = UnsafeRawBufferPointer(start: nil, count: 0)
    var (places, keys) = (InlineArray<16, Int>(repeating: 0), InlineArray<16, UnsafeRawBufferPointer>(repeating: none))
    var records = InlineArray<16, UnsafeRawBufferPointer?>(repeating: nil)
    var next = 0
    while next < changes.count {
      var count = 0
      while count < keys.count, next < changes.count {
        if !changes[next].event.isDelete, changes[next].event.fields.isEmpty {
          (places[count], keys[count]) = (next, changes[next].event.key)
          count += 1
        }
        next += 1
      }
      var found = records.mutableSpan
      try found.withUnsafeMutableBufferPointer { (found) throws(MVCCError) in
        try keys.span.extracting(first: count).withUnsafeBufferPointer { (keys) throws(MVCCError) in
          try state.current.find(keys, into: found.baseAddress.unsafelyUnwrapped)
        }
      }
      for i in 0..<count {
        let revision = changes[places[i]].event.revision
        guard let version = try state.last(keys[i], record: records[i], at: end), !version.isTombstone,
          version.revision == revision
        else { throw .corrupt("the log row at \(revision.main).\(revision.sub) belongs to no version") }
        changes[places[i]].event.fields = version.fields
      }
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
    try last(key, record: try current.find(key), at: end)
  }

  /// The same for a key whose current record has been looked up.
  fileprivate func last(_ key: UnsafeRawBufferPointer, record: UnsafeRawBufferPointer?, at end: UInt64)
    throws(MVCCError)
    -> Version?
  {
    let newest: Version
    if let record {
      newest = try Version(record: record)
    } else if let tombstone = try graveyard.find(key) {
      newest = try Version(tombstone: tombstone)
    } else {
      return nil
    }
    guard end < revision else { return newest }
    var history = History(self)
    return try history.lastChange(of: key, from: newest, at: end)
  }
}
