// Routes the messages from peers, and Raft's messages to them.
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
      // Exit without a response. Rejections from a quorum of wiped members could stop the peer, which has the data.
      if obeysAnyPeer, case .hello(let hello) = frame, let rejection = peers.impliedRejection(in: hello) {
        return obey(rejection, &effects)
      }
      switch peers.receive(frame, on: connection, now_ns: now_ns, &effects) {
      case .message(let message): receive(message, &effects)
      case .request(let request): receive(request, on: connection, &effects)
      case .response(let response) where SnapshotTransfer.isOwn(response):
        snapshots.receive(response, now_ns: now_ns, &effects)
      case .response(let response): forwarding.receive(response, on: connection, membership.table, &effects)
      case .readQuery(let round): receive(readQuery: round, on: connection, &effects)
      case .readResponse(let response, let peer): receive(response, from: peer, &effects)
      case .leaseOffer(let offer, let peer): receive(offer, from: peer, on: connection, &effects)
      case .leaseReply(let reply, let peer): receive(reply, from: peer)
      case .met(let peer):
        // Have Raft probe the peer again, because it may have installed the snapshot that it was offered.
        if node.raft.progress[peer]?.state == .snapshot { node.reportSnapshot(peer, isSent: true) }
      case .rejected(let rejection, let historyMatch): rejected(rejection, by: historyMatch, &effects)
      case .superseded(let peer): superseded(by: peer, &effects)
      case nil: break
      }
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
        received_ns: now_ns, deadline_ns: now_ns + remaining_ns, sender: peers.peer(on: connection),
        senderTerm: request.term), &effects)
  }

  // MARK: Raft

  private mutating func receive(_ message: Message, _ effects: inout Effects) {
    // Without its member table, a member can neither vote nor follow.
    guard !node.isRescuing else { return }
    updateLease()
    // A leader that this member cannot respond to counts as lost. Following it would look healthy while this member
    // falls behind.
    let isFromLeader = message.type == .append || message.type == .heartbeat || message.type == .snapshot
    if isFromLeader, !peers.canRespond(to: message.from, now_ns: now_ns) {
      if node.standing.leader == message.from { node.forgetLeader() }
      return
    }
    switch message.type {
    // The message only offers a snapshot. The follower fetches it.
    case .snapshot where message.snapshot?.index ?? 0 > node.standing.committed:
      snapshots.offered(by: message.from, now_ns: now_ns, &effects)
    case .snapshot: break
    case .propose where !peerProposals.admit(message, until: deadline_ns(of: message), node): break
    default: do { try node.step(message) } catch { stepFailed(message, error, &effects) }
    }
    lifecycle.noteLeaderCommit(in: message, leader: node.standing.leader)
  }

  private mutating func deadline_ns(of proposal: Message) -> UInt64 {
    now_ns + min(proposal.remaining_ns ?? .max, options.requestTimeout_ns)
  }

  private mutating func stepFailed(_ message: Message, _ error: RaftError, _ effects: inout Effects) {
    if case .proposalDropped = error, message.type == .propose {
      return peerProposals.postpone(message, until: deadline_ns(of: message), node)
    }
    // A heartbeat's commit index never exceeds what this member has acknowledged. If it is beyond the log's end,
    // acknowledged entries were lost.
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
    // Raft relays messages that were meant for a leader. Drop them: no member sends in another's name, and the sender
    // retries.
    for var message in messages where message.from == identity.memberID {
      if let index = message.snapshot?.index { retention.noteOffer(of: index, to: message.to, node) }
      guard let connection = peers.connection(for: message) else {
        sendFailed(message, &effects)
        continue
      }
      if message.type == .propose {
        message.remaining_ns = proposals.deadline_ns(of: message.entries).map { $0 - min($0, now_ns) }
        peers.sentRequest(on: connection, now_ns: now_ns)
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
