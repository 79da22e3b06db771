// The parameters that a seed selects before a run: the cluster's size, its options, and the mix of faults and
// requests.
import NeedletailMember
import NeedletailSimulator

struct ClusterProfile {
  let initialMembers: Int
  let options: ConsensusOptions
  /// Each process draws its own heartbeat interval, election timeout and `--read-leases`, and the rate of its clock.
  let variesFlags: Bool
  /// Promises outlast the election timeout, so that only they protect a read lease.
  let electsEarly: Bool
  /// The largest quota of any member. Negative for none.
  let quotaBytes: Int64
  /// One-way latency. A round trip takes up to a quarter of the election timeout.
  let latency_ns: Int64
  /// A Raft message is dropped if this many bytes are queued on its connection.
  let backlogMax: Int
  let usesAuth: Bool
  /// Whether the run ends with `SimulatedCluster+Disasters.swift`. Never with a quota, which could reject that phase's
  /// writes.
  let hasDisasters: Bool
  /// Each kind is listed as often as its weight says. See `draw`.
  let faults: [Fault]
  let moments: [Aim.Moment]
  let requests: [RequestKind]
  /// The time between two faults.
  let faultInterval_ns: ClosedRange<Int64>
  /// The share of faults that wait for a change of state, and the share of the others that hit the leader.
  let aimedPerMille: Int
  let leaderPerMille: Int
  /// Clients use the lease IDs from 1 to this, so that a new lease often has the ID of an old one.
  let leaseIDs: Int64
  /// The number of clients of the Lock and Election services.
  let contenders: Int

  init(_ random: inout SimulatedRandom, _ settings: ClusterSettings) {
    initialMembers = settings.clocks == .unbounded ? 3 : random.pick([1, 2, 3, 3, 3, 3, 4, 5, 5, 5])
    var options = ClusterProfile.options(&random)
    if settings.clocks == .unbounded { options.readLeases = .leader }
    self.options = options
    quotaBytes = random.chance(perMille: 300) ? random.between(20_000...38_000) : -1
    // Deployments with distant members use a long election timeout.
    let isDistant = random.chance(perMille: options.election_ms > 100 ? 500 : 100)
    latency_ns = isDistant ? random.between(Int64(options.election_ns / 16)...Int64(options.election_ns / 8)) : 0
    backlogMax = random.pick([2_000, .max, .max])
    usesAuth = random.chance(perMille: 400)
    hasDisasters = random.chance(perMille: 600) && quotaBytes < 0 && settings.clocks == .bounded
    faults = Self.draw(weight: \Fault.weight, &random) + repeatElement(.reconfigure, count: 10)
    moments = Self.draw(weight: { $0 == Aim.Moment.confirmedReads ? 2 : 1 }, &random) + [.confirmedReads]
    requests = Self.draw(weight: \RequestKind.weight, &random) + [.put, .get]
    let interval_ms: Int64 = random.pick([10, 20, 20, 30, 50, 100])
    faultInterval_ns = interval_ms * 1_000_000...interval_ms * 10_000_000
    (aimedPerMille, leaderPerMille) = (random.pick([0, 200, 400, 700]), random.pick([0, 300, 700]))
    leaseIDs = random.between(1...5)
    contenders = random.pick([0, 0, 0, 2, 3])
    (variesFlags, electsEarly) = (random.chance(perMille: 400), random.chance(perMille: 400))
  }

  /// The options of one process.
  func processOptions(_ random: inout SimulatedRandom) -> ConsensusOptions {
    var own = options
    if variesFlags {
      own.heartbeat_ms = options.heartbeat_ms * random.pick([3, 5, 10, 10]) / 10
      own.election_ms = options.election_ms * random.pick([7, 10, 10, 15]) / 10
      if own.readLeases != .none, random.chance(perMille: 400) {
        own.readLeases = random.pick([.none, .none, .leader, .all])
      }
    }
    if electsEarly { own.promiseOverride_ns = own.election_ns * (variesFlags ? random.pick([1, 2, 3]) : 2) }
    return own
  }

  /// Omits some kinds and makes others dominate. With the same mix in every run, the faults would mask each other, and
  /// sequences of rare ones would never occur.
  private static func draw<Kind: CaseIterable>(weight: (Kind) -> Int, _ random: inout SimulatedRandom) -> [Kind] {
    Kind.allCases.flatMap { [Kind](repeating: $0, count: weight($0) * random.pick([0, 0, 0, 1, 1, 1, 1, 2, 4, 8])) }
  }

  /// Whether lease checkpoints occur within a run.
  var hasCheckpoints: Bool { options.leases.checkpoint_ms < 10_000 }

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
    options.readLeases = random.pick([.none, .none, .none, .leader, .all, .all])
    options.wideRoundInterval_ns = random.pick([500_000, 5_000_000])
    options.checksReconfiguration = random.chance(perMille: 500)
    (options.catchUpEntries, options.catchUpBytes) = (20, random.pick([4_000, 1 << 20]))
    options.retainedBytes = random.pick([0, 0, 128 << 10, 1 << 30])
    options.snapshotChunkBytes = random.pick([512, 4_096])
    if random.chance(perMille: 500) { (options.messageBytesMax, options.messagesInFlightMax) = (256, 4) }
    if random.chance(perMille: 300) { options.uncommittedBytesMax = 3_000 }
    (options.leases.grace_ms, options.leases.tick_ms) = (options.election_ms, 50)
    options.leases.revocationsPerTick = random.pick([1, 500])
    options.leases.checkpoint_ms = random.pick([150, 600, 300_000])
    return options
  }
}
