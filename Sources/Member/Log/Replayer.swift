// What the log has and the tree lacks, applied at a start.
import NeedletailBackend
import NeedletailMVCC

/// Applies replayed entries a list at a time, so that a long log needs little memory.
package struct Replayer: ~Copyable {
  package typealias Commit = (Applier, ProposalList) throws(MVCCError) -> Void

  private static let listBytes = 4 << 20
  private let applier: Applier
  private let database: Database
  private let apply: Commit
  private var list = ProposalList()
  /// The disk is full: what is left of the log waits in `list`.
  package private(set) var isStuck = false
  package private(set) var count: UInt64 = 0

  package init(_ applier: Applier, _ database: Database, commit: @escaping Commit) {
    apply = commit
    self.applier = applier
    self.database = database
  }

  deinit {
    var rest = list
    rest.freeAll()
  }

  package mutating func take(_ entry: UnsafeMutablePointer<Proposal>) throws(RecoveryError) {
    list.append(entry)
    count += 1
    if list.byteCount >= Replayer.listBytes || list.count >= 4096 { try flush() }
  }

  /// Applies what was taken so far.
  package mutating func settle() throws(RecoveryError) { try flush() }

  private mutating func flush() throws(RecoveryError) {
    guard !list.isEmpty, !isStuck else { return }
    if try commit(list) { return list.freeAll() }
    try flushSingly()
  }

  /// The file is as large as the last run made it: so what that run had applied fits again, if it needs no more room on
  /// the way. One entry at a time needs the least, and a checkpoint gives back the pages that the last one held.
  private mutating func flushSingly() throws(RecoveryError) {
    while !isStuck, let entry = list.removeFirst() {
      var one = ProposalList()
      one.append(entry)
      var isApplied = try commit(one)
      if !isApplied, try checkpoint() { isApplied = try commit(one) }
      if isApplied {
        one.freeAll()
      } else {
        one.append(list)
        list = one
        isStuck = true
      }
    }
  }

  /// Ends the replay. What is returned found no room: nobody was ever told that it was written, and it is applied
  /// later.
  package mutating func finish() throws(RecoveryError) -> ProposalList {
    try flush()
    defer { list = ProposalList() }
    return list
  }

  /// False on a full disk.
  private func commit(_ list: ProposalList) throws(RecoveryError) -> Bool {
    do { try apply(applier, list) } catch .storage(.noSpace(let bytes)) {
      // Where even an overwrite needs room, acknowledged entries may be among those that find none.
      guard !database.refusesOverwrites else { throw .store(.storage(.noSpace(bytes: bytes))) }
      return false
    } catch {
      // What storage refuses is no fault of the entry's.
      if case .storage = error { throw .store(error) }
      throw applier.failedIndex > 0 ? .badEntry(index: applier.failedIndex, why: "\(error)") : .store(error)
    }
    return true
  }

  private func checkpoint() throws(RecoveryError) -> Bool {
    do { try database.checkpoint() } catch .noSpace { return false } catch { throw .database(error) }
    return true
  }
}
