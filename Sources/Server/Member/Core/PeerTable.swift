// The connections to other members: which to dial, accept and close. The driver only moves their bytes.
import NeedletailMessages
import NeedletailRaft

struct PeerTable {
  /// An input that the rest of the core must handle.
  enum Delivery {
    case message(Message)
    case request(PeerRequest)
    case response(PeerResponse)
    case readQuery(round: UInt64)
    case readResponse(ReadResponse, from: NodeID)
    case leaseOffer(LeaseOffer, from: NodeID)
    case leaseReply(LeaseReply, from: NodeID)
    /// The peer has connected, perhaps as a new process.
    case met(NodeID)
    case rejected(PeerRejection, by: Handshake.HistoryMatch)
    /// See `Handshake.isSuperseded`.
    case superseded(by: NodeID)
  }

  /// The limit on links to members that are not in the table yet.
  private static var unknownPeersMax: Int { 8 }
  private static let channels = [PeerHello.Channel.control, .data]

  private var handshake: Handshake
  private let options: ConsensusOptions
  /// The member table. Until this member has its own, it holds the last known members or those that a peer has listed.
  private var table = MemberTable()
  private var links: [PeerLink] = []
  private var sessions: [PeerSession] = []
  private var noise: UInt64
  private var rejections: RejectionLog
  /// Connections that have closed since the last call of `takeClosed`.
  private var closed: [ConnectionID] = []
  private(set) var nextDeadline_ns: UInt64?

  init(_ handshake: Handshake, _ options: ConsensusOptions, seed: UInt64) {
    (self.handshake, self.options, noise) = (handshake, options, seed)
    rejections = RejectionLog(options)
  }

  private var id: NodeID { handshake.identity.memberID }

  private func link(to peer: NodeID) -> Int? { links.firstIndex { $0.peer == peer } }

  private func session(_ connection: ConnectionID) -> Int? { sessions.firstIndex { $0.id == connection } }

  // MARK: Queries

  func connection(for message: Message) -> ConnectionID? {
    route(to: message.to, PeerLink.channel(of: message))
  }

  func route(to peer: NodeID, _ channel: PeerHello.Channel) -> ConnectionID? {
    link(to: peer).flatMap { links[$0].connection(channel) }
  }

  var ids: [NodeID] { links.map(\.peer) }

  /// Of the last ping on the control connection. 0 if there has been none.
  func roundTrip_ns(to peer: NodeID) -> UInt64 {
    route(to: peer, .control).flatMap(session).map { sessions[$0].roundTrip_ns } ?? 0
  }

  func peer(on connection: ConnectionID) -> NodeID? { session(connection).map { sessions[$0].peer } }

  /// The peers that can be sent bulk requests.
  var routedPeers: [NodeID] { links.filter { $0.connection(.data) != nil }.map(\.peer) }

  /// The peers that have not accepted this member's control connection.
  var unreachedPeers: [NodeID] { links.filter { $0.connection(.control) == nil }.map(\.peer) }

  func isActive(_ peer: NodeID) -> Bool { link(to: peer).map { links[$0].activeSince_ns != nil } ?? false }

  /// False if this member has been unable to send anything to the peer for an election timeout.
  func canRespond(to peer: NodeID, now_ns: UInt64) -> Bool {
    guard let i = link(to: peer) else { return false }
    return links[i].muteSince_ns.map { now_ns < $0 + options.election_ns } ?? true
  }

  var liveness: PeerLiveness {
    let peers = links.compactMap { link in
      let heard_ns = sessions.lazy.filter { $0.peer == link.peer && $0.phase == .open }.map(\.heard_ns).max()
      return link.activeSince_ns.map { (id: link.peer, activeSince_ns: $0, heard_ns: heard_ns ?? 0) }
    }
    return PeerLiveness(id: id, peers: peers)
  }

