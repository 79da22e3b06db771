// All connections to other members, in the consensus thread's hands: it polls their sockets together with the log's.
import CNeedletail
import Glibc
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices
import NeedletailThreads
import NeedletailTransport
import Synchronization

/// Where an answer to another member's call goes.
struct PeerCallAddress: Hashable, Sendable {
  var socket: UInt64
  var number: UInt64
}

enum PeerEvent {
  case message(Message)
  case call(PeerCallAddress, method: UInt16, body: ArraySlice<UInt8>)
  /// The answer to a call of ours.
  case answer(number: UInt64, status: UInt32, body: ArraySlice<UInt8>)
  /// A member has introduced itself: a process that is new, perhaps.
  case met(UInt64)
  /// Another member wants nothing of us.
  case refused(PeerRefusal, by: UInt64)
}

final class PeerNetwork {
  private let identity: StoreIdentity
  private let life: UInt64
  private let diskID: UInt64
  private let logger: Logger
  private var listeners: [PeerListener]
  private let security: PeerSecurity?
  private let greeter: PeerGreeter?
  @exclusivity(unchecked) private var sockets: [UInt64: PeerSocket] = [:]
  private var lastSocket: UInt64 = 0
  @exclusivity(unchecked) private(set) var links: [UInt64: PeerLink] = [:]
  private(set) var table = MemberTable()
  private let arrivals: PeerArrivals
  private let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 4096)
  @exclusivity(unchecked) private var events: [PeerEvent] = []
  private let poller: Poller
  /// When connections are next looked after; 0 where there is somebody to dial.
  @exclusivity(unchecked) private var careDue_ns: UInt64 = 0
  var pages = PeerPages()

  /// Sockets are known by their ids, listeners by the numbers from here on.
  private static let firstListener: UInt64 = 1 << 63
  private static let care_ns: UInt64 = 10_000_000
  private static let socketsMax = 64
  private static let strangersMax = 8
  private static let greeting_ns: UInt64 = 5_000_000_000
  private static let ping_ns: UInt64 = 1_000_000_000
  /// Without a word for so long, a connection is dead.
  private static let silence_ns: UInt64 = 5_000_000_000

  init(
    _ identity: StoreIdentity, life: UInt64, diskID: UInt64, listeners: [PeerListener], security: PeerSecurity?,
    poller: Poller, logger: Logger, wake: @escaping @Sendable () -> Void
  ) {
    self.identity = identity
    self.life = life
    self.diskID = diskID
    self.listeners = listeners
    self.security = security
    greeter = security.map(PeerGreeter.init)
    self.logger = logger
    arrivals = PeerArrivals(wake: wake)
    self.poller = poller
    for (place, listener) in listeners.enumerated() {
      _ = nt_set_blocking(listener.descriptor, 0)
      guard !poller.add(listener.descriptor, tag: PeerNetwork.firstListener + UInt64(place)) else { continue }
      logger.error("cannot listen on a peer URL: out of memory, or fs.epoll.max_user_watches is too low")
    }
  }

  deinit {
    arrivals.end()
    for listener in listeners { close(listener.descriptor) }
    room.deallocate()
  }

  // MARK: Members

  /// Who is to be reached, and where.
  func show(_ table: MemberTable) {
    self.table = table
    careDue_ns = 0
    let others = table.records.map(\.member).filter { $0.id != identity.memberID }
    for member in others {
      if let link = links[member.id] {
        link.urls = member.peerURLs
      } else {
        links[member.id] = PeerLink(member.id, member.peerURLs)
      }
    }
    for id in links.keys.sorted() where !others.contains(where: { $0.id == id }) {
      // The log may have yet to tell of it.
      if links[id]?.urls.isEmpty == true, !table.removed.contains(id) { continue }
      for line in links[id]?.lines ?? [] { if let socket = line.socket { end(socket) } }
      links[id] = nil
    }
    // A removed member that is behind never gets the entry. It redials, and the handshake tells it.
    for socket in sockets.values where !socket.isDialled && socket.phase == .open && table.removed.contains(socket.peer)
    {
      end(socket)
    }
  }

  /// False: the message is lost.
  func send(_ message: Message) -> Bool { links[message.to]?.send(message) ?? false }

  /// Asks a member; false where it can't be reached.
  func call(_ peer: UInt64, number: UInt64, method: UInt16, _ body: some Collection<UInt8>) -> Bool {
    guard let socket = links[peer]?.lines[1].socket, socket.phase == .open, !socket.hasFailed else { return false }
    socket.send(.call) { out in
      out.appendNumber(number)
      out.appendNumber(UInt64(method))
      out.append(contentsOf: body)
    }
    return true
  }

  func answer(_ address: PeerCallAddress, status: UInt32, _ body: some Collection<UInt8>) {
    guard let socket = sockets[address.socket], !socket.hasFailed else { return }
    socket.send(.answer) { out in
      out.appendNumber(address.number)
      out.appendNumber(UInt64(status))
      out.append(contentsOf: body)
    }
  }

  /// Members, this one among them, that are connected both ways for so long.
  func connected(for_ns: UInt64, now_ns: UInt64) -> Set<UInt64> {
    var found: Set = [identity.memberID]
    for (id, link) in links where link.activeSince_ns != 0 && link.activeSince_ns + for_ns <= now_ns {
      found.insert(id)
    }
    return found
  }

  /// Members, this one among them, that are connected and have sent something after that time.
  func live(since_ns: UInt64) -> Set<UInt64> {
    let heard = sockets.values.filter { $0.phase == .open && $0.heard_ns > since_ns }.map(\.peer)
    return Set(heard.filter { links[$0]?.activeSince_ns ?? 0 != 0 } + [identity.memberID])
  }

  // MARK: Turns

  /// Everything that has come.
  func receive(_ ready: UnsafeBufferPointer<epoll_event>, now_ns: UInt64) -> [PeerEvent] {
    events.removeAll(keepingCapacity: true)
    takeArrivals(now_ns)
    for event in ready where event.data.u64 != Poller.signal {
      if event.data.u64 >= PeerNetwork.firstListener {
        let listener = listeners[Int(event.data.u64 - PeerNetwork.firstListener)]
        accept(listener.descriptor, isSecure: listener.isSecure)
      } else if let socket = sockets[event.data.u64] {
        read(socket, now_ns)
      }
    }
    return events
  }

  /// Sends what waits, and ends what is dead.
  func finishTurn(now_ns: UInt64) {
    if now_ns >= careDue_ns { care(now_ns) }
    for socket in sockets.values where !socket.isSettled {
      socket.flush()
      if socket.awaitsRoom != socket.wantsToSend {
        socket.awaitsRoom.toggle()
        if !poller.set(socket.descriptor, tag: socket.id, awaitsRoom: socket.awaitsRoom) { socket.fail() }
      }
      if socket.hasFailed { end(socket) }
    }
  }

  /// Dials what is missing, and finds what is dead.
  private func care(_ now_ns: UInt64) {
    careDue_ns = now_ns + PeerNetwork.care_ns
    for (id, link) in links {
      for channel in link.lines.indices {
        if let url = link.nextURL(channel, now_ns: now_ns) { dial(id, channel, url) }
      }
    }
    for socket in sockets.values {
      look(socket, now_ns)
      count(socket)
    }
  }

  private func count(_ socket: PeerSocket) {
    let (sent, received) = socket.takeCounts()
    guard sent + received > 0, let figures = links[socket.peer]?.figures else { return }
    figures.sentBytes.wrappingAdd(UInt64(sent), ordering: .relaxed)
    figures.receivedBytes.wrappingAdd(UInt64(received), ordering: .relaxed)
  }

  private func dial(_ peer: UInt64, _ channel: Int, _ url: String) {
    let arrivals = arrivals
    PeerDialer.dial(url, security) { arrivals.post(.dialled(peer: peer, channel: channel, $0)) }
  }

  private func takeArrivals(_ now_ns: UInt64) {
    for arrival in arrivals.take() {
      switch arrival {
      case .accepted(let connection): if hasRoom { read(add(connection, isDialled: false), now_ns) }
      case .dialled(let peer, let channel, let result):
        guard let link = links[peer] else { continue }
        link.lines[channel].isDialling = false
        switch result {
        case .failure(let error): complain(link, "\(error)", channel)
        // Some of the answer may have come with the handshake.
        case .success(let connection): read(introduce(link, channel, connection), now_ns)
        }
      }
    }
  }

  private func introduce(_ link: PeerLink, _ channel: Int, _ connection: PeerConnection) -> PeerSocket {
    let socket = add(connection, isDialled: true)
    socket.peer = link.peer
    socket.channel = channel == 0 ? .control : .data
    link.lines[channel].socket = socket
    var hello = PeerHello(clusterID: identity.clusterID, from: identity.memberID, to: link.peer)
    hello.channel = socket.channel
    (hello.life, hello.diskID, hello.members) = (life, diskID, memberList)
    socket.send(.hello) { $0 += hello.bytes }
    return socket
  }

  private func add(_ connection: PeerConnection, isDialled: Bool) -> PeerSocket {
    lastSocket += 1
    let socket = PeerSocket(id: lastSocket, connection, isDialled: isDialled)
    sockets[lastSocket] = socket
    if !poller.add(socket.descriptor, tag: socket.id) { socket.fail() }
    return socket
  }

  private func complain(_ link: PeerLink, _ why: String, _ channel: Int) {
    link.lost(channel)
    guard link.complaint != why else { return }
    link.complaint = why
    logger.warning(
      "lost connection with peer", metadata: ["remote-peer-id": "\(String(link.peer, radix: 16))", "why": "\(why)"])
  }

  private var hasRoom: Bool { sockets.count < PeerNetwork.socketsMax + 2 * links.count }

  private func accept(_ listener: Int32, isSecure: Bool) {
    let arrivals = arrivals
    while true {
      let descriptor = nt_accept(listener)
      guard descriptor >= 0 else { return }
      let connection = PeerConnection(descriptor)
      guard hasRoom else { continue }
      if isSecure {
        greeter?.greet(connection) { arrivals.post(.accepted($0)) }
      } else {
        _ = add(connection, isDialled: false)
      }
    }
  }

  private func end(_ socket: PeerSocket) {
    sockets[socket.id] = nil
    poller.remove(socket.descriptor)
    count(socket)
    guard socket.isDialled, let link = links[socket.peer] else { return }
    // With TLS 1.3 whoever dials has finished before the other side judges its certificate.
    let why = socket.cipher?.failure?.description ?? (link.activeSince_ns != 0 ? "connection closed" : nil)
    for channel in link.lines.indices where link.lines[channel].socket === socket {
      if let why { complain(link, why, channel) } else { link.lost(channel) }
    }
  }

  private func look(_ socket: PeerSocket, _ now_ns: UInt64) {
    if let why = socket.cipher?.revocation() { return end(socket, because: "\(why)") }
    let silence = now_ns - min(now_ns, socket.heard_ns)
    guard socket.phase == .open else {
      if silence > PeerNetwork.greeting_ns { socket.fail() }
      return
    }
    guard socket.isDialled else {
      // Its other side pings it.
      if silence > 3 * PeerNetwork.silence_ns { socket.fail() }
      return
    }
    if socket.pinged_ns == 0, silence > PeerNetwork.ping_ns {
      socket.ping(now_ns: now_ns)
    } else if socket.pinged_ns != 0, now_ns - socket.pinged_ns > PeerNetwork.silence_ns {
      socket.fail()
    }
  }

  // MARK: Reading

  private func read(_ socket: PeerSocket, _ now_ns: UInt64) {
    let isThere = socket.receive(room, now_ns: now_ns)
    do {
      if try socket.phase != .unknown || greet(socket) {
        while !socket.hasFailed, let frame = try socket.nextFrame() { try take(frame.kind, frame.body, socket, now_ns) }
      }
    } catch {
      end(socket, because: "\(error)")
    }
    // What it asked for is still sent.
    if !isThere, socket.phase != .ending { socket.fail() }
  }

  private func end(_ socket: PeerSocket, because why: String) {
    logger.warning(
      "closed a peer connection", metadata: ["why": "\(why)", "peer": "\(String(socket.peer, radix: 16))"])
    socket.fail()
  }

  /// Tells members from people. False where no frames are to be read.
  private func greet(_ socket: PeerSocket) throws -> Bool {
    guard let isMember = try socket.takePreface() else { return false }
    if isMember {
      socket.phase = .introduced
      return true
    }
    if let answer = pages.answer(socket.text, table, identity) {
      socket.send(text: answer)
      socket.phase = .ending
    }
    return false
  }

  private func take(_ kind: PeerFrame.Kind, _ body: ArraySlice<UInt8>, _ socket: PeerSocket, _ now_ns: UInt64) throws {
    switch kind {
    case .hello: try meet(try PeerHello(body), socket, now_ns)
    case .refusal where socket.isDialled: refused(try PeerRefusal(body), socket)
    case _ where socket.phase != .open: throw PeerFrameError("frame received before the handshake")
    case .message where !socket.isDialled:
      let message = try PeerFrame.readMessage(body)
      guard message.from == socket.peer, message.to == identity.memberID else {
        throw PeerFrameError("message with the wrong sender or recipient ID")
      }
      events.append(.message(message))
    case .ping: socket.send(.pong) { $0 += body }
    case .pong:
      (socket.answeredPing_ns, socket.pinged_ns) = (socket.pinged_ns, 0)
      var reader = PeerReader(body)
      links[socket.peer]?.figures.roundTrips.record(now_ns - min(now_ns, try reader.number()), times: 1)
    case .call where !socket.isDialled:
      var reader = PeerReader(body)
      let (number, method) = (try reader.number(), try reader.number())
      events.append(
        .call(
          PeerCallAddress(socket: socket.id, number: number), method: UInt16(truncatingIfNeeded: method),
          body: body.dropFirst(16)))
    case .answer where socket.isDialled:
      var reader = PeerReader(body)
      let (number, status) = (try reader.number(), try reader.number())
      events.append(.answer(number: number, status: UInt32(truncatingIfNeeded: status), body: body.dropFirst(16)))
    case .message, .call, .answer, .refusal: throw PeerFrameError("unexpected frame kind on this connection")
    }
  }

  private func meet(_ hello: PeerHello, _ socket: PeerSocket, _ now_ns: UInt64) throws(PeerFrameError) {
    guard socket.phase == .introduced else { throw PeerFrameError("duplicate handshake") }
    if socket.isDialled {
      // What is wrong with the other side is no reason for this member to end.
      if let refusal = objection(to: hello) { return refused(PeerRefusal(.other, refusal.text), socket) }
      socket.life = hello.life
      return opened(socket, now_ns)
    }
    guard hello.channel != .question else { return answerQuestion(socket) }
    socket.peer = hello.from
    if let refusal = objection(to: hello) ?? links[hello.from]?.objection(toLife: hello.life, now_ns: now_ns) {
      logger.warning(
        "rejected a peer", metadata: ["remote-peer-id": "\(String(hello.from, radix: 16))", "why": "\(refusal.text)"])
      socket.send(.refusal) { $0 += refusal.bytes }
      return socket.phase = .ending
    }
    var answer = PeerHello(clusterID: identity.clusterID, from: identity.memberID, to: hello.from)
    (answer.channel, answer.life, answer.diskID) = (hello.channel, life, diskID)
    socket.send(.hello) { $0 += answer.bytes }
    socket.phase = .open
    learn(from: hello)
    links[hello.from]?.dialSoon()
    careDue_ns = 0
    if hello.channel == .data { events.append(.met(hello.from)) }
  }

  private func opened(_ socket: PeerSocket, _ now_ns: UInt64) {
    socket.phase = .open
    guard let link = links[socket.peer] else { return }
    link.connected(Int(socket.channel.rawValue))
    guard link.isUp, link.activeSince_ns == 0 else { return }
    link.activeSince_ns = max(now_ns, 1)
    link.complaint = ""
    link.figures.isActive.store(true, ordering: .relaxed)
    logger.info("established connection with peer", metadata: ["remote-peer-id": "\(String(link.peer, radix: 16))"])
  }

  private var memberList: [UInt8] {
    var list = MemberResponse()
    list.members = table.members
    return list.encoded()
  }

  /// A member that has nothing yet, or was away while the leader joined or moved, can't catch up before it knows where to answer: whoever
  /// reaches it tells.
  private func learn(from hello: PeerHello) {
    guard let list = hello.members.withUnsafeBytes({ try? MemberResponse($0) }) else { return }
    if table.records.isEmpty { return show(MemberTable(founders: list.members.map { MemberRecord($0) })) }
    guard hello.from != identity.memberID, let own = list.members.first(where: { $0.id == hello.from }) else { return }
    if links[own.id] == nil, links.count < table.records.count + PeerNetwork.strangersMax {
      links[own.id] = PeerLink(own.id, [])
    }
    links[own.id]?.toldURLs = own.peerURLs
  }

  private func answerQuestion(_ socket: PeerSocket) {
    var answer = PeerHello(clusterID: identity.clusterID, from: identity.memberID, to: 0)
    answer.channel = .question
    answer.members = memberList
    socket.send(.hello) { $0 += answer.bytes }
    socket.phase = .ending
  }

  /// Why nothing is to be had to do with the other side.
  private func objection(to hello: PeerHello) -> PeerRefusal? {
    guard hello.clusterID == identity.clusterID else {
      return PeerRefusal(
        .otherCluster,
        "cluster ID mismatch: \(String(hello.clusterID, radix: 16)) is not \(String(identity.clusterID, radix: 16))")
    }
    guard hello.to == identity.memberID else {
      return PeerRefusal(.other, "member ID mismatch: the peer URL belongs to another member")
    }
    guard !table.removed.contains(hello.from) else {
      return PeerRefusal(.removed, "the member has been permanently removed from the cluster")
    }
    guard let known = table[hello.from] else {
      // Who decides alone knows all members. Any other may have to hear of a new one first.
      guard table.config.isAlone(identity.memberID) else { return nil }
      return PeerRefusal(.other, "not a member of this cluster: add it with needletailctl member add")
    }
    guard known.diskID != 0, known.diskID != hello.diskID else { return nil }
    return PeerRefusal(
      .wiped,
      "member \(String(hello.from, radix: 16)) has a different data directory than before, so its votes and log "
        + "entries are lost. Remove this member, and add it again")
  }

  private func refused(_ refusal: PeerRefusal, _ socket: PeerSocket) {
    events.append(.refused(refusal, by: socket.peer))
    if let link = links[socket.peer] { complainOnce(link, refusal.text) }
    socket.fail()
  }

  private func complainOnce(_ link: PeerLink, _ why: String) {
    guard link.complaint != why else { return }
    link.complaint = why
    logger.error(
      "a peer rejected this member", metadata: ["remote-peer-id": "\(String(link.peer, radix: 16))", "why": "\(why)"])
  }
}
