// A member: disks that outlive its processes, its clock, and the process while it runs.

import Glibc
import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL

final class SimulatedMember {
  /// A process: the server's replica, and the tree.
  final class Process {
    let replica: RaftNode
    var raft: Raft { _read { yield replica.raft } }
    var tree: TreeStack
    /// Groups of the log that were begun, and what is durable with each.
    var submissions: [(group: UInt64, state: NeedletailRaft.HardState, last: EntryID, proven: LogPosition)] = []
    /// What waits to be applied.
    var unapplied: [[Entry]] = []
    /// Raft is to go on behind a snapshot.
    var hasInstalled = false
    /// As the replica had them when they were last counted.
    var entriesRead = 0
    /// The last term that it led.
    var ledTerm: UInt64 = 0
    /// Requests whose clients wait for this process.
    var waiting: Set<UInt64> = []
    /// Commands that were given to the leader of a term, and may have to be proposed again.
    var proposed: [(term: UInt64, id: UInt64, bytes: [UInt8])] = []
    /// What they have claimed of the quota.
    private var claims: [UInt64: Int] = [:]
    /// Reads that may be answered when an index is applied.
    var confirmedReads: [(index: UInt64, id: UInt64)] = []
    /// The deadlines of leases, while it leads.
    var leases: (term: UInt64, table: LeaseTable)?
    /// What failed where it could not be thrown.
    var trouble: (any Error)?
    /// The last snapshot made for others, and when.
    var image: (snapshot: NeedletailRaft.Snapshot, at_ns: Int64)?

    init(_ replica: RaftNode, _ tree: TreeStack) {
      self.replica = replica
      self.tree = tree
    }

    func hasConfigChange(after index: UInt64) -> Bool {
      var next = max(index + 1, replica.entries.firstIndex)
      while next <= replica.entries.lastIndex {
        guard let entry = try? replica.entries.entries(next..<next + 1, encodedSizeMax: .max).first else { return true }
        if entry.isConfigChange { return true }
        next += 1
      }
      return replica.isWriting && raft.lastIndex > replica.entries.lastIndex
    }

    /// Judges a request as a server does before it goes into the log; true where it does, and has claimed what it costs.
    func admit(_ command: ClusterCommand) throws -> Bool {
      let cost = try command.cost()
      guard try tree.admit(cost) else { return false }
      claims[command.id] = cost
      return true
    }

    /// Nothing will come of it, or not soon.
    func giveUp(_ id: UInt64) {
      waiting.remove(id)
      if let claim = claims.removeValue(forKey: id) { tree.quota.release(claim) }
    }

    /// A commit had these requests in it.
    func settle(_ ids: [UInt64]) {
      tree.quota.settle(ids.reduce(0) { $0 + (claims.removeValue(forKey: $1) ?? 0) }, used: tree.bytesInUse)
    }
  }

  /// Why a member does not run.
  enum Condition {
    /// It runs, or will again.
    case sound
    /// Its log is corrupt, and an operator replaces it.
    case withoutLog
    /// Its tree is corrupt: it comes back with one of another member's.
    case withoutTree
    /// It was removed from the cluster, and is gone.
    case retired
  }

  /// What it said to be durable, and must find again after every crash.
  struct Promise {
    var term: UInt64 = 0
    var vote = Node.none
    var last = EntryID(term: 0, index: 0)
    /// A write under way may have replaced entries from here on.
    var replacedFrom = UInt64.max
    var applied: UInt64 = 0
  }

  let id: NodeID
  /// The first membership, for those who are in it.
  let founders: ConfigState?
  /// Of live data in its tree; below 0: as much as there is room for.
  let quotaBytes: Int64
  var pages = SimulatedPageStore(capacity: 4 << 20)
  var log = SimulatedLogDevice()
  var process: Process?
  /// Counts processes: what belongs to an earlier one is void.
  var life = 0
  var condition = Condition.sound
  var promise = Promise()
  /// Its disk was damaged since it last came back from that: what it can't read is no surprise.
  var isLogDamaged = false
  var isTreeDamaged = false
  /// And does not have its entries again yet.
  var hasGivenUpLog = false
  /// By its last checkpoint nobody else votes.
  private(set) var seemsAlone = false
  /// Where damage of the log is surely noticed, as of the last process.
  var proven: LogPosition?
  /// Some membership had it; it never will be in another once it is removed.
  var wasMember = false

  /// A clock of its own.
  var tick_ns: Int64 = 10_000_000
  var disk_ns: ClosedRange<Int64> = 100_000...1_000_000
  /// Stopped until then, as by a debugger or a swapping host; nil while it runs.
  var pausedUntil_ns: Int64?
  var missedTicks = 0
  var missedMessages: [Message] = []
  /// Writes that completed while it was stopped.
  var missedCompletions = 0
  /// The next write to the log is the last before the lights go out.
  var losesPowerInWrite = false

