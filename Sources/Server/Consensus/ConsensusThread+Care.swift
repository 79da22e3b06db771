// What the log and its end in memory keep: what others may still ask for, within a bound.
import NeedletailMember
import NeedletailRaft
import NeedletailWAL

extension ConsensusThread {
  private static var segmentBytesMax: Int { 256 << 20 }
  /// Of applied entries in memory, for members that are a little behind.
  private static var entriesBytesMax: Int { 64 << 20 }
  private static var offerPause_ns: UInt64 { 200_000_000 }

  /// What Raft offers a member whose entries are gone. The member fetches a snapshot that is at least as new.
  func offerSnapshot() throws(StorageError) -> NeedletailRaft.Snapshot {
    let index = status.applied.load(ordering: .acquiring)
    let term = try replica.entries.term(at: index)
    return NeedletailRaft.Snapshot(index: index, term: term, members: status.members.table.config)
  }

  /// From now on the log keeps what comes behind it.
  func noteOffer(_ message: Message) {
    guard let snapshot = message.snapshot, (fetching[message.to] ?? 0) + 1 < replica.firstIndex else { return }
    fetching[message.to] = snapshot.index
  }

  /// Members that are too far behind for the log are offered a snapshot again and again: they may have
  /// installed the last one, or lost it half way.
  func offerSnapshots(_ now: UInt64) {
    guard replica.standing.role == .leader else {
      if !fetching.isEmpty { fetching = [:] }
      return
    }
    guard hasOthers, now >= offerDue_ns else { return }
    offerDue_ns = now + Self.offerPause_ns
    let progress = replica.raft.progress
    for peer in progress.ids where peer != identity.memberID {
      switch progress[peer]?.state {
      case .snapshot:
        if network?.links[peer]?.isUp == true { replica.reportSnapshot(peer, isSent: true) }
      case .replicate, nil: fetching[peer] = nil
      case .probe: break
      }
    }
    for peer in fetching.keys where progress[peer] == nil { fetching[peer] = nil }
  }

  /// The last entry that need not be in memory.
  private func dispensable(_ applied: UInt64) -> UInt64 {
    guard hasOthers else { return applied }
    guard replica.entries.byteCount > Self.entriesBytesMax else {
      return applied - min(applied, options.catchUpEntries)
    }
    // More than there is room for: the oldest go.
    let first = replica.entries.base.index
    return first + (applied - min(applied, first)) / 4 + 1
  }

  /// The last entry that need not be on disk for others. A leader keeps what a follower lacks, or will lack behind the snapshot that it
  /// fetches, while there is room; who is further behind gets a snapshot.
  private var unwanted: UInt64 {
    let kept = replica.entries.base.index
    guard replica.standing.role == .leader, replica.log.segmentBytes <= options.retainedBytes, !isFull,
      !status.isApplyStalled.load(ordering: .relaxed)
    else { return kept }
    let (progress, first) = (replica.raft.progress, replica.firstIndex)
    return progress.ids.reduce(kept) { least, peer in
      let has = max(fetching[peer] ?? 0, progress[peer]?.match ?? 0)
      return has + 1 >= first ? min(least, has) : least
    }
  }

  func care() throws(RaftNodeError) {
    replica.forget(through: dispensable(replica.standing.applied))
    do throws(WALError) {
      let checkpointed = status.checkpointed.load(ordering: .acquiring)
      let index = min(checkpointed, hasOthers && checkpointed > recycledIndex ? unwanted : checkpointed)
      if index > recycledIndex {
        try replica.log.recycle(through: index)
        recycledIndex = index
      }
      if status.isApplyStalled.load(ordering: .relaxed) { try replica.log.dropSpares() }
    } catch {
      throw .log(error)
    }
    // A checkpoint gives segments back before the log takes more room than is worth it.
    let bytes = replica.log.segmentBytes
    if bytes > max(Self.segmentBytesMax, askedBytes) { checkpoints.ask() }
    askedBytes = bytes
  }
}
