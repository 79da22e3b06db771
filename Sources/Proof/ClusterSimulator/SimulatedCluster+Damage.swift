// Disks that hold other bytes than were written: what is done to them, and how a cluster lives on.
//
// Disks are damaged while their member is down, so that what it reads next is what lies there. It must notice, and the
// cluster must lose nothing as long as a quorum is sound: at most one member is damaged at a time, in a cluster that can
// spare it. A log that is corrupt is given up and fetched again, or an operator removes its member and adds another.
// A tree that is corrupt is replaced with one of another member's.
//
// Only places of the log are damaged that a later, durable group knows to be durable. Behind that, damage and a torn write
// look the same, to any reader.

import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL

extension SimulatedCluster {
  func isDamage(_ error: any Error) -> Bool {
    switch error {
    case RecoveryError.log(let inner): isDamage(inner)
    case RecoveryError.database(let inner): isDamage(inner)
    case RecoveryError.store(let inner): isDamage(inner)
    // The tree is older than what the log begins with: a checkpoint that was durable is gone.
    case RecoveryError.logGap, RecoveryError.logLost, RecoveryError.logEndsEarly, RecoveryError.membersUnknown: true
    // The checkpoint with the member table is gone.
    case RecoveryError.bootstrapInterrupted: true
    case WALError.corrupt, WALError.missingSegment, WALError.foreignSegment, WALError.unsupportedVersion: true
    case DatabaseError.corrupt, DatabaseError.noValidMeta, DatabaseError.notADatabase: true
    case DatabaseError.unsupportedVersion, DatabaseError.pageSizeInvalid: true
    case MVCCError.corrupt, MVCCError.unknownFormat: true
    case MVCCError.storage(let inner): isDamage(inner)
    default: false
    }
  }

  /// Whether the error is damage that was done here; then the member stays down until it is replaced or mended.
  func notice(_ error: any Error, at member: SimulatedMember) -> Bool {
    guard isDamage(error), member.isLogDamaged || member.isTreeDamaged else { return false }
    note("\(member) detected that its \(member.isLogDamaged ? "log" : "tree") is corrupt")
    faults[.damageNoticed] += 1
    member.condition = member.isLogDamaged ? .withoutLog : .withoutTree
    stop(member, powerCut: false)
    return true
  }

  // MARK: Doing it

  /// Whether the cluster can bear the member's loss: all others are up and sound, and the membership stays what it is.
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

  /// The member starts with an empty disk and its first flags. Every peer must reject it, for it has forgotten its votes.
  func wipeDisk(_ member: SimulatedMember) throws {
    // A peer knows the disk once the member has published it.
    let others = invariants.membership.everybody.map(self.member)
    guard others.allSatisfy({ $0.process?.status.members.table[member.id]?.diskID != 0 }) else { return }
    for other in others { try guarded(other) { try checkpoint(other, $0) } }
    guard others.allSatisfy({ $0.process?.tree.applied.index == $0.promise.applied }) else { return }
    stop(member, powerCut: true)
    (member.pages, member.log, member.directory) = (SimulatedPageStore(capacity: 4 << 20), SimulatedLogDevice(), nil)
    (member.promise, member.isLogDamaged, member.condition) = (Promise(), true, .withoutLog)
    faults[.wipedDisk] += 1
    try start(member)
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
      // A write went elsewhere: what it should have replaced is zeros still, and what it hit is gone.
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
    // Only some of the file is in use: enough of it is hit to matter.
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

  /// A sector is zeros, noise, or has one wrong bit.
  private static func spoil(_ bytes: inout [UInt8], _ at: Int, _ random: inout SimulatedRandom) {
    switch random.below(3) {
    case 0: for i in at..<at + 512 { bytes[i] = 0 }
    case 1: for i in at..<at + 512 { bytes[i] = UInt8(truncatingIfNeeded: random.next()) }
    default: bytes[at + random.below(512)] ^= 1 << UInt8(random.below(8))
    }
  }

  // MARK: Living on

  func noteDiscardedLog(_ member: SimulatedMember, _ recovered: Recovered) {
    guard recovered.opened.termFile.promised != nil, !member.hasGivenUpLog else { return }
    faults[.damageNoticed] += 1
    faults[.logGivenUp] += 1
    (member.proven, member.hasGivenUpLog) = (nil, true)
  }

  /// Once it has again all that it may have promised, the cluster can bear the next damage.
  func noteRefetched(_ member: SimulatedMember, _ process: SimulatedProcess) {
    guard member.hasGivenUpLog, process.node.termFile.promised == nil else { return }
    note("\(member) has recovered its entries")
    (member.hasGivenUpLog, member.isLogDamaged) = (false, false)
  }

  /// The member begins again with the tree of another that is far enough for its log.
  func replaceTree(of member: SimulatedMember) throws {
    guard let file = member.directory?.identityFile else { return }
    var logOptions = SimulatedMember.logOptions
    logOptions.storeID = file.logID
    member.log.faults = [:]
    let needed = LogOpener(directory: "simulated", options: logOptions) { [log = member.log] in log }
      .firstContinuedIndex()
    let donors = members.filter { $0.isAwake && $0.process?.status.members.table[member.id] != nil }
    guard let donor = donors.filter({ $0.process?.tree.applied.index ?? 0 >= needed }).randomElement(using: &random),
      let (index, copy) = try donor.process?.tree.image().read()
    else { return queue.add(.restart(member, life: member.life), after: 50_000_000) }
    note("\(member) copies the tree of \(donor), as of \(index)")
    member.pages = try TreeStack.pages(holding: copy, file)
    (member.isTreeDamaged, member.condition, member.promise.applied) = (false, .sound, index)
    faults[.treeReplaced] += 1
    try start(member)
  }
}
