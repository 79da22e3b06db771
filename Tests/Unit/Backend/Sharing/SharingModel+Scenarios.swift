// Small scenarios, each for one part of the protocol. The first checkpoint holds pages 0 and 1, so without another
// checkpoint the third commit is the first that can reuse a page.

extension SharingModel.Scenario {
  private typealias Plan = SharingModel.ReaderPlan
  private static let commit = SharingModel.Job.commit(tree: 0)

  static let all = [
    commits, checkpoints, twoReaders, deadReader, successor, restart, sharedPage, twoRestarts, killedSweep, turns,
    threeTurns, returningWriter,
  ]

  static let commits = Self(
    name: "commits", lives: [[commit, commit, commit, commit]], readers: [Plan(slots: [0, 1])],
    reaches: [.retry, .cachedDescriptor, .secondSlot, .reuse, .heldForReader])

  static let checkpoints = Self(
    name: "checkpoints", lives: [[commit, .checkpoint, .commit(tree: 1), commit, .checkpoint, commit]],
    readers: [Plan(slots: [0, 0])], reaches: [.retry, .reuse, .heldForReader])

  static let twoReaders = Self(
    name: "two readers", lives: [[commit, .checkpoint, commit]],
    readers: [Plan(hasClaimed: true), Plan(block: 1, hasClaimed: true)],
    reaches: [.retry, .twoPins, .reuse, .heldForReader])

  static let deadReader = Self(
    name: "dead reader", lives: [[commit, commit, .sweep, commit]], readers: [Plan(slots: [0, 1], mayBeKilled: true)],
    reaches: [.heldForReader, .sweptPin, .freedBySweep, .reuse])

  static let successor = Self(
    name: "successor in a dead reader's block", lives: [[commit, .sweep, commit, commit]],
    readers: [Plan(mayBeKilled: true), Plan(mayBeKilled: true)],
    reaches: [.sweptPin, .inheritedPin, .retry, .reuse, .heldForReader])

  static let restart = Self(
    name: "restart", lives: [[commit, .checkpoint, commit], [commit, commit]], readers: [Plan()],
    reaches: [.retry, .restartUnderPin, .reuse, .heldForReader])

  /// The new writer frees a page that the checkpoint shares with an uncheckpointed snapshot of the old one.
  static let sharedPage = Self(
    name: "checkpoint after a restart", lives: [[commit, commit], [.commit(tree: 1), .checkpoint, commit]],
    readers: [Plan(slots: [0, 0], hasClaimed: true)], reaches: [.retry, .restartUnderPin, .reuse, .heldForReader])

  static let twoRestarts = Self(
    name: "two restarts", lives: [[commit], [commit], [commit]], readers: [Plan()],
    reaches: [.retry, .restartUnderPin, .twoRestartsUnderPin, .reuse, .heldForReader])

  static let killedSweep = Self(
    name: "writer killed in a sweep", lives: [[commit, .sweep], [.sweep, commit]],
    readers: [Plan(mayBeKilled: true), Plan()],
    reaches: [.sweptPin, .freedBySweep, .inheritedPin, .restartUnderPin, .reuse])

  static let turns = Self(
    name: "turns", lives: [[commit, commit, .checkpoint, .handOver], [commit]], readers: [Plan(hasClaimed: true)],
    reaches: [.adoptedHeldPage, .adoptedFreePageUnderPin, .restartUnderPin, .reuse])

  static let threeTurns = Self(
    name: "three turns", lives: [[commit, .checkpoint, .handOver], [commit, .checkpoint, .handOver], [commit]],
    readers: [Plan(hasClaimed: true)], reaches: [.adoptedHeldPage, .restartUnderPin, .reuse])

  static let returningWriter = Self(
    name: "a writer's second turn",
    lives: [[commit, .checkpoint, .handOver], [.commit(tree: 1), .checkpoint], [commit]],
    readers: [Plan(hasClaimed: true)], reaches: [.resume, .adoptedHeldPage, .restartUnderPin, .reuse],
    firstWriterReturns: true)
}
