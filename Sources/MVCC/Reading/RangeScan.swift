// Scans a range in key order. The latest revision needs one cursor; a past revision merges live and deleted keys.
import NeedletailBackend

/// A scan's current entry. `key` is valid until the next step, and `fields` until the snapshot is unpinned.
struct ScanEntry {
  var key = UnsafeRawBufferPointer(start: nil, count: 0)
  var fields = UnsafeRawBufferPointer(start: nil, count: 0)
}

/// Implemented by non-generic structs of this module, so that loops over them specialise. Their `entriesMax` says how
/// many entries the caller will read at most, and affects only what a cold reader requests.
protocol RangeScan: ~Copyable {
  /// Moves to the next entry of the range. Returns false at the end, and must not be called again after that. Throws
  /// `scanLimitExceeded` if the budget is exhausted, and can resume after a refill.
  mutating func next(_ entry: inout ScanEntry) throws(MVCCError) -> Bool
}

/// Finds the end of an ascending scan by one search per leaf instead of one comparison per key.
private struct RangeEnd {
  /// Entries after the current one that are known to be inside the range.
  private var inside = 0

  /// Call it once for each entry that the cursor moves to.
  @inline(__always)
  mutating func admits(_ key: UnsafeRawBufferPointer, at cursor: borrowing Cursor, _ range: KeyRange) -> Bool {
    if _slowPath(inside == 0) {
      inside = range.kind == .unbounded ? .max : range.kind == .bounded ? cursor.entriesInLeaf(below: range.upper) : 0
      if inside == 0 { return range.isBelowUpper(key) }
    }
    inside &-= 1
    return true
  }

  /// Replaces `admits` if the next entry is known to be inside the range.
  @inline(__always) mutating func takeKnown() -> Bool {
    guard inside > 0 else { return false }
    inside &-= 1
    return true
  }
}

/// Scans a range at the latest revision, directly from `current`.
struct LatestScan: ~Copyable, RangeScan {
  private var cursor: Cursor
  private let range: KeyRange
  private let budget: ReadBudget
  private var isStarted = false
  /// Never for a single key, whose successor might have to be read from disk.
  private var steps = false
  private var end = RangeEnd()
  private let entriesMax: Int

  init(_ state: StoreState, _ range: KeyRange, entriesMax: Int = .max) {
    cursor = state.current.cursor()
    (self.range, self.entriesMax) = (range, entriesMax)
    budget = state.budget
  }

  mutating func next(_ entry: inout ScanEntry) throws(MVCCError) -> Bool {
    try budget.take()
    guard steps ? try cursor.step() : try start() else { return false }
    // The key comes first, because a value beyond the range may be on the disk.
    if !end.takeKnown() {
      let key = try cursor.name
      guard end.admits(key, at: cursor, range) else { return false }
    }
    let (key, record) = try cursor.pair
    entry.key = key
    entry.fields = UnsafeRawBufferPointer(rebasing: record[(try VersionHeader.size(of: record))...])
    return true
  }

  @inline(never) private mutating func start() throws(MVCCError) -> Bool {
    guard !isStarted else { return false }
    (isStarted, steps) = (true, range.kind != .single)
    return try cursor.enter(range, descends: false, entriesMax)
  }
}

/// `LatestScan` in descending key order.
struct DescendingScan: ~Copyable, RangeScan {
  private var cursor: Cursor
  private let range: KeyRange
  private let budget: ReadBudget
  private var isStarted = false
  private let entriesMax: Int

  init(_ state: StoreState, _ range: KeyRange, entriesMax: Int = .max) {
    cursor = state.current.cursor()
    (self.range, self.entriesMax) = (range, entriesMax)
    budget = state.budget
  }

  mutating func next(_ entry: inout ScanEntry) throws(MVCCError) -> Bool {
    try budget.take()
    let found = isStarted ? try cursor.stepBack() : try cursor.enter(range, descends: true, entriesMax)
    isStarted = true
    guard found else { return false }
    let key = try cursor.name
    guard range.isFromLower(key) else { return false }
    let record = try cursor.record
    entry.key = key
    entry.fields = UnsafeRawBufferPointer(rebasing: record[(try VersionHeader.size(of: record))...])
    return true
  }
}

/// Scans a range at a past revision. A key is in `current` or in `graveyard`, never in both. Merging the two in key
/// order therefore visits every key that existed since the last compaction. Each key is then resolved to its version at
/// the revision.
struct HistoricalScan: ~Copyable, RangeScan {
  private var living: Cursor
  private var dead: Cursor
  /// The cursors' keys, each nil once its cursor is past the range.
  private var liveKey: UnsafeRawBufferPointer?
  private var deletedKey: UnsafeRawBufferPointer?
  private var liveEnd = RangeEnd()
  /// The cursor that produced the last entry. It advances only on the next call, because the caller holds its key.
  private enum Position {
    case beforeFirst
    case living
    case dead
  }
  private var position = Position.beforeFirst
  private let range: KeyRange
  private let revision: UInt64
  private let descends: Bool
  private let entriesMax: Int
  private var history: History
  /// The changed keys ahead whose old versions have been requested.
  private var requested = 0
  private let budget: ReadBudget
  /// Tombstones up to this revision may be removed on one member and not yet on another, so they are not charged to the
  /// budget of a command.
  private let uncounted: UInt64
  /// The flat cost, in records, of reading an older version, regardless of the log rows it takes.
  static let historyCost = 8