  /// Whether the voters that do not oppose this member are too few for a quorum.
  var isOutvoted: Bool {
    let voters = table.config.voters
    return voters.count - links.count { $0.isOpposed && voters.contains($0.peer) } <= voters.count / 2
  }

  mutating func takeClosed() -> [ConnectionID] { closed.isEmpty ? [] : closed.remove { _ in true } }

  // MARK: Histories

  var incarnation: UInt64 { handshake.incarnation }

  func impliedRejection(in hello: PeerHello) -> PeerRejection? { handshake.impliedRejection(in: hello) }

  /// The peer's latest hello on the control connection that this member has dialed. Only a dialer receives updated
  /// hellos.
  private func hello(of peer: NodeID) -> PeerHello? {
    route(to: peer, .control).flatMap(session).flatMap { sessions[$0].hello }
  }

  /// The history ID announced by the leader, or by a peer whose disk ID matches the published one.
  func inheritedHistory(leader: NodeID) -> UInt64? {
    for link in links {
      guard let hello = hello(of: link.peer), hello.history.id != 0 else { continue }
      if link.peer == leader || handshake.historyMatch(of: link.peer, hello, table) == .own { return hello.history.id }
    }
    return nil
  }

  /// Whether every other member announces an unknown history in this term. False until all disk IDs are published,
  /// because without them a member could not tell its peers from restored ones.
  func allLackHistory(in term: UInt64) -> Bool {
    table.records.allSatisfy {
      $0.diskID != 0 && ($0.member.id == id || hello(of: $0.member.id)?.history == HistoryClaim(id: 0, term: term))
    }
  }

  mutating func announce(_ claim: HistoryClaim, now_ns: UInt64, _ effects: inout Effects) {
    guard claim != handshake.history else { return }
    handshake.history = claim
    for session in sessions {
      guard session.phase == .open, let hello = session.hello else { continue }
      if handshake.contradicts(hello.history) {
        close(session.id, why: handshake.otherHistory(session.peer).text, now_ns, &effects)
      } else if session.line == nil {
        effects.send(.hello(handshake.hello(to: session.peer, hello.channel, members: nil)), on: session.id)
      }
    }
  }

  // MARK: Members

  mutating func follow(_ table: MemberTable, now_ns: UInt64, _ effects: inout Effects) {
    self.table = table
    // Close the connections of removed members. One that lags never gets the entry that removes it, but it dials again,
    // and the handshake reports its removal.
    let gone = links.filter { table[$0.peer] == nil && !$0.urls.isEmpty }.map(\.peer) + table.removed
    for session in sessions where gone.contains(session.peer) && session.phase != .closing {
      close(session.id, why: nil, now_ns, &effects)
    }
    links.removeAll { gone.contains($0.peer) }
    for member in table.records.map(\.member) where member.id != id {
      if let i = link(to: member.id) {
        links[i].urls = member.peerURLs
      } else {
        links.append(PeerLink(member.id, member.peerURLs, now_ns: now_ns))
      }
    }
    linksChanged(now_ns, &effects)
  }

  private mutating func linksChanged(_ now_ns: UInt64, _ effects: inout Effects) {
    effects.append(.record(.peers(ids)))
    nextDeadline_ns = now_ns
  }

  /// Learns peer URLs from a hello. A member needs them to respond, and thus to catch up, if it has no member table yet
  /// or was down while the leader joined or changed its URLs.
  private mutating func learn(from hello: PeerHello, _ now_ns: UInt64, _ effects: inout Effects) {
    let listed = MemberTable(listed: hello.listed)
    guard hello.from != id else { return }
    if table.records.isEmpty { return follow(listed, now_ns: now_ns, &effects) }
    guard let sender = listed[hello.from]?.member else { return }
    if link(to: sender.id) == nil, links.count < table.records.count + Self.unknownPeersMax {
      links.append(PeerLink(sender.id, [], now_ns: now_ns))
      linksChanged(now_ns, &effects)
    }
    if let i = link(to: sender.id) { links[i].announcedURLs = sender.peerURLs }
  }

