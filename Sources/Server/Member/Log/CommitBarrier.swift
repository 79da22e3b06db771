// Holds back a committed change of members or alarms, and all later entries, until its commit is durable in the WAL.
//
// The commit index otherwise reaches the disk with the next write. A member that acknowledged such a change and then crashed would
// restart without it, and without a quorum it would never learn it again.
import NeedletailRaft

struct CommitBarrier {
  private var held: [Entry] = []
  private var durableCommit: UInt64 = 0
  private var inFlight: (group: UInt64, commit: UInt64)?

  var isHolding: Bool { !held.isEmpty }

  /// False if the entries can be applied now.
  mutating func holds(_ committed: [Entry]) -> Bool {
    guard isHolding || committed.contains(where: \.needsDurableCommit) else { return false }
    held += committed
    return true
  }

  /// Whether a write of this commit index would release an entry.
  func needsWrite(of commit: UInt64) -> Bool { inFlight == nil && held.first.map { $0.index <= commit } ?? false }

  mutating func writing(_ commit: UInt64, in group: UInt64) { inFlight = (group, commit) }

  mutating func release(durableGroup: UInt64) -> [Entry] {
    if let write = inFlight, write.group <= durableGroup { (durableCommit, inFlight) = (write.commit, nil) }
    let count = held.firstIndex { $0.index > durableCommit && $0.needsDurableCommit } ?? held.count
    defer { held.removeFirst(count) }
    return Array(held[..<count])
  }
}

extension Entry {
  fileprivate var needsDurableCommit: Bool {
    guard !isConfigChange else { return true }
    guard data.count >= Command.headSize, data[1] != CommandTag.put.rawValue else { return false }
    let tag = data.withUnsafeBytes { try? Command($0).tag }
    return tag == .alarm || tag == .noSpace
  }
}
