// The options of a member. All members of a cluster should use the same timing and protocol options.

/// How a follower treats its leader. In both modes, a leader skips a round only under `Raft.holdsLease`.
package enum ReadMode: Sendable {
  case safe
  /// As in etcd-raft, the follower ignores `forgetLeader`. Requires `checkQuorum`.
  case leaseBased
}

package struct RaftOptions {
  /// This member's ID. It must not be zero or the ID of a storage thread.
  package var id: NodeID
  package var storage: any LogStorage
  /// The election timeout. A follower campaigns after a random time between one and two timeouts without a leader.
  package var electionTicks = 10
  package var heartbeatTicks = 1
  /// The state machine's applied index. Entries up to it are not delivered again, and count as committed.
  package var applied: UInt64 = 0
  /// `Ready` holds messages for the storage threads. The caller steps their responses instead of calling `advance`.
  /// Each thread may lag, but must keep its own order. A snapshot supersedes the entries that wait to be applied,
  /// including membership changes: release the responses of their messages without applying them.
  package var asyncStorageWrites = false
  /// The maximum encoded size of the entries in one append. A single entry may exceed it.
  package var messageSizeMax: UInt64 = 1 << 20
  /// The maximum encoded size of the entries that are handed out but not yet applied. 0 means `messageSizeMax`.
  package var applyingSizeMax: UInt64 = 0
  /// The maximum payload size of the leader's uncommitted entries. Proposals beyond it are dropped. 0 means no limit.
  package var uncommittedSizeMax: UInt64 = 0
  /// The maximum number of appends in flight to one follower.
  package var inflightMessagesMax = 256
  /// The maximum payload bytes in flight to one follower. 0 means no limit.
  package var inflightBytesMax: UInt64 = 0
  /// The maximum number of pending ReadIndex requests on this member. Further ones are dropped.
  package var waitingReadsMax = 1 << 16
  /// A leader steps down after an election timeout without a quorum. Members that hear from a leader grant no votes.
  package var checkQuorum = false
  /// Runs a pre-vote before each election, so that a member that cannot win does not disrupt the cluster.
  package var preVote = false
  package var readMode = ReadMode.safe
  /// A ReadIndex round contacts only the nearest quorum: see `Raft.widenReadRound`. A follower that forms a quorum with
  /// the leader gets its response without a round.
  package var minimizesReadRounds = false
  /// A probe that is repeated carries no entries. On a slow link, each heartbeat would queue another copy of them.
  package var repeatsProbesEmpty = false
  /// Followers drop proposals instead of forwarding them to the leader.
  package var disableProposalForwarding = false
  /// Configuration changes are not validated against the current configuration when they are proposed.
  package var disableConfigChangeValidation = false
  /// A leader steps down when it applies its own removal or demotion.
  package var stepDownOnRemoval = false
  /// Vote requests carry the commit index, from which a learner can learn of its promotion. etcd-raft does not send it.
  package var votesCarryCommit = false
  /// A vote request that raises the term restarts the election timer only if it is granted. In etcd-raft it always does, so
  /// without pre-vote, a member with a stale log and a shorter timeout keeps all others from campaigning.
  package var deniedVotesKeepTimer = false
  /// For a member that lost its log, the last entry that the log may have held. A commit may depend on the lost
  /// entries. Until its log reaches that entry again, the member does not campaign, and votes only for candidates whose
  /// logs reach it. It must start in a later term than any it knew, so that no leader relies on the old log.
  package var promised: EntryID?
  /// Seeds the randomized election timeouts. It must differ between members, or they all campaign at once.
  package var electionSeed: UInt64
  package var listener: LogListener?

  package init(id: NodeID, storage: any LogStorage) {
    self.id = id
    self.storage = storage
    electionSeed = id
  }

  func validate() throws(RaftError) {
    if id == Node.none { throw .badOptions("cannot use none as id") }
    if Node.isLocalThread(id) { throw .badOptions("cannot use local target as id") }
    if heartbeatTicks <= 0 { throw .badOptions("heartbeat tick must be greater than 0") }
    if electionTicks <= heartbeatTicks {
      throw .badOptions("election tick must be greater than heartbeat tick")
    }
    if electionTicks > 1 << 30 { throw .badOptions("election tick must be at most 2^30") }
    if inflightMessagesMax <= 0 { throw .badOptions("max inflight messages must be greater than 0") }
    if inflightBytesMax != 0, inflightBytesMax < messageSizeMax {
      throw .badOptions("max inflight bytes must be >= max message size")
    }
    if readMode == .leaseBased, !checkQuorum {
      throw .badOptions("CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased")
    }
  }
}
