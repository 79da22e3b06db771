// Delays the traffic between the members of a cluster. Each member advertises one of the relay's ports as its peer URL.
//
// The relay is two threads of the benchmark, so it needs no privileges and cannot outlive it. One delivers bytes. The
// other accepts connections, because finding out who has dialed can take milliseconds.
import CNeedletail
import Glibc
import NeedletailSystem
import Synchronization

/// Sendable: the threads share only `state`.
final class Relay: @unchecked Sendable {
  private struct State {
    var connections: [RelayedConnection] = []
    /// The process of each member; 0 before its start.
    var processes: [Int32]
    /// The site of each member. Nothing is delayed until the members are placed.
    var sites: [Site]?
    var timing = RelayTiming()
    var strangers = 0
    var isStopping = false
  }

  /// The port that each member advertises.
  let ports: [UInt16]
  private let listeners: [Int32]
  /// The port on which each member listens.
  private let destinations: [UInt16]
  private let rtt: RoundTrips
  private let state: Mutex<State>
  /// Wakes the delivering thread.
  private let change = nt_eventfd()
  /// Unlike the timeout of a system call, it has no slack.
  private let timer = timerfd_create(CLOCK_MONOTONIC, Int32(TFD_CLOEXEC))
  private var threads: [Thread] = []

  /// The threads inherit the CPUs of the caller, which are the client's. The caller must call `stop`.
  init(to destinations: [UInt16], rtt: RoundTrips) throws {
    (self.destinations, self.rtt) = (destinations, rtt)
    listeners = try destinations.map { _ in try listenOnLoopback(port: 0) }
    ports = listeners.map { UInt16(nt_local_port($0)) }
    state = Mutex(State(processes: destinations.map { _ in 0 }))
    guard change >= 0, timer >= 0 else { throw BenchError("cannot start the relay: too many open files") }
    threads.append(try Thread("relay") { [self] in deliver() })
    threads.append(try Thread("relay-accept") { [self] in accept() })
  }

  func stop() {
    guard !threads.isEmpty else { return }
    state.withLock { $0.isStopping = true }
    nt_eventfd_signal(change)
    // This wakes the accepting thread.
    for listener in listeners { shutdown(listener, Int32(SHUT_RDWR)) }
    for thread in exchange(&threads, with: []) { thread.join() }
    state.withLock { $0.connections = [] }
    for descriptor in listeners + [change, timer] { close(descriptor) }
  }

  func register(member: Int, process: Int32) { state.withLock { $0.processes[member] = process } }

  /// Also changes the delays of the open connections.
  func place(_ sites: [Site]) {
    state.withLock { state in
      state.sites = sites
      for connection in state.connections { connection.delay = delay(connection.dialer, connection.listener, sites) }
    }
  }

  /// The timing since the last call.
  func takeTiming() -> RelayTiming {
    var timing = state.withLock { exchange(&$0.timing, with: RelayTiming()) }
    (timing.withinSite.asked, timing.betweenSites.asked) = (rtt.withinSite, rtt.betweenSites)
    return timing
  }

  /// Whether it has closed a connection because it found no member at the other end.
  var hasMetStrangers: Bool { state.withLock { $0.strangers > 0 } }

  private func delay(_ one: Int, _ other: Int, _ sites: [Site]?) -> UInt64 {
    guard let sites, one != other else { return 0 }
    return (sites[one] == sites[other] ? rtt.withinSite : rtt.betweenSites) / 2
  }

  // MARK: Delivering

  /// A sleep ends some tens of microseconds late. The end of a short delay is therefore polled.
  private static func wakeUp(for connection: RelayedConnection) -> UInt64 {
    connection.due - (connection.delay < 1_000_000 ? 80_000 : 0)
  }