  // MARK: Connections

  /// Call after sending something that this member awaits a result of.
  mutating func sentRequest(on connection: ConnectionID, now_ns: UInt64) {
    guard let i = session(connection) else { return }
    nextDeadline_ns = earlier(nextDeadline_ns, sessions[i].sentRequest(options, now_ns: now_ns))
  }

  /// Dials missing connections, sends pings, and closes dead connections. Call once `nextDeadline_ns` has come.
  mutating func maintain(now_ns: UInt64, _ effects: inout Effects, awaitsResult: (NodeID) -> Bool) {
    var dead: [ConnectionID] = []
    for i in sessions.indices {
      switch sessions[i].check(options, now_ns: now_ns, awaitsResult: awaitsResult) {
      case .ping(let sent_ns): effects.send(.ping(sent_ns), on: sessions[i].id)
      case .close: dead.append(sessions[i].id)
      case nil: break
      }
    }
    for connection in dead { close(connection, why: "timed out", now_ns, &effects) }
    nextDeadline_ns = sessions.isEmpty ? nil : now_ns + options.second_ns / 2
    for session in sessions { nextDeadline_ns = earlier(nextDeadline_ns, session.followUp_ns) }
    for i in links.indices {
      for channel in Self.channels {
        guard let due_ns = links[i].dialDue_ns(channel) else { continue }
        guard due_ns <= now_ns else {
          nextDeadline_ns = earlier(nextDeadline_ns, due_ns)
          continue
        }
        let url = links[i].beginDial(channel, now_ns: now_ns)
        effects.append(.peer(.dial(PeerLine(peer: links[i].peer, channel: channel), url: url)))
      }
    }
  }

  mutating func connected(_ connection: ConnectionID, _ line: PeerLine?, now_ns: UInt64, _ effects: inout Effects) {
    if let line {
      guard let i = link(to: line.peer), links[i].connected(line.channel, connection) else {
        return effects.append(.peer(.close(connection)))
      }
      effects.send(.hello(handshake.hello(to: line.peer, line.channel, members: table)), on: connection)
    }
    sessions.append(PeerSession(connection, line: line, now_ns: now_ns))
    nextDeadline_ns = earlier(nextDeadline_ns, now_ns + options.second_ns / 2)
  }

  mutating func dialFailed(_ line: PeerLine, why: String, now_ns: UInt64, _ effects: inout Effects) {
    guard let i = link(to: line.peer), links[i].lines[Int(line.channel.rawValue)].isDialing else { return }
    lose(line, why: why, now_ns, &effects)
  }

  mutating func heard(on connection: ConnectionID, now_ns: UInt64) {
    if let i = session(connection) { sessions[i].heard(now_ns: now_ns) }
  }

  /// Called when the connection has been closed.
  mutating func forget(_ connection: ConnectionID, why: String?, now_ns: UInt64, _ effects: inout Effects) {
    guard let i = session(connection), let line = sessions.remove(at: i).line else { return }
    closed.append(connection)
    lose(line, why: why, now_ns, &effects)
  }

  private mutating func close(_ connection: ConnectionID, why: String?, _ now_ns: UInt64, _ effects: inout Effects) {
    effects.append(.peer(.close(connection)))
    forget(connection, why: why, now_ns: now_ns, &effects)
  }

  private mutating func lose(_ line: PeerLine, why: String?, _ now_ns: UInt64, _ effects: inout Effects) {
    guard let i = link(to: line.peer) else { return }
    noise = noise &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
    let wasActive = links[i].lost(line.channel, second_ns: options.second_ns, noise: noise >> 33, now_ns: now_ns)
    if wasActive { effects.append(.record(.peerActive(line.peer, false))) }
    nextDeadline_ns = now_ns
    guard table[line.peer] != nil || links[i].urls.isEmpty, let why = why ?? (wasActive ? "connection closed" : nil)
    else { return }
    complain(i, .warning, "lost connection with peer", why, &effects)
  }

