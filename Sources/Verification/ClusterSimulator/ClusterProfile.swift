// The parameters that a seed selects before a run: the cluster's size, its options, and the kinds of faults.
import NeedletailMember
import NeedletailSimulator

struct ClusterProfile {
  let initialMembers: Int
  let options: ConsensusOptions
  /// The largest quota of any member. Negative for none.
  let quotaBytes: Int64
  /// One-way latency. A round trip takes up to a quarter of the election timeout.
  let latency_ns: Int64
  /// A Raft message is dropped if this many bytes are queued on its connection.
  let backlogMax: Int
  let usesAuth: Bool
  /// Each process may speak any version of the peer protocol.
  let mixesVersions: Bool
  /// Whether the run ends with `SimulatedCluster+Disasters.swift`. Never with a quota, which could reject that phase's
  /// writes.
  let hasDisasters: Bool
  /// A random subset, so that rare combinations occur. Common kinds are listed several times.
  let faults: [Fault]

  init(_ random: inout SimulatedRandom, _ settings: ClusterSettings) {
    initialMembers = settings.clocks == .unbounded ? 3 : random.pick([1, 2, 3, 3, 3, 3, 5])
    var options = ClusterProfile.options(&random)
    if settings.clocks == .unbounded { options.readsByLease = true }
    self.options = options
    quotaBytes = random.chance(perMille: 300) ? random.between(20_000...38_000) : -1
    // Deployments with distant members use a long election timeout.
    let isDistant = random.chance(perMille: options.election_ms > 100 ? 500 : 100)
    latency_ns = isDistant ? random.between(Int64(options.election_ns / 16)...Int64(options.election_ns / 8)) : 0
    backlogMax = random.pick([2_000, .max, .max])
    usesAuth = random.chance(perMille: 400)
    mixesVersions = random.chance(perMille: 200)
    hasDisasters = random.chance(perMille: 600) && quotaBytes < 0 && settings.clocks == .bounded
    faults = Fault.allCases.filter { $0 == .reconfigure || random.chance(perMille: 700) }
      .flatMap { [Fault](repeating: $0, count: $0.weight) }
  }

  /// Every third member has a smaller quota, which the writes that the others admit can exceed.
  func quotaBytes(ofMember number: Int) -> Int64 { quotaBytes > 0 && number % 3 == 2 ? quotaBytes * 3 / 4 : quotaBytes }

  /// Time runs ten times as fast as with the server's defaults, except for the TTLs of leases.
  private static func options(_ random: inout SimulatedRandom) -> ConsensusOptions {
    var options = ConsensusOptions()
    (options.second_ns, options.fullRetry_ms) = (100_000_000, 100)
    options.heartbeat_ms = random.pick([10, 10, 10, 10, 30])
    options.election_ms = 10 * options.heartbeat_ms
    options.requestTimeout_ms = 500 + 2 * Int(options.election_ms)
    options.preVote = random.chance(perMille: 600)
    options.readsByLease = random.chance(perMille: 300)
    options.checksReconfiguration = random.chance(perMille: 500)
    (options.catchUpEntries, options.catchUpBytes) = (20, random.pick([4_000, 1 << 20]))
    options.retainedBytes = random.pick([0, 0, 128 << 10, 1 << 30])
    options.snapshotChunkBytes = random.pick([512, 4_096])
    if random.chance(perMille: 500) { (options.messageBytesMax, options.messagesInFlightMax) = (256, 4) }
    if random.chance(perMille: 300) { options.uncommittedBytesMax = 3_000 }
    (options.leases.grace_ms, options.leases.tick_ms) = (options.election_ms, 50)
    options.leases.revocationsPerTick = random.pick([1, 500])
    options.leases.checkpoint_ms = random.pick([600, 300_000])
    return options
  }
}
