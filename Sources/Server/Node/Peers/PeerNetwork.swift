// The sockets to other members. It moves bytes and frames, and `PeerTable` in the core decides what to do with them.
import CNeedletail
import Glibc
import Logging
import NeedletailMember
import NeedletailServices
import NeedletailTransport

/// Used by the consensus thread, which polls these sockets together with the log's completions.
final class PeerNetwork {
  /// A socket's poller tag is its ID. Listeners' tags start at this value.
  private static let firstListener: UInt64 = 1 << 63
  /// In addition to four sockets per peer.
  private static let socketsMax = 64

  private let context: ServiceContext
  private let poller: Poller
  private var listeners: [PeerListener]
  private let security: PeerSecurity?
  private let tlsAcceptor: PeerTLSAcceptor?
  private let arrivals: PeerArrivals
  @exclusivity(unchecked) private var sockets: [UInt32: PeerSocket] = [:]
  /// Sockets that may have something to send, or may have failed. A turn uses few of a member's sockets.
  @exclusivity(unchecked) private var touched: [PeerSocket] = []
  private var lastSocket: UInt32 = 0
  private let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 4096)
  @exclusivity(unchecked) private var events: [PeerEvent] = []

  init(_ listeners: [PeerListener], _ security: PeerSecurity?, _ poller: Poller, _ context: ServiceContext) {
    (self.listeners, self.security, self.poller, self.context) = (listeners, security, poller, context)
    tlsAcceptor = security.map(PeerTLSAcceptor.init)
    arrivals = PeerArrivals(wake: context.inbox.wake)
    for (place, listener) in listeners.enumerated() {
      _ = nt_set_blocking(listener.descriptor, 0)
      guard !poller.add(listener.descriptor, tag: Self.firstListener + UInt64(place)) else { continue }
      context.logger.error("cannot listen on a peer URL: out of memory, or fs.epoll.max_user_watches is too low")
    }
  }

  deinit {
    close()
    room.deallocate()
  }

  func close() {
    arrivals.end()
    for listener in listeners { Glibc.close(listener.descriptor) }
    (listeners, sockets, touched) = ([], [:], [])
  }

  // MARK: Effects

  func perform(_ effect: PeerEffect) {
    switch effect {
    case .dial(let line, let url): PeerDialer.dial(url, security) { [arrivals] in arrivals.post(.dialed(line, $0)) }
    case .accept(let connection, let peer):
      sockets[connection.rawValue]?.phase = .open
      sockets[connection.rawValue]?.figures = context.status.peers[peer]
    case .send(let connection, let message):
      let socket = sockets[connection.rawValue]
      if let socket { touch(socket) }
      guard let socket, !socket.hasFailed, message.fits(behind: socket.backlog) else {
        if case .raft(let lost) = message { return events.append(.sendFailed(lost)) }
        socket?.fail()
        return
      }
      socket.send(message)
    case .finish(let connection):
      guard let socket = sockets[connection.rawValue] else { return }
      socket.phase = .ending
      touch(socket)
    case .close(let connection):
      guard let socket = sockets[connection.rawValue] else { return }
      // A removed leader's last messages carry the commit of its removal.
      socket.flush()
      remove(socket)
    }
  }

  /// Sends what the effects have queued, and closes what has failed.
  func flush() {
    if security != nil {
      for socket in sockets.values { if let why = socket.cipher?.revocation() { fail(socket, "\(why)") } }
    }
    while let socket = touched.popLast() {
      socket.isTouched = false
      if !socket.isSettled, sockets[socket.id] != nil { settle(socket) }
    }
  }

  private func touch(_ socket: PeerSocket) {
    if !socket.isTouched { touched.append(socket) }
    socket.isTouched = true
  }

  private func settle(_ socket: PeerSocket) {
    socket.flush()
    if socket.awaitsRoom != socket.wantsToSend {
      socket.awaitsRoom.toggle()
      if !poller.set(socket.descriptor, tag: UInt64(socket.id), awaitsRoom: socket.awaitsRoom) { socket.fail() }
    }
    guard socket.hasFailed else { return }
    remove(socket)
    // With TLS 1.3, the dialer has finished its handshake before the other side checks its certificate.
    events.append(.closed(ConnectionID(socket.id), why: socket.cipher?.failure?.description))
  }

  private func remove(_ socket: PeerSocket) {
    sockets[socket.id] = nil
    poller.remove(socket.descriptor)
  }

  private func fail(_ socket: PeerSocket, _ why: String) {
    let peer = String(socket.figures?.id ?? 0, radix: 16)
    context.logger.warning("closed a peer connection", metadata: ["why": "\(why)", "peer": "\(peer)"])
    socket.fail()
    touch(socket)
  }

  // MARK: Events

  /// Whether failed effects have left events that the core has not received.
  var hasEvents: Bool { !events.isEmpty }

  func receive(_ ready: UnsafeBufferPointer<epoll_event>) -> [PeerEvent] {
    for arrival in arrivals.take() {
      switch arrival {
      case .accepted(let connection): if hasRoom { read(add(connection, nil)) }
      case .dialed(let line, .success(let connection)): read(add(connection, line))
      case .dialed(let line, .failure(let error)): events.append(.dialFailed(line, why: error.description))
      }
    }
    for event in ready where event.data.u64 != Poller.signal {
      if event.data.u64 >= Self.firstListener {
        accept(listeners[Int(event.data.u64 - Self.firstListener)])
      } else if let socket = sockets[UInt32(event.data.u64)] {
        read(socket)
      }
    }
    defer { events = [] }
    return events
  }

  private var hasRoom: Bool { sockets.count < Self.socketsMax + 4 * context.status.peers.all.count }

  private func accept(_ listener: PeerListener) {
    while case let descriptor = nt_accept(listener.descriptor), descriptor >= 0 {
      let connection = PeerConnection(descriptor)
      guard hasRoom else { continue }
      if listener.isSecure {
        tlsAcceptor?.greet(connection) { [arrivals] in arrivals.post(.accepted($0)) }
      } else {
        _ = add(connection, nil)
      }
    }
  }

  private func add(_ connection: PeerConnection, _ line: PeerLine?) -> PeerSocket {
    repeat { lastSocket &+= 1 } while UInt64(lastSocket) == Poller.signal || sockets[lastSocket] != nil
    let socket = PeerSocket(id: lastSocket, connection, isDialed: line != nil)
    sockets[socket.id] = socket
    touch(socket)
    if !poller.add(socket.descriptor, tag: UInt64(socket.id)) { socket.fail() }
    events.append(.connected(ConnectionID(socket.id), line))
    return socket
  }

  private func read(_ socket: PeerSocket) {
    let (connection, before) = (ConnectionID(socket.id), events.count)
    let (isOpen, hasRead) = socket.receive(room)
    do throws(PeerError) {
      if socket.phase == .unknown { identify(socket) }
      while socket.hasFrames, let message = try socket.nextMessage() { events.append(.received(connection, message)) }
    } catch {
      fail(socket, error.description)
    }
    if hasRead, events.count == before { events.append(.heard(connection)) }
    // A requested HTTP response is still sent after the client closes its side.
    if !isOpen, socket.phase != .ending { socket.fail() }
    if !socket.isSettled { touch(socket) }
  }

  /// Distinguishes members from HTTP clients.
  private func identify(_ socket: PeerSocket) {
    guard let isMember = socket.takePreface() else { return }
    guard !isMember else { return socket.phase = .handshake }
    guard let page = PeerEndpoints().respond(socket.text, context.status.members.table, context.store.identity) else {
      return
    }
    socket.send(text: page)
    socket.phase = .ending
  }
}
