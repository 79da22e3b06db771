// Peer connections that behave like TCP: frames arrive whole and in order, or the connection ends. They carry the real
// encoding.

import NeedletailMember
import NeedletailSimulator

/// One end of a connection, with the bytes that it has sent.
final class SimulatedSocket {
  let member: SimulatedMember
  /// The history of the process that owns this end.
  let lineage: Lineage?
  var isOpen = true
  /// An element without bytes marks the end of the stream.
  var outgoing: ArraySlice<(ready_ns: Int64, bytes: [UInt8])> = []
  var backlog = 0
  var hasSentEnd = false
  var isScheduled = false
  /// Bytes of the first frame that a slow link has carried.
  var carried = 0
  var frames = (sent: UInt32(0), received: UInt32(0))

  init(_ member: SimulatedMember) { (self.member, lineage) = (member, member.lineage) }
}

extension SimulatedCluster {
  /// The retry interval on a link that is blocked or rate-limited.
  private static let retry_ns: Int64 = 10_000_000

  func link(_ from: SimulatedMember, _ to: SimulatedMember) -> SimulatedNetwork.Link {
    .init(from: from.number, to: to.number)
  }

  private func post(_ event: PeerEvent, to member: SimulatedMember) {
    guard let process = member.process else { return }
    process.peerEvents.append(event)
    scheduleTurn(member, process)
  }

  // MARK: Effects

  func perform(_ effect: PeerEffect, _ member: SimulatedMember, _ process: SimulatedProcess) {
    switch effect {
    case .dial(let line, let url):
      // A dropped packet costs the whole dial timeout.
      let isDropped = members.contains { $0.url == url && !network.canDial(link(member, $0), now_ns: now_ns) }
      schedule(
        .dialed(line, url: url), member, after: isDropped ? 3 * Int64(options.second_ns) : 2 * network.delay_ns())
    case .accept: break
    case .send(let connection, let message):
      let socket = sockets[Int(connection.rawValue)]
      if case .raft(let lost) = message, !socket.isOpen || socket.backlog >= profile.backlogMax {
        return process.peerEvents.append(.sendFailed(lost))
      }
      if socket.isOpen { send(message, from: Int(connection.rawValue)) }
    case .finish(let connection):
      close(Int(connection.rawValue))
      process.peerEvents.append(.closed(connection, why: nil))
    case .close(let connection): close(Int(connection.rawValue))
    }
  }

  func completeDial(_ line: PeerLine, _ url: String, _ member: SimulatedMember) {
    guard let target = members.first(where: { $0.url == url }), let socket = connect(member, to: target) else {
      return post(.dialFailed(line, why: "connection refused"), to: member)
    }
    post(.connected(ConnectionID(UInt32(socket)), line), to: member)
  }

  /// Returns the dialer's socket. A paused process also accepts connections, because its kernel does.
  private func connect(_ member: SimulatedMember, to target: SimulatedMember) -> Int? {
    guard target.process != nil, network.canDial(link(member, target), now_ns: now_ns) else { return nil }
    sockets += [SimulatedSocket(member), SimulatedSocket(target)]
    post(.connected(ConnectionID(UInt32(sockets.count - 1)), nil), to: target)
    return sockets.count - 2
  }

  private func send(_ message: PeerMessage, from number: Int) {
    var bytes: [UInt8] = []
    sockets[number].frames.sent += 1
    PeerFrame.append(message.kind, sockets[number].frames.sent, to: &bytes) { message.write(to: &$0) }
    enqueue(bytes, number)
  }

  private func enqueue(_ bytes: [UInt8], _ number: Int) {
    let (socket, delay_ns) = (sockets[number], network.delay_ns())
    socket.outgoing.append((now_ns + delay_ns, bytes))
    socket.backlog += bytes.count
    if !socket.isScheduled { transmit(from: number, after: delay_ns) }
  }

  private func close(_ number: Int) {
    sockets[number].isOpen = false
    guard !sockets[number].hasSentEnd else { return }
    sockets[number].hasSentEnd = true
    enqueue([], number)
  }

  /// Closes the member's sockets. `silently` is for a power cut: the peers learn nothing until they reach the machine
  /// again.
  func closeSockets(of member: SimulatedMember, silently: Bool) {
    for number in sockets.indices where sockets[number].member === member && sockets[number].isOpen {
      if silently { sockets[number].isOpen = false } else { close(number) }
    }
  }

