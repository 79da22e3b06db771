// Decides which log entries to keep on disk and in memory: those that other members may still need, within a limit.
import NeedletailRaft
import NeedletailWAL

struct Retention {
  private static var segmentBytesMax: Int { 256 << 20 }

  private let options: ConsensusOptions
  /// The last entry in a durable checkpoint.
  private var checkpointed: UInt64 = 0
  private var recycled: UInt64 = 0
  /// The size of the segments at the last turn.
  private var segmentBytes = 0
  /// Members that fetch a snapshot, and the entry after which each will continue.
  private var fetching: [NodeID: UInt64] = [:]
  private var offerDue_ns: UInt64 = 0

  init(_ options: ConsensusOptions) { self.options = options }

  mutating func checkpointed(through index: UInt64) { checkpointed = index }

  // MARK: Snapshot offers

  /// Records a snapshot offer, so that the log keeps the entries after `index` for the peer.
  mutating func noteOffer(of index: UInt64, to peer: NodeID, _ node: RaftNode) {
    if (fetching[peer] ?? 0) + 1 < node.firstIndex { fetching[peer] = index }
  }

  /// The peers whose snapshot offer is due to be repeated. Such a peer may have installed the last snapshot, or lost
  /// the offer.
  mutating func offersToRepeat(_ node: RaftNode, now_ns: UInt64) -> [NodeID] {
    guard node.standing.role == .leader else {
      if !fetching.isEmpty { fetching = [:] }
      return []
    }
    guard now_ns >= offerDue_ns else { return [] }
    offerDue_ns = now_ns + options.second_ns / 5
    let progress = node.raft.progress
    fetching = fetching.filter { progress[$0.key].map { $0.state != .replicate } ?? false }
    return progress.ids.filter { progress[$0]?.state == .snapshot }
  }

  // MARK: Trimming

  /// `isShortOfSpace`: the log or the database cannot grow.
  mutating func trim(
    _ node: RaftNode, hasOthers: Bool, isShortOfSpace: Bool, _ effects: inout Effects
  ) throws(RaftNodeError) {
    // Always drop the first entry. A joining member must get a snapshot, because no entry names the initial members.
    node.forget(
      through: hasOthers ? max(lastEvictableIndex(node), mutant(.joinerGetsFirstEntry) ? 0 : 1) : node.standing.applied)
    if checkpointed > recycled {
      // On a full disk, the entries that are kept for others could be all that keeps this member from writing again.
      let index = hasOthers && !isShortOfSpace ? min(checkpointed, lastRecyclableIndex(node)) : checkpointed
      do { if index > recycled { try node.log.recycle(through: index) } } catch { throw .log(error) }
      recycled = max(recycled, index)
    }
    // Request a checkpoint, which frees segments, before the WAL grows too large.
    let bytes = node.log.segmentBytes
    if bytes > max(Self.segmentBytesMax, segmentBytes) { effects.append(.storage(.checkpoint)) }
    segmentBytes = bytes
  }

  /// The last entry that need not stay in memory.
  private func lastEvictableIndex(_ node: RaftNode) -> UInt64 {
    let applied = node.standing.applied
    guard node.entries.byteCount > options.catchUpBytes else { return applied - min(applied, options.catchUpEntries) }
    let first = node.entries.base.index
    return first + (applied - min(applied, first)) / 4 + 1
  }

  /// The last entry that need not stay on disk for others. A leader keeps the entries that a follower lacks, or will
  /// lack after the snapshot that it fetches. A follower that is further behind gets a snapshot.
  private func lastRecyclableIndex(_ node: RaftNode) -> UInt64 {
    let kept = node.entries.base.index
    guard node.standing.role == .leader, node.log.segmentBytes <= options.retainedBytes else { return kept }
    let (progress, first) = (node.raft.progress, node.firstIndex)
    return progress.ids.reduce(kept) { least, peer in
      let has = max(fetching[peer] ?? 0, progress[peer]?.match ?? 0)
      return has + 1 >= first ? min(least, has) : least
    }
  }

  func checkInvariants() {
    precondition(recycled <= checkpointed, "the log has dropped entries that no checkpoint holds")
  }
}
