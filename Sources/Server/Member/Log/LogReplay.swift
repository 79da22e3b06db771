// Processes the WAL's records at startup. It determines which entries are committed, which may still be overwritten,
// and whether the WAL continues the database.
import NeedletailMVCC
import NeedletailRaft
import NeedletailWAL

struct LogReplay {
  private let tree: LogOpener.Tree
  let entries = EntryLog()
  /// The last entry that was handed out or is in the database.
  private(set) var handed: UInt64
  private(set) var committed: UInt64
  private var state: NeedletailWAL.HardState?
  private var hasBegun = false
  private var marker = LogMark()

  init(_ tree: LogOpener.Tree) {
    self.tree = tree
    handed = tree.applied.index
    committed = handed
    entries.restart(after: EntryID(term: tree.applied.term, index: tree.applied.index))
  }

  var hasMore: Bool { !tree.isLost && handed < entries.lastIndex }

  mutating func read(
    _ record: RecoveredRecord, _ take: (UnsafeMutablePointer<Proposal>) throws(RecoveryError) -> Void
  ) throws(RecoveryError) {
    switch record {
    case .entry(let index, let term, let payload):
      try add(index, term, payload)
      // Releases without clustering wrote no hard state. Every entry of such a single member is committed.
      if state == nil { committed = max(committed, index) }
    case .hardState(let new):
      state = new
      committed = max(committed, new.commit)
    case .snapshot(let mark): try restart(after: mark)
    case .metadata: return
    }
    try hand(take)
  }

  private mutating func add(
    _ index: UInt64, _ term: UInt64, _ payload: UnsafeRawBufferPointer
  ) throws(RecoveryError) {
    let applied = tree.applied.index
    guard term <= StoreCheck.numberMax else { throw .badEntry(index: index, why: "term \(term) is out of range") }
    // The entry is applied, and too old to be kept for followers.
    if index <= applied, index + tree.catchUp <= applied {
      hasBegun = true
      return entries.restart(after: EntryID(term: term, index: index))
    }
    if !hasBegun || index <= entries.base.index {
      guard index <= applied + 1 else { throw .logGap(applied: applied, found: index) }
      if index <= applied || entries.base.index != applied {
        entries.restart(after: EntryID(term: marker.index == index - 1 ? marker.term : 0, index: index - 1))
      }
      hasBegun = true
    }
    guard index <= entries.lastIndex + 1 else { throw .logGap(applied: entries.lastIndex, found: index) }
    guard index > handed || index <= applied else {
      throw .badEntry(index: index, why: "it supersedes an entry that was committed")
    }
    entries.append(Entry(term: term, index: index, bytes: payload))
  }

  /// Handles a snapshot marker: the log continues after a database that was installed. Every segment repeats the
  /// marker, and a repetition does not invalidate the entries that were already read.
  private mutating func restart(after mark: LogMark) throws(RecoveryError) {
    let term = try? entries.term(at: mark.index)
    guard mark.index <= tree.applied.index || term == mark.term else {
      throw .logGap(applied: tree.applied.index, found: mark.index + 1)
    }
    marker = mark
    if mark.index < entries.base.index || term == mark.term { return }
    if mark.index == entries.base.index, term == 0 { return entries.setBase(term: mark.term) }
    entries.restart(after: EntryID(term: mark.term, index: mark.index))
    hasBegun = true
  }

  /// Hands out the committed entries.
  private mutating func hand(
    _ take: (UnsafeMutablePointer<Proposal>) throws(RecoveryError) -> Void
  ) throws(RecoveryError) {
    while !tree.isLost, handed < min(committed, entries.lastIndex) {
      guard let entry = try? entries.entries(handed + 1..<handed + 2, encodedSizeMax: .max).first else { return }
      let proposal = entry.withBytes { Proposal.make(index: entry.index, term: entry.term, $0) }
      guard let proposal else {
        throw .badEntry(index: entry.index, why: "out of memory for \(entry.data.count) bytes")
      }
      handed += 1
      entries.compact(to: handed - min(handed, tree.catchUp))
      try take(proposal)
    }
  }

  /// Hands out the entries up to and including the next membership change. A sole voter commits every entry in its log.
  mutating func handToNextChange(
    _ take: (UnsafeMutablePointer<Proposal>) throws(RecoveryError) -> Void
  ) throws(RecoveryError) {
    let rest = (try? entries.entries(handed + 1..<entries.lastIndex + 1, encodedSizeMax: .max)) ?? []
    committed = rest.first { $0.isConfigChange }?.index ?? entries.lastIndex
    try hand(take)
  }

  /// Whether the log must restart after the database's applied entry, because the database was installed or the old WAL
  /// was discarded. Throws if the log fails to continue the database for any other reason.
  mutating func mustBegin(_ report: RecoveryReport, wasDiscarded: Bool) throws(RecoveryError) -> Bool {
    let applied = tree.applied
    // The applied entry may be in a segment that was not read.
    if report.floor.index == applied.index, report.floor.term != 0, entries.base.index == applied.index,
      entries.base.term == 0 || !hasBegun
    {
      entries.setBase(term: report.floor.term)
    }
    let term = try? entries.term(at: applied.index)
    let isContinued = report.last.index >= applied.index && (!report.created || applied.index == 0)
    if isContinued, term == nil || term == 0 || term == applied.term || applied.term == 0 { return false }
    guard tree.logBegin == applied.index || wasDiscarded, applied.index > 0 else {
      // Applied entries were durable in the WAL first, so a WAL that ends before them has lost its tail.
      guard isContinued else { throw .logEndsEarly(applied: applied.index, last: report.last.index) }
      throw .badEntry(
        index: applied.index, why: "it has term \(term ?? 0), but the database applied it with term \(applied.term)")
    }
    entries.restart(after: EntryID(term: applied.term, index: applied.index))
    return true
  }

  /// Sets the state with which Raft starts.
  func end(_ report: RecoveryReport) {
    if entries.base.term == 0, entries.base.index == report.floor.index { entries.setBase(term: report.floor.term) }
    if entries.base.term == 0, entries.base.index == tree.applied.index { entries.setBase(term: tree.applied.term) }
    // A crash may have kept a term's first entry but lost its hard state. The member then cast no vote in that term.
    let term = max(state?.term ?? 0, entries.last.term)
    let vote = term == state?.term ? state?.vote ?? Node.none : Node.none
    entries.hardState = NeedletailRaft.HardState(term: term, vote: vote, commit: handed)
  }
}