  /// Resets the connections that `member` has dialed. Their frames in flight are lost.
  func resetConnections(of member: SimulatedMember) {
    for dialer in stride(from: 0, to: sockets.count, by: 2)
    where sockets[dialer].member === member && sockets[dialer].isOpen {
      for number in [dialer, dialer + 1] {
        let socket = sockets[number]
        faults[.loss] += socket.outgoing.count
        if socket.isOpen { post(.closed(ConnectionID(UInt32(number)), why: "connection reset"), to: socket.member) }
        (socket.isOpen, socket.hasSentEnd, socket.outgoing) = (false, true, [])
      }
    }
  }

  // MARK: Delivery

  private func transmit(from number: Int, after delay_ns: Int64) {
    sockets[number].isScheduled = true
    queue.add(.transmit(socket: number), after: delay_ns)
  }

  func transmit(from number: Int) throws {
    let (socket, receiver) = (sockets[number], sockets[number ^ 1])
    let link = link(socket.member, receiver.member)
    while let (ready_ns, bytes) = socket.outgoing.first {
      guard ready_ns <= now_ns else { return transmit(from: number, after: ready_ns - now_ns) }
      guard network.carries(link, now_ns: now_ns) else { return transmit(from: number, after: Self.retry_ns) }
      if let rate = network.bytesPerSecond(link), socket.carried < bytes.count {
        if socket.carried > 0, receiver.isOpen { post(.heard(ConnectionID(UInt32(number ^ 1))), to: receiver.member) }
        socket.carried += rate * Int(Self.retry_ns) / 1_000_000_000
        return transmit(from: number, after: Self.retry_ns)
      }
      socket.outgoing.removeFirst()
      (socket.backlog, socket.carried) = (socket.backlog - bytes.count, max(0, socket.carried - bytes.count))
      try receive(bytes, at: number ^ 1)
    }
    (socket.isScheduled, socket.outgoing) = (false, [])
  }

  private func receive(_ bytes: [UInt8], at number: Int) throws {
    let (socket, connection) = (sockets[number], ConnectionID(UInt32(number)))
    guard socket.isOpen, !bytes.isEmpty else {
      if socket.isOpen { post(.closed(connection, why: nil), to: socket.member) }
      // A machine that is up resets a connection that it does not know.
      if socket.isOpen || socket.member.process != nil { close(number) }
      return
    }
    socket.frames.received += 1
    guard let frame = try PeerFrame.next(bytes, at: 0, number: socket.frames.received, bodyMax: PeerFrame.bodyMax)
    else {
      throw Violation("a frame is not whole")
    }
    let message = try PeerMessage(frame.kind, bytes[frame.body])
    guard socket.member.process != nil else { return try completeProbe(message, socket.member) }
    try checkHistories(of: message, from: sockets[number ^ 1], to: socket)
    if case .rejection = message { noteRejection(by: sockets[number ^ 1].member, of: socket.member) }
    post(.received(connection, message), to: socket.member)
  }

  // MARK: Joining

  /// A machine without a data directory requests its identity from a member. It retries until a member knows it.
  func probeCluster(for member: SimulatedMember) {
    closeSockets(of: member, silently: false)
    queue.add(.restart(member, life: member.life), after: Int64(options.election_ns))
    let listed = members.filter { machine in member.plan.initialMembers.contains { $0.peerURLs == [machine.url] } }
    guard let target = disaster == nil ? pickMember(&random) : listed.randomElement(using: &random), target !== member,
      let socket = connect(member, to: target)
    else { return }
    var hello = PeerHello(clusterID: 0, from: 0, to: 0)
    hello.channel = .probe
    send(.hello(hello), from: socket)
  }

  private func completeProbe(_ message: PeerMessage, _ member: SimulatedMember) throws {
    closeSockets(of: member, silently: false)
    guard case .hello(let hello) = message, let invitation = try? Bootstrap.invitation(for: member.plan, in: hello)
    else {
      return
    }
    guard invitation.identity.memberID == member.id else {
      // Another history may have a member at the same URL.
      guard disaster == nil else { return }
      throw Violation("\(member) was given another member's ID")
    }
    if member.condition == .sound, !member.isWiped { try start(member, joined: invitation) }
  }
}
