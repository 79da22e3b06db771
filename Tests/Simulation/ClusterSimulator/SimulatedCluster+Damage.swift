// Injects disk corruption, and checks that the cluster recovers from it.
//
// A disk is corrupted while its member is down, so the member's next reads see the corruption. The member must detect
// it, and the cluster must lose nothing while a quorum is intact. At most one member is corrupt at a time, and only if
// the cluster can spare it. A corrupt WAL is discarded and fetched again, or an operator replaces its member. A member
// whose database is corrupt rescues itself from a peer.
//
// Only WAL positions that a later durable group records as durable are corrupted. Beyond those positions, no reader can
// distinguish corruption from a torn write.

import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL

extension SimulatedCluster {
  func isCorruption(_ error: any Error) -> Bool {
    switch error {
    case RecoveryError.log(let inner): isCorruption(inner)
    case RecoveryError.database(let inner): isCorruption(inner)
    case RecoveryError.store(let inner): isCorruption(inner)
    // The database is older than the start of the WAL: a durable checkpoint was lost.
    case RecoveryError.logGap, RecoveryError.logLost, RecoveryError.logEndsEarly, RecoveryError.membersUnknown: true
    // The checkpoint with the member table is gone.
    case RecoveryError.bootstrapInterrupted, RecoveryError.treeLost: true
    case WALError.corrupt, WALError.missingSegment, WALError.foreignSegment, WALError.unsupportedVersion: true
    case DatabaseError.corrupt, DatabaseError.noValidMeta, DatabaseError.notADatabase: true
    case DatabaseError.unsupportedVersion, DatabaseError.pageSizeInvalid: true
    case MVCCError.corrupt, MVCCError.unknownFormat: true
    case MVCCError.storage(let inner): isCorruption(inner)
    default: false
    }
  }

  /// Whether the error results from injected corruption. If so, the member stays down until it is replaced or repaired.
  func notice(_ error: any Error, at member: SimulatedMember) -> Bool {
    guard isCorruption(error), member.isLogDamaged || member.isTreeDamaged else { return false }
    note("\(member) detected that its \(member.isLogDamaged ? "log" : "tree") is corrupt")
    faults[.damageNoticed] += 1
    // A member without a history file may not know that it has peers.
    let isLost = if case RecoveryError.treeLost = error { true } else { false }
    member.condition = member.isLogDamaged || isLost ? .withoutLog : .withoutTree
    stop(member, powerCut: false)
    return true
  }

  // MARK: Injection

  /// Whether the cluster can tolerate the member's loss: all members are up and intact, and the membership is stable.
  func canSpare(_ member: SimulatedMember) -> Bool {
    let state = invariants.membership
    guard state.voters.count >= 3, openChanges == 0,
      members.allSatisfy({ !$0.isLogDamaged && !$0.isTreeDamaged || $0.condition == .retired })
    else { return false }
    return state.everybody.map(self.member).allSatisfy { other in
      guard other.condition == .sound, let process = other.process else { return false }
      let (table, applied) = (process.status.members.table, process.tree.applied.index)
      return table.config == state && !process.hasConfigChange(after: applied) && !process.node.raft.isChangingMembers
    }
  }

  /// Restarts the member with an empty disk and its original flags. Every peer must reject it, because it has lost its
  /// votes.
  func wipeDisk(_ member: SimulatedMember) throws {
    // The first member of a grown cluster would begin another history. Only the checks of `+Disasters` allow for that.
    guard member.plan.joins || profile.initialMembers > 1 else { return }
    // Peers know the disk ID only after the member has published it.
    let others = invariants.membership.everybody.map(self.member)
    guard others.allSatisfy({ $0.process?.status.members.table[member.id]?.diskID != 0 }) else { return }
    let awaitsPeers = !member.plan.joins
    guard !awaitsPeers || !isUnknownToInitialPeers(member) else { return }
    // The core learns the member table of a snapshot only when the install has ended.
    guard others.allSatisfy({ $0.process?.runner.core.node.isInstalling != true }) else { return }
    for other in others { try guarded(other) { try checkpoint(other, $0) } }
    guard others.allSatisfy({ $0.process?.tree.applied.index == $0.promise.applied }) else { return }
    stop(member, powerCut: true)
    member.replaceDisks()
    (member.isLogDamaged, member.condition) = (true, .withoutLog)
    if awaitsPeers { member.survivors = others.filter { $0 !== member }.map(\.number) }
    faults[.wipedDisk] += 1
    try start(member)
  }

  /// Whether all peers in the member's flags were removed before they learned its disk ID, and still run. They would
  /// all accept the wiped member, so it would wait for no survivor.
  private func isUnknownToInitialPeers(_ member: SimulatedMember) -> Bool {
    members.prefix(profile.initialMembers).filter { $0 !== member }.allSatisfy {
      !invariants.membership.everybody.contains($0.id) && $0.condition != .retired && !$0.hasStoredDiskID(of: member)
    }
  }

