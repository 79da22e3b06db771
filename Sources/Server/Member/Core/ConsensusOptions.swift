package struct ConsensusOptions: Sendable {
  /// Proposals are rejected while this many committed entries wait to be applied.
  package var applyLagLimit: UInt64 = 5_000
  /// Proposals are rejected while this many bytes of proposals wait to be logged or applied.
  package var pendingBytesLimit = 256 << 20
  /// The delay before a write to a full WAL is retried.
  package var fullRetry_ms = 1_000
  /// etcd's 5 s plus two election timeouts.
  package var requestTimeout_ms = 7_000
  package var heartbeat_ms: UInt64 = 100
  package var election_ms: UInt64 = 1_000
  /// The unit of the timeouts that no flag sets, such as those of dialing and pings. The simulator shortens it.
  package var second_ns: UInt64 = 1_000_000_000
  package var preVote = true
  package var readLeases = ReadLeaseMode.none
  /// Replaces the usual length of a promise. The simulator makes it longer than the election timeout, because Raft's own
  /// timers would otherwise hide a broken promise.
  package var promiseOverride_ns: UInt64?
  /// A read that has waited this long for the nearest quorum gets a round to all voters.
  package var wideRoundInterval_ns: UInt64 = 5_000_000
  /// Rejects membership changes that would lose the quorum.
  package var checksReconfiguration = true
  package var learnersMax = 1
  /// The number of applied entries kept in memory for lagging members. It covers an outage of more than a second.
  package var catchUpEntries: UInt64 = 100_000
  package var catchUpBytes = 64 << 20
  /// The size to which the WAL may grow to serve members that lag further.
  package var retainedBytes = 1 << 30
  /// See `RaftOptions`.
  package var messageBytesMax: UInt64 = 1 << 20
  package var messagesInFlightMax = 256
  package var uncommittedBytesMax: UInt64 = 256 << 20
  package var snapshotChunkBytes = 256 << 10
  package var leases = LeaseOptions()

  package init() {}

  package var heartbeat_ns: UInt64 { heartbeat_ms * 1_000_000 }
  package var election_ns: UInt64 { election_ms * 1_000_000 }
  /// How long this member promises to withhold its vote. A follower ignores vote requests for longer anyway, so a promise
  /// delays no election.
  package var promise_ns: UInt64 {
    promiseOverride_ns ?? min(5 * heartbeat_ns, election_ns - min(election_ns, 2 * heartbeat_ns))
  }
  /// How long a peer may take to respond.
  package var peerTimeout_ns: UInt64 { max(5 * second_ns, election_ns) }
  package var requestTimeout_ns: UInt64 { UInt64(max(0, requestTimeout_ms)) * 1_000_000 }
}

/// The values of `--read-leases`. See `ReadLeases`.
package enum ReadLeaseMode: String, CaseIterable, Sendable {
  case none
  /// This member asks for promises while it leads, and gives them while it follows.
  case leader
  /// It also asks the leader for a lease of its own.
  case all
}

package struct LeaseOptions: Sendable {
  /// The shortest TTL in seconds. etcd's is one and a half election timeouts, rounded up.
  package var ttlMin: Int64 = 2
  /// Added to every lease after a start or an election, as in etcd.
  package var grace_ms: UInt64 = 1_000
  /// At most `revocationsPerTick` expired leases are revoked in each interval of this length.
  package var tick_ms: UInt64 = 500
  package var revocationsPerTick = 500
  /// Longer lists are sorted on the thread for long reads.
  package var listedAtOnce = 1 << 14
  /// The interval of lease checkpoints, which log the remaining TTL of each lease that is longer than this.
  package var checkpoint_ms: UInt64 = 300_000

  package init() {}
}
