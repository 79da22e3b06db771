// A machine: disks that outlive its processes, its clock, its flags, and the process while it runs.

import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL

final class SimulatedMember: CustomStringConvertible {
  enum Condition {
    /// The cluster has not added it yet.
    case spare
    /// It runs, or will again.
    case sound
    /// Its log is gone, and an operator replaces it.
    case withoutLog
    /// Its tree is corrupt: it comes back with another member's.
    case withoutTree
    /// It was removed from the cluster, and is gone.
    case retired
  }

  let number: Int
  /// 0 while it is a spare.
  private(set) var id = Node.none
  /// The flags of its first start.
  private(set) var plan = ClusterPlan()
  /// Nil before its first start.
  var directory: SimulatedDirectory?
  var pages = SimulatedPageStore(capacity: 4 << 20)
  var log = SimulatedLogDevice()
  var clock: SimulatedClock
  var process: SimulatedProcess?
  /// Counts processes: what belongs to an earlier one is void.
  var life = 0
  var condition = Condition.spare
  var promise = Promise()
  /// It has served under the auth state of this entry, or was added to the cluster by it.
  var enforcedIndex: UInt64 = 0
  /// Since the faults have ended.
  var hasServed = (write: false, read: false)

  /// Its disk was damaged since it last came back from that: what it can't read is no surprise.
  var isLogDamaged = false
  var isTreeDamaged = false
  /// And does not have its entries again yet.
  var hasGivenUpLog = false
  /// Where damage of the log is surely noticed, as of the last process.
  var proven: LogPosition?
  var disk_ns: ClosedRange<Int64> = 100_000...1_000_000

  init(_ number: Int) {
    self.number = number
    // Clocks of different machines have nothing in common but their pace.
    clock = SimulatedClock(start_ns: UInt64(number) * 1_000_000_000_000)
    (plan.name, plan.peerURLs, plan.clientURLs) = (description, [url], ["http://m\(number):2379"])
  }

  var description: String { "m\(number)" }
  var url: String { "http://m\(number):2380" }
  /// It runs and is not paused.
  var isAwake: Bool { process != nil && process?.pausedUntil_ns == nil }

  func found(with all: [SimulatedMember]) {
    plan.founders = all.map { ClusterPlan.Founder(name: $0.description, peerURLs: [$0.url]) }
    (id, condition) = (plan.identity.memberID, .sound)
  }

  func join(as id: NodeID, _ all: [SimulatedMember]) {
    found(with: all)
    (self.id, plan.joins) = (id, true)
  }

  static var logOptions: WALOptions {
    var options = WALOptions()
    options.segmentSize = 64 << 10
    options.groupSize = 16 << 10
    options.background = false
    return options
  }

  /// The process is gone; with a power cut, so is what the disks had not made durable.
  func stop(powerCut: Bool, _ random: inout SimulatedRandom) {
    life += 1
    if powerCut {
      let survival = random.pick(Array(SimulatedPageStore.Survival.allCases))
      pages = pages.powerCut(survival, using: &random)
      var choices = random.fork()
      let keeps = choices.below(1001)
      let room = log.capacity
      log = log.crashImage { _ in choices.chance(perMille: keeps) }
      log.capacity = room
    } else {
      pages = pages.processCrash()
      log.killProcess()
    }
    process.take()?.close()
  }
}

/// The small files of a data directory. Each is replaced atomically, so each change is durable at once.
final class SimulatedDirectory: MemberDirectory {
  let (path, databasePath, logPath) = ("simulated", "simulated", "simulated")
  private(set) var identityFile: IdentityFile
  private(set) var origin: UInt64?

  init(_ identity: StoreIdentity, _ random: inout SimulatedRandom) {
    identityFile = IdentityFile(identity, logID: StoreID(high: random.next(), low: 1), diskID: random.next() | 1)
  }

  func store(origin: UInt64) { self.origin = origin }

  func markComplete() { identityFile.parts = .all }
}

/// No clock is faster than virtual time, so a lease that expires early by virtual time has expired early.
struct SimulatedClock {
  private var start_ns: UInt64
  private var since_ns: Int64 = 0
  private(set) var ratePerMille: Int64 = 1000

  init(start_ns: UInt64) { self.start_ns = start_ns }

  func read(at now_ns: Int64) -> UInt64 { start_ns + UInt64((now_ns - since_ns) * ratePerMille / 1000) }

  /// The virtual time until it shows `local_ns`.
  func wait_ns(for local_ns: UInt64, at now_ns: Int64) -> Int64 {
    let left = Int64(clamping: local_ns - min(local_ns, read(at: now_ns)))
    return left == 0 ? 0 : min(left, 3_600_000_000_000) * 1000 / ratePerMille + 2
  }

  mutating func setRate(perMille: Int64, at now_ns: Int64) {
    (start_ns, since_ns, ratePerMille) = (read(at: now_ns), now_ns, perMille)
  }
}
