// Applies the WAL entries that the database lacks, at startup.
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
  /// The disk is full, and the remaining entries wait in `list`.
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

  /// Applies the entries taken so far.
  package mutating func settle() throws(RecoveryError) { try flush() }

  private mutating func flush() throws(RecoveryError) {
    guard !list.isEmpty, !isStuck else { return }
    if try commit(list) { return list.freeAll() }
    try flushSingly()
  }

  /// Applies one entry per commit, after the whole list did not fit on disk. The file has kept its size, so the entries
  /// that the last run applied fit again unless they need more temporary space. Single entries need the least. If one
  /// still does not fit, it is retried after a checkpoint, which frees the pages that the previous checkpoint held.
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

  /// Ends the replay. Returns the entries that did not fit on disk. They were never acknowledged, and are applied
  /// later.
  package mutating func finish() throws(RecoveryError) -> ProposalList {
    try flush()
    defer { list = ProposalList() }
    return list
  }

  /// False on a full disk.
  private func commit(_ list: ProposalList) throws(RecoveryError) -> Bool {
    do { try apply(applier, list) } catch .storage(.noSpace(let bytes)) {
      // If even overwrites need free space, the entries that do not fit may include acknowledged ones.
      guard !database.rejectsOverwrites else { throw .store(.storage(.noSpace(bytes: bytes))) }
      return false
    } catch {
      // A storage error is not the entry's fault.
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
