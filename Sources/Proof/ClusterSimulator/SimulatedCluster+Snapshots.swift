// Copies of trees, for members that are too far behind for the log.

import NeedletailMember
import NeedletailRaft
import NeedletailSimulator

extension SimulatedCluster {
  /// A copy of a member's tree for a follower, made when it is asked for. What can't be thrown from here ends the process
  /// a little later.
  func snapshot(of member: SimulatedMember) throws(StorageError) -> NeedletailRaft.Snapshot {
    guard let process = member.process, process.trouble == nil else { throw .snapshotTemporarilyUnavailable }
    let tree = process.tree
    if let last = process.image, now_ns - last.at_ns < 50_000_000, last.snapshot.members == tree.members,
      last.snapshot.index + 1 >= process.replica.entries.firstIndex
    {
      return last.snapshot
    }
    do {
      // Whoever sends pages looks at them first.
      try tree.verify()
      try tree.checkpoint()
    } catch {
      process.trouble = error
      throw .snapshotTemporarilyUnavailable
    }
    for (number, image) in images where now_ns - image.at_ns > 5_000_000_000 { images[number] = nil }
    imagesMade += 1
    images[imagesMade] = (member.pages.processCrash(), now_ns)
    let snapshot = NeedletailRaft.Snapshot(
      index: tree.applied.index, term: tree.applied.term, members: tree.members, data: [UInt8](number: imagesMade))
    process.image = (snapshot, now_ns)
    return snapshot
  }

  /// As a server does, the member fetches what it is offered.
  func offer(_ message: Message, to member: SimulatedMember) {
    guard member.process != nil, let snapshot = message.snapshot else { return }
    queue.add(.fetched(member.id, life: member.life, snapshot), after: random.between(1_000_000...50_000_000))
  }

  func fetched(_ snapshot: NeedletailRaft.Snapshot, _ member: SimulatedMember, _ life: Int) {
    guard member.life == life, member.isAwake, member.process?.replica.beginInstall(of: snapshot.index) == true else {
      return
    }
    queue.add(.install(member.id, life: life, snapshot), after: random.between(1_000_000...30_000_000))
  }

  /// When all that was handed out before is applied. Some snapshots turn out to be damaged, and the lights may go out at each step.
  func install(_ snapshot: NeedletailRaft.Snapshot, _ member: SimulatedMember, _ life: Int) throws {
    guard member.life == life else { return }
    guard member.isAwake, member.process?.unapplied.isEmpty == true else {
      return queue.add(.install(member.id, life: life, snapshot), after: 5_000_000)
    }
    try guarded(member) { process in
      if let image = images[snapshot.data.number], !isHostile || !random.chance(perMille: 100) {
        note("\(member.id) installs a snapshot at \(snapshot.index)")
        faults[.snapshotInstalled] += 1
        try process.tree.install(image.pages)
        try give(nil, of: member)
        if cutsInstall(member) { return }
        try process.tree.checkpoint()
        if cutsInstall(member) { return }
      }
      process.hasInstalled = true
      try work(member, process)
    }
  }

  private func cutsInstall(_ member: SimulatedMember) -> Bool {
    guard isHostile, random.chance(perMille: 100) else { return false }
    faults[.installCut] += 1
    stop(member, powerCut: true, restarts: true)
    return true
  }

  func endInstall(_ process: SimulatedMember.Process) throws {
    let applied = EntryID(process.tree.applied)
    guard process.hasInstalled, try process.replica.endInstall(applied: applied, members: process.tree.members) else {
      return
    }
    process.hasInstalled = false
    process.proposed = []
  }

  /// A copy of another member's tree, on disk, behind which a log of its own begins.
  func taken(_ image: SimulatedPageStore) throws -> SimulatedPageStore {
    let pages = image.processCrash()
    let tree = try TreeStack(pages, founders: nil, quotaBytes: -1)
    defer { tree.close() }
    try MemberTable.rewrite(tree.database) { $0.logBegin = tree.applied.index }
    return pages
  }
}