  private mutating func complain(
    _ link: Int, _ level: LogRecord.Level, _ message: String, _ why: String, _ effects: inout Effects
  ) {
    guard links[link].complaint != why else { return }
    links[link].complaint = why
    effects.log(level, message, ["remote-peer-id": hex(links[link].peer), "why": why])
  }

  // MARK: Frames

  mutating func receive(
    _ frame: PeerMessage, on connection: ConnectionID, now_ns: UInt64, _ effects: inout Effects
  ) -> Delivery? {
    guard let i = session(connection), sessions[i].phase != .closing else { return nil }
    sessions[i].heard(now_ns: now_ns)
    let (isOpen, isDialed, peer) = (sessions[i].phase == .open, sessions[i].line != nil, sessions[i].peer)
    switch frame {
    case .raft(let message) where isOpen && !isDialed && message.from == peer && message.to == id:
      return .message(message)
    case .request(let request) where isOpen && !isDialed: return .request(request)
    case .response(let response) where isOpen && isDialed: return .response(response)
    case .readQuery(let round) where isOpen && !isDialed: return .readQuery(round: round)
    case .readResponse(let response) where isOpen && isDialed: return .readResponse(response, from: peer)
    case .leaseOffer(let offer) where isOpen && !isDialed: return .leaseOffer(offer, from: peer)
    case .leaseReply(let reply) where isOpen && isDialed: return .leaseReply(reply, from: peer)
    case .ping(let sent_ns) where isOpen:
      if !isDialed { sessions[i].signaled(now_ns: now_ns) }
      effects.send(.pong(sent_ns), on: connection)
    case .pong(let sent_ns) where isOpen:
      if let ns = sessions[i].takePong(sent_ns, now_ns: now_ns) { effects.append(.record(.roundTrip(peer, ns: ns))) }
    case .hello(let hello) where !isOpen:
      return isDialed ? completeDial(i, hello, now_ns, &effects) : accept(i, hello, now_ns, &effects)
    case .hello(let hello) where isDialed && hello.from == peer:
      sessions[i].hello = hello
      guard handshake.contradicts(hello.history) else { break }
      close(connection, why: handshake.otherHistory(peer).text, now_ns, &effects)
    case .rejection(let rejection) where isDialed: return rejected(i, rejection, now_ns, &effects)
    default:
      effects.log(.warning, "closed a peer connection", ["why": frame.violation(isOpen: isOpen), "peer": hex(peer)])
      close(connection, why: nil, now_ns, &effects)
    }
    return nil
  }

  private mutating func completeDial(
    _ i: Int, _ hello: PeerHello, _ now_ns: UInt64, _ effects: inout Effects
  ) -> Delivery? {
    // Report this member's objection with the code `other`, so that a problem with the peer cannot make this member
    // exit.
    if let objection = handshake.objection(to: hello, table) {
      return rejected(i, PeerRejection(.other, objection.text), now_ns, &effects)
    }
    guard let line = sessions[i].line, let link = link(to: line.peer) else { return nil }
    (sessions[i].phase, sessions[i].hello) = (.open, hello)
    effects.append(.peer(.accept(sessions[i].id, peer: line.peer)))
    guard links[link].opened(line.channel, now_ns: now_ns) else { return nil }
    effects.append(.record(.peerActive(line.peer, true)))
    // etcd's text. Start scripts of container images wait for it.
    effects.log(.info, "established TCP streaming connection with remote peer", ["remote-peer-id": hex(line.peer)])
    return nil
  }

