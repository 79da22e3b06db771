// What peers send, and what Raft sends to them.
import NeedletailMessages
import NeedletailRaft

extension MemberCore {
  mutating func handle(_ event: PeerEvent, _ effects: inout Effects) {
    switch event {
    case .connected(let connection, let line): peers.connected(connection, line, now_ns: now_ns, &effects)
    case .dialFailed(let line, let why): peers.dialFailed(line, why: why, now_ns: now_ns, &effects)
    case .heard(let connection): peers.heard(on: connection, now_ns: now_ns)
    case .closed(let connection, let why): peers.forget(connection, why: why, now_ns: now_ns, &effects)
    case .sendFailed(let message): sendFailed(message, &effects)
    case .received(let connection, let frame):
      switch peers.receive(frame, on: connection, now_ns: now_ns, &effects) {
      case .message(let message): receive(message, &effects)
      case .request(let request): receive(request, on: connection, &effects)
      case .response(let response) where SnapshotTransfer.isOwn(response):
        snapshots.receive(response, now_ns: now_ns, &effects)
      case .response(let response): forwarding.receive(response, on: connection, &effects)
      case .met(let peer):
        // It may have installed the snapshot that it was offered.
        if node.raft.progress[peer]?.state == .snapshot { node.reportSnapshot(peer, isSent: true) }
      case .rejected(let rejection): rejected(rejection, &effects)
      case nil: break
      }
    }
  }

  private mutating func rejected(_ rejection: PeerRejection, _ effects: inout Effects) {
    switch rejection.code {
    case .removed:
      confirmRemovals(of: [identity.memberID], &effects)
      lifecycle.remove(rejection.text, &effects)
    case .wiped, .copied: fail(rejection.text, &effects)
    case .otherOrigin: if peers.isOutvoted { fail(rejection.text, &effects) }
    case .other, .otherCluster: break
    }
  }

  private mutating func receive(_ request: PeerRequest, on connection: ConnectionID, _ effects: inout Effects) {
    let reply = ReplyAddress(peer: connection, request)
    guard let rpc = RPC(method: request.method), PeerRequest.rpcs.contains(rpc) else {
      let text = "needletail: method \(request.method) cannot be forwarded between members"
      return effects.reject(reply, StatusError(.unimplemented, text))
    }
    let remaining_ns = min(request.envelope?.remaining_ns ?? .max, options.requestTimeout_ns)
    route(
      MemberRequest(
        rpc: rpc, body: request.body, reply: reply, caller: request.envelope?.caller ?? .server, target: nil,
        received_ns: now_ns, deadline_ns: now_ns + remaining_ns), &effects)
  }

  // MARK: Raft

  private mutating func receive(_ message: Message, _ effects: inout Effects) {
    leadership.skipPause(node, now: now)
    // A leader that cannot be answered counts as lost. Following it would look healthy while this member falls behind.
    let isFromLeader = message.type == .append || message.type == .heartbeat || message.type == .snapshot
    if isFromLeader, !peers.canRespond(to: message.from, now_ns: now_ns) {
      if node.standing.leader == message.from, !options.readsByLease { node.forgetLeader() }
      return
    }
    switch message.type {
    // It only says that there is a snapshot: the follower fetches it.
    case .snapshot where message.snapshot?.index ?? 0 > node.standing.committed:
      snapshots.offered(by: message.from, now_ns: now_ns, &effects)
    case .snapshot: break
    default: do { try node.step(message) } catch { stepFailed(message, error, &effects) }
    }
    lifecycle.noteLeaderCommit(in: message, leader: node.standing.leader)
  }

  private mutating func stepFailed(_ message: Message, _ error: RaftError, _ effects: inout Effects) {
    if case .proposalDropped = error, message.type == .propose {
      let remaining_ns = min(message.remaining_ns ?? .max, options.requestTimeout_ns)
      return proposals.postpone(message, until: now_ns + remaining_ns, node)
    }
    // A leader names no commit beyond what this member has acknowledged.
    if message.type == .heartbeat, message.commit > node.standing.lastIndex, membership.table[message.from] != nil {
      return fail(
        "this member has acknowledged entry \(message.commit), but its log ends at \(node.standing.lastIndex): "
          + "the data directory is an older copy, or its log was truncated. Remove this member, and add it again "
          + "with an empty data directory", &effects)
    }
    guard case .malformed(let why) = error else { return }
    effects.log(.warning, "received a malformed Raft message from a peer", ["from": hex(message.from), "why": why])
  }

  mutating func send(_ messages: [Message], _ effects: inout Effects) {
    // Raft passes on what was meant for a leader. No member speaks in another's name: the sender tries again.
    for var message in messages where message.from == identity.memberID {
      if let index = message.snapshot?.index { retention.noteOffer(of: index, to: message.to, node) }
      guard let connection = peers.connection(for: message) else {
        sendFailed(message, &effects)
        continue
      }
      if message.type == .propose, peers.route(to: message.to)?.version ?? .first >= .envelopes {
        message.remaining_ns = proposals.deadline_ns(of: message.entries).map { $0 - min($0, now_ns) }
      }
      effects.send(.raft(message), on: connection)
    }
  }

  private mutating func sendFailed(_ message: Message, _ effects: inout Effects) {
    effects.append(.record(.sendFailed(message.to)))
    node.reportUnreachable(message.to)
    if message.type == .propose {
      proposals.takeBack(message.entries, until_ns: now_ns + options.heartbeat_ns / 2, &effects)
    }
  }
}
