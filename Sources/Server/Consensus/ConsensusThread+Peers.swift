// What other members send: Raft's messages, and calls that one member answers in another's place.
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices

/// A call of this server's that another member answers.
struct AskedCall {
  var rpc: RPC
  var body: [UInt8]
  var reply: ReplyAddress
  /// Whoever leads, where this is nobody.
  var member: UInt64
  var due_ns: UInt64
  /// Who was asked last.
  var asked = nobody

  init(_ rpc: RPC, _ body: [UInt8], _ reply: ReplyAddress, member: UInt64, due_ns: UInt64) {
    self.rpc = rpc
    self.body = body
    self.reply = reply
    self.member = member
    self.due_ns = due_ns
  }
}

extension ConsensusThread {
  private static var askedMax: Int { 16_384 }

  private func due_ns(_ now: UInt64) -> UInt64 { now + requestTimeout_ns }

  func take(_ letter: Mail, _ now: UInt64) {
    switch letter {
    case .change(.moveLeader, _, let reply) where replica.standing.role != .leader:
      sink.refuse(reply, MemberRules.notLeader)
    case .change(let rpc, let body, let reply):
      guard memberCalls.count < 16 else { return sink.refuse(reply, .tooManyRequests) }
      memberCalls.append(MemberCall(rpc: rpc, body: body, reply: reply, since_ns: now, due_ns: due_ns(now)))
    case .ask(let rpc, let body, let reply, let member):
      guard asked.count + unasked.count < Self.askedMax else { return sink.refuse(reply, .tooManyRequests) }
      unasked.append(AskedCall(rpc, body, reply, member: member, due_ns: due_ns(now)))
    case .answered(let address, let status, let body):
      network?.answer(PeerReplies.call(address), status: status, body)
    case .fetched(let snapshot): beginInstall(snapshot)
    case .installed(let applied): installed = applied
    case .abandoned(let notice): abandoned.add(notice)
    }
  }

  func take(_ events: [PeerEvent], _ now: UInt64) {
    for event in events {
      switch event {
      case .message(let message):
        step(message, now)
        if authRecovery != nil { noteLeaderCommit(in: message) }
      case .call(let address, let method, let body): serve(address, method, body, now)
      case .answer(let number, let status, let body):
        guard let call = asked.removeValue(forKey: number) else { continue }
        let answer = status == 0 ? headed(Array(body)) : Array(body)
        answer.withUnsafeBytes { sink.reply(to: call.reply, status: status, body: $0) }
      case .met(let peer):
        // It may have got the snapshot that it was sent to fetch.
        if replica.raft.progress[peer]?.state == .snapshot { replica.reportSnapshot(peer, isSent: true) }
      case .refused(let refusal, _):
        if refusal.code == .removed {
          answerRemovals(of: [identity.memberID])
          news.isExpelled(refusal.text)
        }
        if refusal.code == .wiped || refusal.code == .copied { latch.fail(refusal.text) }
      }
    }
  }

  private func step(_ message: Message, _ now: UInt64) {
    // It only says that there is one: the follower fetches it.
    guard message.type != .snapshot else {
      if let index = message.snapshot?.index, index > replica.standing.committed { news.isBehind(message.from) }
      return
    }
    do throws(RaftError) { try replica.step(message) } catch {
      if case .proposalDropped = error, message.type == .propose { return postpone(message, since_ns: now) }
      // A leader names no commit beyond what this member has acknowledged.
      if message.type == .heartbeat, message.commit > replica.standing.lastIndex,
        status.members.table[message.from] != nil
      {
        return latch.fail(
          "this member has acknowledged entry \(message.commit), but its log ends at \(replica.standing.lastIndex): "
            + "the data directory is an older copy, or its log was truncated. Remove this member, and add it again "
            + "with an empty data directory"
        )
      }
      if case .malformed(let why) = error {
        logger.warning(
          "received a malformed Raft message from a peer",
          metadata: ["from": "\(String(message.from, radix: 16))", "why": "\(why)"])
      }
    }
  }

  // MARK: Calls of ours

