// Walking a range in key order: the latest versions by one cursor, past ones by merging the living and the dead.
import NeedletailBackend

/// What a scan stands on; pointers are valid until the next step (key) or the unpin (fields).
struct ScanEntry {
  var key = UnsafeRawBufferPointer(start: nil, count: 0)
  var fields = UnsafeRawBufferPointer(start: nil, count: 0)
}

/// Implemented by non-generic structs of this module, so that loops over them specialise.
protocol RangeScan: ~Copyable {
  /// Moves to the next entry of the range; false at its end, after which it may not be called again. Where the budget is spent it
  /// throws `tooMuchToRead`, and goes on from there when there is more.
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
}

/// The range at the newest revision: `current` as it lies there.
struct LatestScan: ~Copyable, RangeScan {
  private var cursor: Cursor
  private let range: KeyRange
  private let budget: ReadBudget
  private var isStarted = false
  private var end = RangeEnd()

  init(_ state: StoreState, _ range: KeyRange) {
    cursor = state.current.cursor()
    self.range = range
    budget = state.budget
  }

  mutating func next(_ entry: inout ScanEntry) throws(MVCCError) -> Bool {
    try budget.take()
    let found = isStarted ? try cursor.step() : try cursor.move(to: range.lower)
    isStarted = true
    guard found else { return false }
    let (key, record) = try cursor.pair
    guard end.admits(key, at: cursor, range) else { return false }
    entry.key = key
    entry.fields = UnsafeRawBufferPointer(rebasing: record[(try VersionHead.size(of: record))...])
    return true
  }
}

/// The same from the range's last key to its first.
struct DescendingScan: ~Copyable, RangeScan {
  private var cursor: Cursor
  private let range: KeyRange
  private let budget: ReadBudget
  private var isStarted = false

  init(_ state: StoreState, _ range: KeyRange) {
    cursor = state.current.cursor()
    self.range = range
    budget = state.budget
  }

  mutating func next(_ entry: inout ScanEntry) throws(MVCCError) -> Bool {
    try budget.take()
    let found = isStarted ? try cursor.stepBack() : try cursor.moveToLast(of: range)
    isStarted = true
    guard found else { return false }
    let (key, record) = try cursor.pair
    guard range.isFromLower(key) else { return false }
    entry.key = key
    entry.fields = UnsafeRawBufferPointer(rebasing: record[(try VersionHead.size(of: record))...])
    return true
  }
}

/// The range at an older revision. A key is in `current` or in `graveyard`, never in both, so merging the two in key
/// order meets every key that existed at any revision since the last compaction; each is then resolved.
struct PastScan: ~Copyable, RangeScan {
  private var living: Cursor
  private var dead: Cursor
  /// The cursors' keys, each nil once its cursor is past the range.
  private var livingKey: UnsafeRawBufferPointer?
  private var deadKey: UnsafeRawBufferPointer?
  private var livingEnd = RangeEnd()
  /// Which cursor the last entry came from: it moves on before the next is chosen, since its key was handed out.
  private enum Position {
    case beforeFirst
    case living
    case dead
  }
  private var position = Position.beforeFirst
  private let range: KeyRange
  private let revision: UInt64
  private let descends: Bool
  private var history: History
  private let budget: ReadBudget
  /// Deletions up to here may be removed on one member and not yet on another: applying doesn't count them.
  private let uncounted: UInt64
  /// Reading an older version takes some log rows, however many there are.
  private static let historyCost = 8

  init(_ reader: RangeReader, descends: Bool) {
    living = reader.state.current.cursor()
    dead = reader.state.graveyard.cursor()
    range = reader.range
    revision = reader.revision
    self.descends = descends
    history = History(reader.state.log)
    budget = reader.state.budget
    uncounted = reader.state.isBatch ? reader.state.compacted : 0
  }

  mutating func next(_ entry: inout ScanEntry) throws(MVCCError) -> Bool {
    while true {
      try budget.take()
      guard try advance() else { return false }
      let isLiving = position == .living
      let (key, record) = isLiving ? try living.pair : try dead.pair
      entry.key = key
      if isLiving {
        // Most keys have not changed since the revision.
        entry.fields = UnsafeRawBufferPointer(rebasing: record[(try VersionHead.size(of: record))...])
        if try RecordFields.modRevision(entry.fields) <= revision { return true }
      }
      let newest = isLiving ? try Version(record: record) : try Version(tombstone: record)
      if newest.revision.main > revision {
        budget.spend(PastScan.historyCost)
      } else if !isLiving, newest.revision.main <= uncounted {
        budget.spend(-1)
      }
      guard let version = try history.version(of: key, from: newest, at: revision) else { continue }
      entry.fields = version.fields
      return true
    }
  }

  /// Moves to the nearer of the two cursors' keys; false when both are past the range.
  @inline(__always)
  private mutating func advance() throws(MVCCError) -> Bool {
    if position != .dead {
      let found =
        position == .living ? try living.step(descends: descends) : try living.enter(range, descends: descends)
      livingKey = nil
      if found {
        let key = try living.name
        if descends ? range.isFromLower(key) : livingEnd.admits(key, at: living, range) { livingKey = key }
      }
    }
    if position != .living {
      let found = position == .dead ? try dead.step(descends: descends) : try dead.enter(range, descends: descends)
      deadKey = found ? try dead.name : nil
      if let key = deadKey, !range.isInside(key, descends: descends) { deadKey = nil }
    }
    guard let livingKey, let deadKey else {
      position = livingKey != nil ? .living : .dead
      return livingKey != nil || deadKey != nil
    }
    let order = compareBytes(livingKey, deadKey)
    guard order != 0 else { throw .corrupt("a key is both live and deleted") }
    position = (order < 0) != descends ? .living : .dead
    return true
  }
}

extension KeyRange {
  /// For keys known to be below the upper end.
  @inline(__always)
  func isFromLower(_ key: UnsafeRawBufferPointer) -> Bool { compareBytes(key, lower) >= 0 }

  /// For keys that a walk in this direction meets.
  func isInside(_ key: UnsafeRawBufferPointer, descends: Bool) -> Bool {
    descends ? isFromLower(key) : isBelowUpper(key)
  }
}

extension Cursor {
  /// To the last entry below the range's upper end; it may lie below the lower one.
  mutating func moveToLast(of range: KeyRange) throws(MVCCError) -> Bool {
    do {
      switch range.kind {
      case .unbounded: return try last()
      case .bounded: return try seek(range.upper) ? try previous() : try last()
      case .single:
        // The key itself, or nothing of the range.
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

  mutating func enter(_ range: KeyRange, descends: Bool) throws(MVCCError) -> Bool {
    descends ? try moveToLast(of: range) : try move(to: range.lower)
  }

  mutating func step(descends: Bool) throws(MVCCError) -> Bool { descends ? try stepBack() : try step() }
}