  func damageLog(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    stop(member, powerCut: random.chance(perMille: 500))
    guard let proven = member.proven else { return }
    let segments = member.log.fileNames.compactMap { name -> (name: String, end: Int)? in
      guard name.hasSuffix(".wal"), let generation = UInt64(name.dropLast(4), radix: 16) else { return nil }
      let bytes = member.log.contents(name)?.count ?? 0
      let end = generation < proven.generation ? bytes : generation == proven.generation ? Int(proven.offset) : 0
      return end >= 512 ? (name, min(end, bytes)) : nil
    }
    guard !segments.isEmpty else { return }
    let segment = random.pick(segments)
    guard var bytes = member.log.contents(segment.name) else { return }
    member.isLogDamaged = true
    if random.chance(perMille: 400), segment.end >= 8192 {
      // A misdirected write: the intended block still holds zeros, and another block is overwritten.
      let blocks = segment.end / 4096
      let from = random.below(blocks) * 4096
      let to = random.below(blocks) * 4096
      bytes.replaceSubrange(to..<to + 4096, with: bytes[from..<from + 4096])
      bytes.replaceSubrange(from..<from + 4096, with: repeatElement(0, count: 4096))
      faults[.misdirectedLogWrite] += 1
      note("a block of \(segment.name) of \(member) went to \(to) instead of \(from)")
    } else {
      let at = random.below(segment.end / 512) * 512
      SimulatedCluster.spoil(&bytes, at, &random)
      faults[.logDamage] += 1
      note("a sector at \(at) of \(segment.name) of \(member) is corrupted")
    }
    member.log.overwrite(segment.name, bytes)
  }

  func damageTree(_ member: SimulatedMember, _ random: inout SimulatedRandom) {
    stop(member, powerCut: random.chance(perMille: 500))
    // Only part of the file is in use, so corrupt enough pages to matter.
    let used = (0..<Int(member.pages.size) / 4096).filter { page in
      member.pages.bytes(at: page * 4096, count: 4096).contains { $0 != 0 }
    }
    guard used.count >= 2 else { return }
    member.isTreeDamaged = true
    let isMisdirected = random.chance(perMille: 400)
    let count = 1 + random.below(used.count / 2)
    for _ in 0..<count {
      let page = random.pick(used)
      if isMisdirected {
        member.pages.damage(member.pages.bytes(at: random.pick(used) * 4096, count: 4096), at: page * 4096)
      } else {
        let at = page * 4096 + random.below(8) * 512
        var bytes = member.pages.bytes(at: at, count: 512)
        SimulatedCluster.spoil(&bytes, 0, &random)
        member.pages.damage(bytes, at: at)
      }
    }
    faults[isMisdirected ? .misdirectedTreeWrite : .treeDamage] += 1
    note("\(count) pages of \(member)'s tree are \(isMisdirected ? "misdirected" : "corrupted")")
  }

  /// Zeroes a sector, randomizes it, or flips one bit.
  private static func spoil(_ bytes: inout [UInt8], _ at: Int, _ random: inout SimulatedRandom) {
    switch random.below(3) {
    case 0: for i in at..<at + 512 { bytes[i] = 0 }
    case 1: for i in at..<at + 512 { bytes[i] = UInt8(truncatingIfNeeded: random.next()) }
    default: bytes[at + random.below(512)] ^= 1 << UInt8(random.below(8))
    }
  }

  // MARK: Recovery

  func noteDiscardedLog(_ member: SimulatedMember, _ recovered: Recovered) {
    guard recovered.opened.termFile.promised != nil, !member.hasDiscardedLog else { return }
    faults[.damageNoticed] += 1
    faults[.logGivenUp] += 1
    (member.proven, member.hasDiscardedLog) = (nil, true)
  }

  /// Once the member has all entries that it may have acknowledged, the cluster can tolerate more corruption.
  func noteRefetched(_ member: SimulatedMember, _ process: SimulatedProcess) {
    guard member.hasDiscardedLog, process.node.termFile.promised == nil else { return }
    note("\(member) has recovered its entries")
    (member.hasDiscardedLog, member.isLogDamaged) = (false, false)
  }

  func logOpener(_ member: SimulatedMember, _ directory: SimulatedDirectory) -> LogOpener {
    LogOpener(directory, SimulatedMember.logOptions) { [log = member.log] in log }
  }

  /// Begins a rescue, as the server does after a failed start. Returns false if the member cannot be rescued.
  func beginRescue(of member: SimulatedMember, after error: any Error, _ plan: ClusterPlan) throws -> Bool {
    guard member.isTreeDamaged, let error = error as? RecoveryError, let directory = member.directory,
      Rescue.isPossible(after: error, directory, plan, log: logOpener(member, directory))
    else { return false }
    faults[.damageNoticed] += 1
    member.loseDatabase()
    member.pages = try TreeStack.placeholder(directory.identityFile)
    return true
  }
}
