// Counts the faults and notable events of a run, so that a run that exercised nothing does not pass unnoticed.

package struct FaultCounts: Sendable, Equatable {
  package enum Kind: Int, CaseIterable, Sendable {
    case powerCut, kill, crashBetweenEffects, gracefulStop, restart, interruptedBootstrap
    case partition, lopsidedPartition, clog, loss, dialFailure, bandwidthLimit, latency, heal, pause, skew
    case slowDisk, logError, shortLogWrite, fullLogDisk, treeError, fullTreeDisk, tornTail, overlappingWrite
    case logDamage, misdirectedLogWrite, treeDamage, misdirectedTreeWrite, wipedDisk, damageNoticed, logGivenUp
    case treeReplaced, memberReplaced, snapshotInstalled, installCut, entryFromDisk
    case transfer, voterAdded, learnerAdded, promotion, removal, leaderRemoval, lastPeerRemoval, stranded
    case wipedFirstMember, wipedQuorum, lostDatabase, forcedCluster, restoredCluster, superseded, outvoted
    case leasedRead, grantedRead, learnerRead, expiredGrant, directRead, expiredRead, leaseExpiry, lateRenewal,
      authChange, watchEvents, watchProgress,
      watchNotification,
      watchCompacted,
      quotaReached, quotaPassed
    case aimedFault, isolation, freeze, suspension, diskStall, leaseReplaced, leaseCheckpoint, checkpointUndone
    case lockWon, lockCancelled, lockCleanup, appliedInline
    case slew, suspendedLeader, suspendedPromiser, suspendedHolder

    package var name: String {
      switch self {
      case .powerCut: "power cuts"
      case .kill: "kills"
      case .restart: "restarts"
      case .partition: "partitions"
      case .lopsidedPartition: "asymmetric partitions"
      case .clog: "clogged links"
      case .loss: "messages lost"
      case .pause: "pauses"
      case .skew: "clocks skewed"
      case .slowDisk: "slow disks"
      case .logError: "log errors"
      case .shortLogWrite: "short log writes"
      case .fullLogDisk: "full log disks"
      case .treeError: "tree errors"
      case .fullTreeDisk: "full tree disks"
      case .tornTail: "torn log tails"
      case .logDamage: "corrupt log sectors"
      case .misdirectedLogWrite: "misdirected log writes"
      case .treeDamage: "corrupt tree sectors"
      case .misdirectedTreeWrite: "misdirected tree writes"
      case .damageNoticed: "corruptions detected"
      case .treeReplaced: "trees replaced"
      case .memberReplaced: "members replaced after log loss"
      case .transfer: "leadership transfers"
      case .installCut: "power cuts during snapshot installs"
      case .logGivenUp: "logs discarded"
      case .entryFromDisk: "entries read from disk for followers"
      case .snapshotInstalled: "snapshots installed"
      case .voterAdded: "voters added"
      case .learnerAdded: "learners added"
      case .promotion: "learners promoted"
      case .removal: "members removed"
      case .leaderRemoval: "leaders removed"
      case .leasedRead: "reads under a lease"
      case .grantedRead: "of them at followers and learners"
      case .learnerRead: "linearizable reads at learners"
      case .expiredGrant: "read leases that a write has outwaited"
      case .directRead: "indexes for direct reads"
      case .leaseExpiry: "leases expired"
      case .watchEvents: "watch responses with events"
      case .watchProgress: "watch progress responses"
      case .watchNotification: "periodic watch progress notifications"
      case .watchCompacted: "watchers behind a compaction"
      case .overlappingWrite: "overlapping writes"
      case .quotaReached: "quotas reached"
      case .quotaPassed: "alarms after applied writes"
      case .appliedInline: "commits on the consensus thread"
      case .heal: "healings"
      case .crashBetweenEffects: "crashes between effects"
      case .gracefulStop: "graceful stops"
      case .interruptedBootstrap: "interrupted bootstraps"
      case .dialFailure: "one-way dial failures"
      case .bandwidthLimit: "bandwidth limits"
      case .latency: "runs with lasting latency"
      case .wipedDisk: "wiped disks"
      case .lastPeerRemoval: "leaders of two removed"
      case .stranded: "runs that need --force-new-cluster"
      case .wipedFirstMember: "first members wiped"
      case .wipedQuorum: "quorums wiped"
      case .lostDatabase: "databases removed"
      case .forcedCluster: "clusters forced"
      case .restoredCluster: "clusters restored"
      case .superseded: "single members stopped for good"
      case .outvoted: "members outvoted"
      case .expiredRead: "waiting requests expired"
      case .lateRenewal: "last-moment renewals"
      case .authChange: "auth changes"
      case .aimedFault: "faults at a change of state"
      case .isolation: "members cut off"
      case .freeze: "frozen machines"
      case .diskStall: "stalled disks"
      case .suspension: "suspended machines"
      case .slew: "clocks slewed"
      case .suspendedLeader: "leaders suspended during their read lease"
      case .suspendedPromiser: "members suspended during their promise"
      case .suspendedHolder: "holders suspended during their read lease"
      case .leaseReplaced: "leases replaced"
      case .leaseCheckpoint: "lease checkpoints"
      case .checkpointUndone: "lease checkpoints undone"
      case .lockWon: "locks and elections won"
      case .lockCancelled: "calls for locks and elections cancelled"
      case .lockCleanup: "keys of cancelled calls deleted"
      }
    }
  }

  private var counts = [Int](repeating: 0, count: Kind.allCases.count)

  package init() {}

  package subscript(kind: Kind) -> Int {
    get { counts[kind.rawValue] }
    set { counts[kind.rawValue] = newValue }
  }

  package mutating func add(_ other: FaultCounts) {
    for kind in Kind.allCases { self[kind] += other[kind] }
  }

  /// The kinds that never occurred. One is excluded, because it is an outcome and not a goal.
  package var missing: [Kind] { Kind.allCases.filter { self[$0] == 0 && $0 != .stranded } }

  package var summary: String {
    Kind.allCases.map { "\(self[$0]) \($0.name)" }.joined(separator: ", ")
  }
}
