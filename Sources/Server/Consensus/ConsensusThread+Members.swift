// Changes of the membership, as clients ask for them: the leader judges them, one at a time, and the log makes them.
import Glibc
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices

struct MemberCall {
  var rpc: RPC
  var body: [UInt8]
  var reply: ReplyAddress
  let since_ns: UInt64
  var due_ns: UInt64
  /// Of a transfer: who shall lead.
  var target: UInt64 = 0
}

extension ConsensusThread {
  /// How long others must have been connected to count as healthy.
  private static var health_ns: UInt64 { 5_000_000_000 }
  private static var publishPause_ns: UInt64 { 1_000_000_000 }

  /// What waits goes on where it can, and whoever has waited for too long is told.
  func changeMembers(_ now: UInt64) {
    publish(now)
    finishTransfer(now)
    while let call = memberCalls.first {
      guard call.due_ns > now else {
        memberCalls.removeFirst()
        sink.refuse(call.reply, .timedOut)
        continue
      }
      guard replica.standing.leader != nobody, !replica.standing.isChangingMembers, !awaitsLiveness(call, now) else {
        return
      }
      memberCalls.removeFirst()
      do throws(StatusError) {
        if replica.standing.role == .leader {
          try begin(call, now)
        } else if call.rpc == .moveLeader {
          throw MemberRules.notLeader
        } else {
          unasked.append(AskedCall(call.rpc, call.body, call.reply, member: nobody, due_ns: call.due_ns))
        }
      } catch {
        sink.refuse(call.reply, error)
      }
    }
  }

  /// A hung member's connections stay open for seconds, so only a message received after the request shows that a member is
  /// live. Members respond to each heartbeat; a silent one is given an election timeout.
  private func awaitsLiveness(_ call: MemberCall, _ now: UInt64) -> Bool {
    guard let network, options.checksReconfiguration, replica.standing.role == .leader,
      [.memberAdd, .memberRemove, .memberPromote].contains(call.rpc),
      now < call.since_ns + options.election_ms * 1_000_000
    else { return false }
    return network.live(since_ns: call.since_ns) != network.connected(for_ns: 0, now_ns: now)
  }

  private func rules(for call: MemberCall, _ now: UInt64) -> MemberRules {
    let live = network?.live(since_ns: call.since_ns) ?? [identity.memberID]
    return MemberRules(
      table: status.members.table, live: live,
      stable: live.intersection(network?.connected(for_ns: Self.health_ns, now_ns: now) ?? live),
      progress: replica.raft.progress, leader: identity.memberID, learnersMax: options.learnersMax,
      isStrict: options.checksReconfiguration)
  }

  private func begin(_ call: MemberCall, _ now: UInt64) throws(StatusError) {
    let rules = rules(for: call, now)
    var member = Member()
    switch call.rpc {
    case .memberAdd:
      let request = try parsed(call) { try MemberAddRequest($0) }
      guard !request.peerURLs.isEmpty, request.peerURLs.allSatisfy(PeerURL.isOne) else {
        throw StatusError.badMemberURLs
      }
      member.peerURLs = request.peerURLs
      member.isLearner = request.isLearner
      member.id = rules.unusedID(request.peerURLs, now_s: time(nil))
      try rules.checkAdding(member)
      try propose(member, request.isLearner ? .addLearner : .addVoter, call, now)
    case .memberRemove:
      member.id = try parsed(call) { try MemberUpdateRequest($0) }.id
      try rules.checkRemoving(member.id)
      try propose(member, .remove, call, now)
    case .memberPromote:
      member.id = try parsed(call) { try MemberUpdateRequest($0) }.id
      try rules.checkPromoting(member.id)
      try propose(member, .addVoter, call, now)
    case .memberUpdate:
      let request = try parsed(call) { try MemberUpdateRequest($0) }
      guard status.members.table[request.id] != nil else { throw StatusError.memberNotFound }
      guard !request.peerURLs.isEmpty, request.peerURLs.allSatisfy(PeerURL.isOne) else {
        throw StatusError.badMemberURLs
      }
      (member.id, member.peerURLs) = (request.id, request.peerURLs)
      try rules.checkURLs(of: member)
      try propose(member, .update, call, now)
    case .moveLeader: try move(call)
    default: throw StatusError(.internal, "needletail: \(call.rpc.name) is not a membership change")
    }
  }

  private func parsed<Request>(
    _ call: MemberCall, _ parse: (UnsafeRawBufferPointer) throws -> Request
  ) throws(StatusError) -> Request {
    let request = call.body.withUnsafeBytes { body in try? parse(body) }
    guard let request else { throw StatusError(.invalidArgument, "needletail: malformed \(call.rpc.row.request)") }
    return request
  }

  /// Its answer comes from the apply thread, as a put's does.
  private func propose(_ member: Member, _ kind: ConfigChangeKind, _ call: MemberCall, _ now: UInt64)
    throws(StatusError)
  {
    let change = MemberChange(ProposalName(origin: life, sequence: waiting.next), member).proposal(kind)
    do throws(RaftError) {
      // Where it can't be made, Raft would put an empty entry in its place, which answers nobody.
      if kind != .update { _ = try status.members.table.config.applying(change) }
      try replica.propose(change)
    } catch {
      throw StatusError(.unavailable, "etcdserver: \(error)")
    }
    let index = replica.standing.lastIndex
    let proposal = change.entry.withBytes { Proposal.make(index: index, term: replica.standing.term, $0) }
    guard let proposal else { throw StatusError.outOfMemory }
    proposal.pointee.reply = call.reply
    proposal.pointee.since_ns = now
    status.proposalsPending.wrappingAdd(1, ordering: .relaxed)
    status.proposalBytesPending.wrappingAdd(proposal.pointee.byteCount, ordering: .relaxed)
    waiting.add(proposal)
  }