  init(_ reader: RangeReader, descends: Bool, entriesMax: Int = .max) {
    living = reader.state.current.cursor()
    dead = reader.state.graveyard.cursor()
    range = reader.range
    revision = reader.revision
    (self.descends, self.entriesMax) = (descends, entriesMax)
    history = History(reader.state)
    budget = reader.state.budget
    uncounted = reader.state.isBatch ? reader.state.compacted : 0
  }

  mutating func next(_ entry: inout ScanEntry) throws(MVCCError) -> Bool {
    while true {
      try budget.take()
      if position == .living, deletedKey == nil, liveEnd.takeKnown() {
        // The usual step has nothing to merge or compare, so it does not assemble the key twice.
        guard try living.step() else { return false }
      } else {
        guard try advance() else { return false }
      }
      let isLive = position == .living
      let (key, record) = isLive ? try living.pair : try dead.pair
      entry.key = key
      if isLive {
        // Most keys have not changed since the revision.
        entry.fields = UnsafeRawBufferPointer(rebasing: record[(try VersionHeader.size(of: record))...])
        if try RecordFields.modRevision(entry.fields) <= revision { return true }
      }
      let newest = isLive ? try Version(record: record) : try Version(tombstone: record)
      if newest.revision.main > revision {
        budget.spend(HistoricalScan.historyCost)
        if living.isCold { willReadHistory(of: key) }
      } else if !isLive, newest.revision.main <= uncounted {
        budget.spend(-1)
      }
      guard let version = try history.version(of: key, from: newest, at: revision) else { continue }
      entry.fields = version.fields
      return true
    }
  }

  @inline(never) private mutating func willReadHistory(of key: UnsafeRawBufferPointer) {
    if requested <= 0, range.kind != .single {
      requested = HistoryScout(range, at: revision, descends: descends).request(
        from: key, entriesMax: entriesMax, current: living.tree, graveyard: dead.tree, &history)
    }
    requested -= 1
  }

  /// Moves to whichever cursor's key is next in scan order. Returns false when both are past the range.
  @inline(__always)
  private mutating func advance() throws(MVCCError) -> Bool {
    if _slowPath(range.kind == .single), position != .beforeFirst { return false }
    if position != .dead {
      let found =
        position == .living
        ? try living.step(descends: descends) : try living.enter(range, descends: descends, entriesMax)
      liveKey = nil
      if found {
        let key = try living.name
        if descends ? range.isFromLower(key) : liveEnd.admits(key, at: living, range) { liveKey = key }
      }
    }
    if position != .living {
      let found =
        position == .dead ? try dead.step(descends: descends) : try dead.enter(range, descends: descends, entriesMax)
      deletedKey = found ? try dead.name : nil
      if let key = deletedKey, !range.isInside(key, descends: descends) { deletedKey = nil }
    }
    guard let liveKey, let deletedKey else {
      position = liveKey != nil ? .living : .dead
      return liveKey != nil || deletedKey != nil
    }
    let order = compareBytes(liveKey, deletedKey)
    guard order != 0 else { throw .corrupt("a key is both live and deleted") }
    position = (order < 0) != descends ? .living : .dead
    return true
  }
}

extension KeyRange {
  /// For keys known to be below the upper end.
  @inline(__always)
  func isFromLower(_ key: UnsafeRawBufferPointer) -> Bool { compareBytes(key, lower) >= 0 }

  /// For keys that a scan of the range in this direction visits.
  func isInside(_ key: UnsafeRawBufferPointer, descends: Bool) -> Bool {
    descends ? isFromLower(key) : isBelowUpper(key)
  }
}

extension Cursor {
  /// Moves to the last entry below the range's upper bound. That entry may also be below the lower bound.
  mutating func moveToLast(of range: KeyRange) throws(MVCCError) -> Bool {
    do {
      switch range.kind {
      case .unbounded: return try last()
      case .bounded: return try seek(range.upper) ? try previous() : try last()
      case .single:
        // The range contains at most the key itself.
        guard try seek(range.lower) else { return false }
        return range.isBelowUpper(try key)
      }
    } catch {
      throw .storage(error)
    }
  }

  mutating func stepBack() throws(MVCCError) -> Bool {
    do { return try previous() } catch { throw .storage(error) }
  }

  @inline(never)
  mutating func enter(_ range: KeyRange, descends: Bool, _ entriesMax: Int) throws(MVCCError) -> Bool {
    prefetchesValueEnds = false
    if isCold, range.kind != .single {
      let upper = range.kind == .bounded ? range.upper : nil
      request(ScanExtent(lower: range.lower, upper: upper, descends: descends, entriesMax: entriesMax))
    }
    return descends ? try moveToLast(of: range) : try move(to: range.lower)
  }

  mutating func step(descends: Bool) throws(MVCCError) -> Bool { descends ? try stepBack() : try step() }
}