  /// `founders`: the first membership, where it is in that.
  init(_ id: NodeID, founders: ConfigState?, quotaBytes: Int64) {
    self.id = id
    self.quotaBytes = quotaBytes
    self.founders = founders
    wasMember = founders != nil
  }

  /// It runs and is not stopped.
  var isAwake: Bool { process != nil && pausedUntil_ns == nil }

  private static var logOptions: WALOptions {
    var options = WALOptions()
    options.segmentSize = 64 << 10
    options.groupSize = 16 << 10
    options.background = false
    options.storeID = StoreID(high: 1, low: 2)
    return options
  }

  var opener: LogOpener { LogOpener(directory: "simulated", options: SimulatedMember.logOptions) { [log] in log } }

  /// Starts a process from what the disks hold, and compares that with what it promised. Gives what it has applied meanwhile, as
  /// a server does before it serves anybody.
  func start(_ options: RaftOptions) throws -> [TreeStack.Run] {
    let tree = try TreeStack(pages, founders: founders, quotaBytes: quotaBytes)
    seemsAlone = tree.members.isAlone(id)
    do {
      var replayed: [TreeStack.Run] = []
      // Writes that are under way at once complete one by one, in any order.
      var random = SimulatedRandom(tree.applied.index)
      log.isEager = { false }
      log.chooseCompletion = { random.below($0) }
      let beginning = LogOpener.Tree(applied: tree.applied, logBegin: tree.table.logBegin, catchUp: 20)
      var trouble: (any Error)?
      let opened = try opener.open(beginning) {
        tree.members.isAlone(id)
      } take: { proposal in
        defer { free(proposal) }
        let entry = Entry(term: proposal.pointee.term, index: proposal.pointee.index, bytes: proposal.bytes)
        do { if trouble == nil { replayed.append(try tree.apply([entry])) } } catch { trouble = error }
      }
      if let trouble { throw trouble }
      opened.entries.members = tree.members
      try check(opened, tree)
      process = Process(try RaftNode(options, opened), tree)
      return replayed
    } catch {
      tree.close()
      throw error
    }
  }

  private func check(_ opened: LogOpener.Opened, _ tree: TreeStack) throws(Violation) {
    // With its newest meta page gone, a tree may go back to the checkpoint before, if the log still has what follows.
    guard tree.applied.index >= promise.applied || isTreeDamaged else {
      throw Violation("\(id) lost its checkpoint at \(promise.applied), and has one at \(tree.applied.index)")
    }
    let state = opened.entries.hardState
    guard state.term > promise.term || (state.term == promise.term && (state.vote == promise.vote || promise.vote == 0))
    else {
      throw Violation("\(id) persisted term \(promise.term) and vote \(promise.vote), and has \(state)")
    }
    let last = promise.last
    if let promised = opened.termFile.promised {
      guard EntryID(promised) < last, last.index < promise.replacedFrom, opened.entries.last < last else { return }
      throw Violation("\(id) had \(last), but discarded its log as if it ended at \(promised)")
    }
    guard last.index >= opened.entries.firstIndex, last.index < promise.replacedFrom else { return }
    // Another's tree has something of a later term before it: then it was never committed, and another entry takes its place.
    guard tree.applied.term <= last.term else { return }
    guard let term = try? opened.entries.term(at: last.index), term == last.term else {
      let entries = opened.entries
      throw Violation(
        "\(id) lost entry \(last.index) of term \(last.term), which was durable: the log ends at \(opened.report.last), and "
          + "entries \(entries.firstIndex) to \(entries.lastIndex) were kept after \(tree.applied)")
    }
  }

  /// The oldest group that was begun is durable now: what it has may be told to others.
  func promiseDurable(_ process: Process) throws {
    guard let first = process.submissions.first else { return }
    process.submissions.removeFirst()
    let log = process.replica.log
    while log.durable.group < first.group, log.groupsInFlight > 0 { try log.reap(wait: true) }
    promise.term = first.state.term
    promise.vote = first.state.vote
    promise.last = first.last
    promise.replacedFrom = .max
    promise.applied = process.tree.checkpointed.index
    proven = first.proven
  }

  /// The process is gone; with a power cut, so is what the disks had not made durable.
  func stop(powerCut: Bool, _ random: inout SimulatedRandom) {
    life += 1
    pausedUntil_ns = nil
    missedTicks = 0
    missedMessages = []
    missedCompletions = 0
    losesPowerInWrite = false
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
    if let process { promise.applied = max(promise.applied, process.tree.checkpointed.index) }
    process?.tree.close()
    process = nil
  }
}