  func askOthers(_ now: UInt64) {
    guard !unasked.isEmpty || !asked.isEmpty else { return }
    for (number, call) in asked where call.due_ns <= now {
      asked[number] = nil
      sink.refuse(call.reply, .timedOut)
    }
    let leader = replica.standing.leader
    for (number, call) in asked where call.member == nobody && call.asked != leader && leader != nobody {
      asked[number] = nil
      // Its answer would have come from the former one. To ask twice what changes something could be to do it twice.
      let changesNothing = call.rpc == .leaseKeepAlive || call.rpc == .leaseTimeToLive
      if changesNothing { unasked.append(call) } else { sink.refuse(call.reply, .leaderFailed) }
    }
    let calls = unasked
    unasked = []
    for call in calls {
      let member = call.member == nobody ? replica.standing.leader : call.member
      guard call.due_ns > now else {
        sink.refuse(call.reply, member == nobody ? .noLeader : .timedOut)
        continue
      }
      // This one has come to lead meanwhile.
      if member == identity.memberID {
        answerHere(call.rpc, call.body[...], call.reply, now)
        continue
      }
      lastCall += 1
      if member != nobody, network?.call(member, number: lastCall, method: call.rpc.methodNumber, call.body) == true {
        asked[lastCall] = call
        asked[lastCall]?.asked = member
      } else {
        unasked.append(call)
      }
    }
  }

  /// Nobody will answer any more.
  func endCalls() {
    status.reads.expire(since_ns: .max)
    for call in asked.values { sink.refuse(call.reply, .stopped) }
    for call in unasked { sink.refuse(call.reply, .stopped) }
    for call in memberCalls { sink.refuse(call.reply, .stopped) }
    if let transfer { sink.refuse(transfer.reply, .stopped) }
    (asked, unasked, memberCalls, transfer) = ([:], [], [], nil)
  }

  /// The answer with this member in its header, which clients asked.
  private func headed(_ body: [UInt8]) -> [UInt8] {
    body.withUnsafeBytes { bytes in
      var reader = ProtoReader(bytes)
      guard let tag = try? reader.nextTag(), tag.field == 1, let field = try? reader.bytes(tag),
        var header = try? ResponseHeader(field)
      else { return body }
      header.memberID = identity.memberID
      let new = header.encoded()
      // A header has fewer than 128 bytes.
      return [1 << 3 | 2, UInt8(new.count)] + new + bytes[(2 + field.count)...]
    }
  }

  // MARK: Calls of others

  private func serve(_ address: PeerCallAddress, _ method: UInt16, _ body: ArraySlice<UInt8>, _ now: UInt64) {
    let reply = PeerReplies.address(address, method)
    guard let rpc = RPC(method: method) else {
      return sink.refuse(reply, StatusError(.unimplemented, "needletail: this member does not know method \(method)"))
    }
    answerHere(rpc, body, reply, now)
  }

  private func answerHere(_ rpc: RPC, _ body: ArraySlice<UInt8>, _ reply: ReplyAddress, _ now: UInt64) {
    switch rpc {
    case .memberAdd, .memberRemove, .memberPromote, .memberUpdate:
      memberCalls.append(MemberCall(rpc: rpc, body: Array(body), reply: reply, since_ns: now, due_ns: due_ns(now)))
      mustTurn = true
    default:
      guard let server else { return sink.refuse(reply, .stopped) }
      let refusal: StatusError? = body.withUnsafeBytes { body in
        do throws(StatusError) {
          try server.answer(rpc, body, forPeer: reply)
          return nil
        } catch {
          return error
        }
      }
      if let refusal { sink.refuse(reply, refusal) }
    }
  }
}

/// Brings answers to other members' calls back to the consensus thread; all others go where they belong.
package final class PeerReplies: ReplySink, @unchecked Sendable {
  // Sendable: set before any call comes, and cut when none does.
  package var consensus: ConsensusThread?
  package var fetcher: SnapshotFetcher?
  package var comparison: ComparisonThread?
  private let others: any ReplySink
  private static let reactor = InnerReactor.members.rawValue

  package init(_ others: any ReplySink) { self.others = others }

  static func address(_ call: PeerCallAddress, _ method: UInt16) -> ReplyAddress {
    ReplyAddress(
      reactor: reactor, method: method, slot: UInt32(truncatingIfNeeded: call.socket),
      generation: UInt32(truncatingIfNeeded: call.number >> 32), stream: UInt32(truncatingIfNeeded: call.number),
      startedAt_ns: 0)
  }

  static func call(_ address: ReplyAddress) -> PeerCallAddress {
    PeerCallAddress(socket: UInt64(address.slot), number: UInt64(address.generation) << 32 | UInt64(address.stream))
  }

  package func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) {
    switch address.reactor {
    case PeerReplies.reactor: consensus?.answered(address, status: status, [UInt8](body))
    case SnapshotFetcher.reactor:
      fetcher?.worker.post(.answered(number: address.stream, status: status, [UInt8](body)))
    case ComparisonThread.reactor:
      comparison?.worker.post(ComparisonThread.Answer(number: address.stream, status: status, body: [UInt8](body)))
    default: others.reply(to: address, status: status, body: body)
    }
  }

  package func deliver(_ delivery: StreamDelivery, to reactor: UInt16) { others.deliver(delivery, to: reactor) }
}
