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
    /// It is running, or will restart.
    case sound
    /// Its WAL is lost, and an operator replaces the member.
    case withoutLog
    /// Its database is corrupt, and the operator removes the file before the next start.
    case withoutTree
    /// It was removed from the cluster and shut down.
    case retired
  }

  let number: Int
  /// 0 while it is a spare.
  private(set) var id = Node.none
  /// The flags of its first start.
  private(set) var plan = ClusterPlan()
  /// The options with which a test's script starts it.
  var scriptedOptions: ConsensusOptions?
  /// Nil before its first start.
  var directory: SimulatedDirectory?
  var pages = SimulatedPageStore(capacity: 4 << 20)
  var log = SimulatedLogDevice()
  var clock: SimulatedClock
  var process: SimulatedProcess?
  /// The incarnation number. Events of an earlier incarnation are ignored.
  var life = 0
  var condition = Condition.spare
  var promise = Promise()
  /// It has served under the auth state of this entry, or was added to the cluster by it.
  var enforcedIndex: UInt64 = 0
  /// Whether it has served each kind of request since the faults ended.
  var hasServed = (write: false, read: false)

  /// Corruption was injected and is not repaired yet, so read errors are expected.
  var isLogDamaged = false
  var isTreeDamaged = false
  /// It has discarded its WAL, and has not fetched the entries again yet.
  var hasDiscardedLog = false
  /// The WAL position before which corruption is certain to be detected, as of the last process.
  var proven: LogPosition?
  /// Nil until the operator begins, and for a spare.
  var lineage: Lineage?
  var lineageSince_ns: Int64 = 0
  /// Its next successful start has --force-new-cluster.
  var isForced = false
  /// Whether the operator has wiped its directory, and whether a member of its former cluster has reached it since.
  var (isWiped, wasContacted) = (false, false)
  /// The numbers of the machines that know its former disk. Empty unless H5 applies to it.
  var survivors: [Int] = []
  var disk_ns: ClosedRange<Int64> = 100_000...1_000_000
  /// No WAL write completes before then.
  var diskStalledUntil_ns: Int64 = 0
  /// The virtual time until which a leader waits for this member's read lease, at the least.
  var awaitedUntil_ns: Int64 = 0
  var missingLeaseMessages: [String] = []

  init(_ number: Int) {
    self.number = number
    // The clocks of different machines have unrelated origins.
    clock = SimulatedClock(start_ns: UInt64(number) * 1_000_000_000_000)
    (plan.name, plan.peerURLs, plan.clientURLs) = (description, [url], ["http://m\(number):2379"])
  }

  var description: String { "m\(number)" }
  var url: String { "http://m\(number):2380" }
  /// It runs and is not paused.
  var isAwake: Bool { process != nil && process?.pausedUntil_ns == nil }

  func found(with all: [SimulatedMember], token: String = ClusterPlan().token) {
    (plan.token, plan.joins) = (token, false)
    plan.initialMembers = all.map { ClusterPlan.InitialMember(name: $0.description, peerURLs: [$0.url]) }
    (id, condition) = (plan.identity.memberID, .sound)
  }

  func join(as id: NodeID, _ all: [SimulatedMember]) {
    found(with: all)
    (self.id, plan.joins) = (id, true)
  }

  /// Whether the other member's disk ID is on this member's disk.
  func hasStoredDiskID(of other: SimulatedMember) -> Bool {
    directory?.history?.members.contains { $0.member.id == other.id && $0.diskID != 0 } == true
  }

  func loseDatabase() { (pages, promise.applied, isTreeDamaged) = (SimulatedPageStore(capacity: 4 << 20), 0, true) }

  /// The operator has requested its removal during a rescue.
  var isGivenUp = false

  func replaceDisks() {
    (pages, log, directory, promise) = (SimulatedPageStore(capacity: 4 << 20), SimulatedLogDevice(), nil, Promise())
    (isLogDamaged, isTreeDamaged, hasDiscardedLog, proven) = (false, false, false, nil)
    (isForced, isWiped, wasContacted, isGivenUp) = (false, false, false, false)
    survivors = []
  }

  static var logOptions: WALOptions {
    var options = WALOptions()
    options.segmentSize = 64 << 10
    options.groupSize = 16 << 10
    options.background = false
    return options
  }

  /// Ends the process. A power cut may also lose any data that is not durable.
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
  private(set) var history: HistoryRecord?

  init(_ identity: StoreIdentity, _ random: inout SimulatedRandom) {
    identityFile = IdentityFile(identity, logID: StoreID(high: random.next(), low: 1), diskID: random.next() | 1)
  }

  func store(origin: UInt64) { self.origin = origin }

  func store(history: HistoryRecord) { self.history = history }

  func markRestored() { identityFile.parts = .tree }

  func markComplete() { identityFile.parts = .all }
}