  private func deliver() {
    let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 16)
    defer { buffer.deallocate() }
    var polled = [change, timer].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
    while let wakeUp = state.withLock({ $0.isStopping ? nil : turn(&$0, &polled, buffer) }) {
      let isDue = wakeUp <= nanoseconds()
      if !isDue {
        let time = timespec(tv_sec: Int(wakeUp / 1_000_000_000), tv_nsec: Int(wakeUp % 1_000_000_000))
        var setting = itimerspec(it_interval: timespec(), it_value: time)
        timerfd_settime(timer, Int32(TFD_TIMER_ABSTIME), &setting, nil)
      }
      poll(&polled, nfds_t(polled.count), isDue ? 0 : -1)
      var signals: UInt64 = 0
      if polled[0].revents != 0 { _ = read(change, &signals, 8) }
    }
  }

  /// Handles the events in `polled`, and replaces them with what to wait for next. Returns when to wake up.
  private func turn(_ state: inout State, _ polled: inout [pollfd], _ buffer: UnsafeMutableRawBufferPointer) -> UInt64 {
    // Only this thread removes connections, and new ones are appended, so the indexes still match.
    for (index, one) in polled.dropFirst(2).enumerated() where one.revents != 0 {
      state.connections[index / 2].handle(index % 2, events: Int32(one.revents), buffer: buffer)
    }
    for connection in state.connections {
      let link = connection.delay == rtt.betweenSites / 2 ? \RelayTiming.betweenSites : \.withinSite
      connection.deliver { late in
        state.timing[keyPath: link].deliveries += 1
        state.timing[keyPath: link].late += late
      }
    }
    state.connections.removeAll(where: \.isOver)
    polled.removeLast(polled.count - 2)
    for connection in state.connections { for side in 0..<2 { polled.append(connection.interest(side)) } }
    return state.connections.reduce(.max) { min($0, Self.wakeUp(for: $1)) }
  }

  // MARK: Accepting

  private var isStopping: Bool { state.withLock { $0.isStopping } }

  private func accept() {
    var polled = listeners.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
    while poll(&polled, nfds_t(polled.count), -1) >= 0 || errno == EINTR, !isStopping {
      for member in polled.indices where polled[member].revents != 0 {
        let socket = nt_accept(listeners[member])
        // Without a free descriptor, the listener stays readable.
        if socket >= 0 { join(socket, to: member) } else { usleep(10_000) }
      }
    }
  }

  private func join(_ accepted: Int32, to member: Int) {
    guard let outgoing = try? connectToLoopback(port: destinations[member]) else { return _ = close(accepted) }
    guard let dialer = dialer(of: accepted, to: member) else { return _ = (close(accepted), close(outgoing)) }
    state.withLock { state in
      let delay = delay(dialer, member, state.sites)
      state.connections.append(
        RelayedConnection(dialer: (dialer, accepted), listener: (member, outgoing), delay: delay, now: nanoseconds()))
    }
    nt_eventfd_signal(change)
  }

  /// Tries again, because the kernel's table may skip a socket, and a member can dial before it is registered.
  private func dialer(of accepted: Int32, to member: Int) -> Int? {
    var (address, length) = (sockaddr_in(), socklen_t(MemoryLayout<sockaddr_in>.size))
    _ = withUnsafeMutableBytes(of: &address) {
      getpeername(accepted, $0.assumingMemoryBound(to: sockaddr.self).baseAddress, &length)
    }
    var isOpen = false
    for pause in [0, 1_000, 10_000] as [useconds_t] {
      usleep(pause)
      // A member that has given up dials again. Time spent on its old connections would only make it give up again.
      guard !Self.isClosedByPeer(accepted) else { return nil }
      let inode = SocketOwner.inode(from: address.sin_port.bigEndian, to: ports[member])
      isOpen = inode != nil
      let processes = state.withLock { $0.processes }
      if let inode, let dialer = SocketOwner.index(ofOwner: inode, among: processes) { return dialer }
    }
    if isOpen { state.withLock { $0.strangers += 1 } }
    return nil
  }

  private static func isClosedByPeer(_ socket: Int32) -> Bool {
    // POLLRDHUP, which Glibc's module does not export.
    var polled = pollfd(fd: socket, events: 0x2000, revents: 0)
    return poll(&polled, 1, 0) > 0
  }
}