  private mutating func accept(_ i: Int, _ hello: PeerHello, _ now_ns: UInt64, _ effects: inout Effects) -> Delivery? {
    let connection = sessions[i].id
    guard hello.channel != .probe else {
      finish(i, with: .hello(handshake.hello(to: Node.none, .probe, members: table)), &effects)
      return nil
    }
    if let rejection = handshake.objection(to: hello, table) ?? objection(toProcess: hello, now_ns, &effects) {
      rejections.log(rejection, of: hello.from, now_ns: now_ns, &effects)
      finish(i, with: .rejection(handshake.signed(rejection, for: hello)), &effects)
      return handshake.isSuperseded(by: hello, table) ? .superseded(by: hello.from) : nil
    }
    (sessions[i].phase, sessions[i].peer, sessions[i].hello) = (.open, hello.from, hello)
    learn(from: hello, now_ns, &effects)
    effects.append(.peer(.accept(connection, peer: hello.from)))
    effects.send(.hello(handshake.hello(to: hello.from, hello.channel, members: nil)), on: connection)
    if let link = link(to: hello.from) { links[link].dialSoon() }
    nextDeadline_ns = now_ns
    return hello.channel == .data ? .met(hello.from) : nil
  }

  private mutating func finish(_ i: Int, with last: PeerMessage, _ effects: inout Effects) {
    sessions[i].phase = .closing
    effects.send(last, on: sessions[i].id)
    effects.append(.peer(.finish(sessions[i].id)))
  }

  /// Rejects the sender if this member is connected to another process with the same member ID. That process may have
  /// died without closing the connection, so the rejection is permanent only once it has responded to a new ping.
  private mutating func objection(toProcess hello: PeerHello, _ now_ns: UInt64, _ effects: inout Effects)
    -> PeerRejection?
  {
    guard hello.incarnation != 0, let link = link(to: hello.from), let connection = links[link].connection(.control),
      let i = session(connection), sessions[i].hello?.incarnation != hello.incarnation
    else { return nil }
    if links[link].rival?.incarnation != hello.incarnation { links[link].rival = (hello.incarnation, now_ns) }
    guard sessions[i].ackedPing_ns > links[link].rival?.since_ns ?? now_ns else {
      effects.send(.ping(now_ns), on: connection)
      return PeerRejection(.other, "another process with this member ID is still connected")
    }
    return PeerRejection(
      .copied,
      "member \(hex(hello.from)) is already running elsewhere, and this data directory is a copy of its directory. "
        + "To add a member, use needletailctl member add and an empty data directory")
  }

  private mutating func rejected(
    _ i: Int, _ rejection: PeerRejection, _ now_ns: UInt64, _ effects: inout Effects
  ) -> Delivery {
    let historyMatch = handshake.historyMatch(of: sessions[i].peer, rejection.sender, table)
    if let link = link(to: sessions[i].peer) {
      links[link].isOpposed = rejection.isOpposition(by: historyMatch)
      complain(link, .error, "a peer rejected this member", rejection.text, &effects)
    }
    close(sessions[i].id, why: nil, now_ns, &effects)
    return .rejected(rejection, by: historyMatch)
  }

  func checkInvariants() {
    precondition(Set(links.map(\.peer)).count == links.count && link(to: id) == nil)
    for link in links {
      for (channel, line) in zip(Self.channels, link.lines) {
        let session = line.connection.flatMap(session).map { sessions[$0] }
        precondition(line.connection == nil || session?.line == PeerLine(peer: link.peer, channel: channel))
        precondition(line.isOpen == (session?.phase == .open) && !(line.isDialing && line.connection != nil))
      }
    }
    precondition(sessions.isEmpty || nextDeadline_ns != nil, "a connection is not watched")
  }
}

extension PeerMessage {
  /// Why this frame is not allowed on its connection.
  fileprivate func violation(isOpen: Bool) -> String {
    switch self {
    case .hello: "duplicate handshake"
    case _ where !isOpen: "frame received before the handshake"
    case .raft: "message with the wrong sender or recipient ID, or on the wrong connection"
    default: "unexpected frame kind on this connection"
    }
  }
}