  /// The apply thread has shown a new table before it reported the change.
  func membersChanged() {
    let table = status.members.table
    showPeers(table)
    answerRemovals(of: table.removed)
    noteMembers(table)
  }

  func log(_ change: ConfigChange) {
    for one in change.changes where one.node != nobody {
      let what =
        switch one.kind {
        case .addVoter: MemberChange(change)?.isPromotion == true ? "promoted member" : "added member"
        case .addLearner: "added learner member"
        case .remove: "removed member"
        case .update: "updated member"
        }
      logger.info("\(what)", metadata: ["member-id": "\(String(one.node, radix: 16))"])
    }
  }

  /// Removing the leader, or this member, ends the connection that the leader's answer would come by.
  /// `removed` shows that it was done.
  func answerRemovals(of removed: [UInt64]) {
    for (number, call) in asked where call.rpc == .memberRemove {
      guard let id = call.body.withUnsafeBytes({ try? MemberUpdateRequest($0).id }), removed.contains(id),
        id == call.asked || id == identity.memberID
      else { continue }
      asked[number] = nil
      var answer = MemberResponse()
      answer.header = ResponseHeader(
        clusterID: identity.clusterID, memberID: identity.memberID, raftTerm: replica.standing.term)
      answer.members = status.members.table.members.filter { $0.id != id }
      sink.answer(call.reply, answer)
    }
  }

  func noteMembers(_ table: MemberTable) {
    let isAlone = table.config.isAlone(identity.memberID)
    status.isLearner.store(table.config.learners.contains(identity.memberID), ordering: .relaxed)
    hasOthers = !isAlone || !table.config.learners.isEmpty
    if !isAlone {
      soleVoterAfter = nil
      status.reads.isOpen.store(false, ordering: .sequentiallyConsistent)
    } else if !status.reads.isOpen.load(ordering: .relaxed) {
      soleVoterAfter = replica.standing.lastIndex
    }
    // No other member can win an election, so there is no reason to wait for the timeout.
    if isAlone, replica.standing.role != .leader, replica.raft.isPromotable { try? replica.campaign() }
    guard table.removed.contains(identity.memberID) else { return }
    news.isExpelled("the member has been permanently removed from the cluster")
  }

  /// Before `start`: where others reach this member, and what it says of itself.
  package func meet(_ listeners: [PeerListener], _ security: PeerSecurity?, _ plan: ClusterPlan, diskID: UInt64) {
    ownRecord.member.id = identity.memberID
    ownRecord.member.name = plan.name
    ownRecord.member.clientURLs = plan.clientURLs
    ownRecord.diskID = diskID
    let queue = queue
    network = PeerNetwork(
      identity, life: life, diskID: diskID, listeners: listeners, security: security, poller: poller, logger: logger
    ) { queue.wake() }
    showPeers(status.members.table)
  }

  private func showPeers(_ table: MemberTable) {
    network?.show(table)
    status.peers.all = network?.links.values.map(\.figures).sorted { $0.id < $1.id } ?? []
  }

  // MARK: Publication

  /// Tells the others what this member is called and where clients reach it, until the table has it.
  private func publish(_ now: UInt64) {
    guard now >= publishDue_ns, replica.standing.leader != nobody, !status.isStopping.load(ordering: .relaxed) else {
      return
    }
    publishDue_ns = now + options.heartbeat_ms * 1_000_000
    guard let known = status.members.table[identity.memberID] else { return }
    guard
      known.member.name != ownRecord.member.name || known.member.clientURLs != ownRecord.member.clientURLs
        || known.diskID != ownRecord.diskID
    else {
      publishDue_ns = .max
      // People and scripts wait for it. Of a lone member it is said at the start.
      if hasOthers {
        logger.info(
          "published local member to cluster",
          metadata: [
            "local-member-id": "\(String(identity.memberID, radix: 16))", "name": "\(ownRecord.member.name)",
            "advertise-client-urls": "\(ownRecord.member.clientURLs.joined(separator: ","))",
          ])
      }
      return
    }
    guard now >= proposedRecord_ns + Self.publishPause_ns || proposedRecord_ns == 0 else { return }
    proposedRecord_ns = now
    ownRecord.bytes.withUnsafeBytes { body in
      do throws(StatusError) { try propose(.memberAttributes, body, reply: nil, claim: 0, wakes: true) } catch {}
    }
  }

  // MARK: Leadership

  /// Who can take over: the voter that is connected and has most of the log.
  func heir() -> UInt64? {
    let progress = replica.raft.progress
    let others = replica.raft.config.voters.incoming.ids.filter { $0 != identity.memberID }
    return others.filter { network?.links[$0]?.isUp == true }
      .max { (progress[$0]?.match ?? 0) < (progress[$1]?.match ?? 0) }
  }

  private func move(_ call: MemberCall) throws(StatusError) {
    let target = try parsed(call) { try MemberUpdateRequest($0) }.id
    if target == identity.memberID { return sink.answer(call.reply, HeaderResponse()) }
    guard replica.raft.config.voters.contains(target) else { throw StatusError.badLeaderTransferee }
    guard transfer == nil else { throw StatusError.tooManyRequests }
    var call = call
    call.target = target
    transfer = call
    replica.transferLeader(to: target)
  }

  private func finishTransfer(_ now: UInt64) {
    guard let call = transfer else { return }
    if replica.standing.leader == call.target {
      sink.answer(call.reply, HeaderResponse())
    } else if call.due_ns <= now {
      sink.refuse(call.reply, StatusError(.unknown, "etcdserver: request timed out, leader transfer took too long"))
    } else {
      return
    }
    transfer = nil
  }
}
