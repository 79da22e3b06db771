// What a seed decides before anything happens: the cluster's size, its options, and which kinds of faults occur.
import NeedletailMember
import NeedletailSimulator

struct ClusterProfile {
  let founders: Int
  let options: ConsensusOptions
  /// Of each member; below 0: none.
  let quotaBytes: Int64
  /// One way. A round trip takes up to a quarter of the election timeout.
  let latency_ns: Int64
  /// A Raft message is dropped if so many bytes are queued on its connection.
  let backlogMax: Int
  let usesAuth: Bool
  /// Each process speaks the first or the latest version of the peer protocol.
  let mixesVersions: Bool
  /// A subset, so that rare combinations get their turn. Common kinds occur several times.
  let faults: [Fault]

  init(_ random: inout SimulatedRandom, _ settings: ClusterSettings) {
    founders = settings.clocks == .unbounded ? 3 : random.pick([1, 2, 3, 3, 3, 3, 5])
    var options = ClusterProfile.options(&random)
    if settings.clocks == .unbounded { options.readsByLease = true }
    self.options = options
    quotaBytes = random.chance(perMille: 300) ? random.between(20_000...38_000) : -1
    // A long election timeout is what a deployment with distant members has.
    let isDistant = random.chance(perMille: options.election_ms > 100 ? 500 : 100)
    latency_ns = isDistant ? random.between(Int64(options.election_ns / 16)...Int64(options.election_ns / 8)) : 0
    backlogMax = random.pick([2_000, .max, .max])
    usesAuth = random.chance(perMille: 400)
    mixesVersions = random.chance(perMille: 200)
    faults = Fault.allCases.filter { $0 == .reconfigure || random.chance(perMille: 700) }
      .flatMap { [Fault](repeating: $0, count: $0.weight) }
  }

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
