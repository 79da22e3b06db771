// The records of a log as it is opened: which entries are committed, which may yet be replaced, and whether the log goes on
// where the tree ends.
import NeedletailMVCC
import NeedletailRaft
import NeedletailWAL

struct LogReplay {
  private let tree: LogOpener.Tree
  let entries = EntryLog()
  /// The last entry that was given away, or is in the tree.
  private(set) var handed: UInt64
  private var committed: UInt64
  private var state: NeedletailWAL.HardState?
  private var hasBegun = false
  private var marker = LogMark()

  init(_ tree: LogOpener.Tree) {
    self.tree = tree
    handed = tree.applied.index
    committed = handed
    entries.restart(after: EntryID(term: tree.applied.term, index: tree.applied.index))
  }

  var hasMore: Bool { handed < entries.lastIndex }

  mutating func read(
    _ record: RecoveredRecord, _ take: (UnsafeMutablePointer<Proposal>) throws(RecoveryError) -> Void
  ) throws(RecoveryError) {
    switch record {
    case .entry(let index, let term, let payload):
      try add(index, term, payload)
      // Releases before the first cluster kept no state of votes: what a lone server has written is committed.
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
    // Nobody will ask for it.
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

  /// Where the tree came from elsewhere, the log goes on behind that. Every segment repeats it: then it says nothing of the
  /// entries that were read before.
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

  /// Gives away what is committed.
  private mutating func hand(
    _ take: (UnsafeMutablePointer<Proposal>) throws(RecoveryError) -> Void
  ) throws(RecoveryError) {
    while handed < min(committed, entries.lastIndex) {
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

  /// All up to the next change of the membership: a member that decides alone commits whatever its log has.
  mutating func handToNextChange(
    _ take: (UnsafeMutablePointer<Proposal>) throws(RecoveryError) -> Void
  ) throws(RecoveryError) {
    let rest = (try? entries.entries(handed + 1..<entries.lastIndex + 1, encodedSizeMax: .max)) ?? []
    committed = rest.first { $0.isConfigChange }?.index ?? entries.lastIndex
    try hand(take)
  }

  /// Whether the log is to begin anew behind the tree, which came from elsewhere or has outlived a log. Throws where it is no
  /// continuation of the tree otherwise.
  mutating func mustBegin(_ report: RecoveryReport, wasGivenUp: Bool) throws(RecoveryError) -> Bool {
    let applied = tree.applied
    // The entry itself may lie in a segment that was not read.
    if report.floor.index == applied.index, report.floor.term != 0, entries.base.index == applied.index,
      entries.base.term == 0 || !hasBegun
    {
      entries.setBase(term: report.floor.term)
    }
    let term = try? entries.term(at: applied.index)
    let isContinued = report.last.index >= applied.index && (!report.created || applied.index == 0)
    if isContinued, term == nil || term == 0 || term == applied.term || applied.term == 0 { return false }
    guard tree.logBegin == applied.index || wasGivenUp, applied.index > 0 else {
      // The tree's entries were durable in the log before they were applied: a log that ends before them lost its tail.
      guard isContinued else { throw .logEndsEarly(applied: applied.index, last: report.last.index) }
      throw .badEntry(
        index: applied.index, why: "it has term \(term ?? 0), but the database applied it with term \(applied.term)")
    }
    entries.restart(after: EntryID(term: applied.term, index: applied.index))
    return true
  }

  /// What Raft begins with.
  func end(_ report: RecoveryReport) {
    if entries.base.term == 0, entries.base.index == report.floor.index { entries.setBase(term: report.floor.term) }
    if entries.base.term == 0, entries.base.index == tree.applied.index { entries.setBase(term: tree.applied.term) }
    // A crash may have kept a term's first entry and not the word of the term; then there was no vote in it, either.
    let term = max(state?.term ?? 0, entries.last.term)
    let vote = term == state?.term ? state?.vote ?? Node.none : Node.none
    entries.hardState = NeedletailRaft.HardState(term: term, vote: vote, commit: handed)
  }
}
