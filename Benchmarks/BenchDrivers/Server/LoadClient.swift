// One client thread's connections over epoll, each with up to `depth` requests in flight. Requests that are ready at
// the same time share one send. Every response is checked.
import CNeedletail
import Glibc
import NeedletailSystem

final class LoadClient<Wire: ServerWire> {
  struct Slot {
    var index: Int
    var operation: ServerOperation
    /// When the request was sent, or was due.
    var since: UInt64
    var isMiss = false
  }

  /// Its properties are constants, so that a response retains none of them.
  private final class Link {
    let connection: ServerConnection<Wire>
    let slots: UnsafeMutableBufferPointer<Slot?>
    @exclusivity(unchecked) var awaitsWritable = false

    init(_ connection: ServerConnection<Wire>, depth: Int) {
      self.connection = connection
      slots = .allocate(capacity: depth)
      slots.initialize(repeating: nil)
    }

    deinit { slots.deallocate() }

    @inline(__always)
    func issue(_ operation: ServerOperation, slot: Int, at time: UInt64) {
      slots[slot] = Slot(index: slot, operation: operation, since: time)
      connection.wire.write(operation, slot: slot, to: &connection.channel.output)
    }
  }

  /// Receives a finished request with its connection's number. It may return the next request for the slot, whose time
  /// starts `now`, shortly before the send.
  typealias Completion = (Int, Slot, _ isSuccess: Bool) -> ServerOperation?

  let depth: Int
  let gate: TargetGate?
  @exclusivity(unchecked) var source: OperationSource
  /// The part of the gate's remaining puts that this client leaves for later runs.
  @exclusivity(unchecked) var reservedPuts = 0
  /// Count failed requests and replace lost connections, instead of failing the run.
  var toleratesErrors = false
  /// Nil unless the run is scripted.
  @exclusivity(unchecked) var checksum: UInt64?
  /// The time at which the current responses were received.
  @exclusivity(unchecked) var now: UInt64 = 0
  private let access: ServerAccess
  @exclusivity(unchecked) private var links: [Link] = []
  @exclusivity(unchecked) private var spare = (input: OutBuffer(), output: OutBuffer())
  private let poll: Int32
  /// epoll_pwait2 needs Linux 5.11, and older container runtimes deny it.
  private var hasPreciseWait = true
  private let events: UnsafeMutableBufferPointer<epoll_event>

  /// `numbers` are the indexes of this thread's connections among all connections of the load.
  init(
    _ access: ServerAccess, connections numbers: Range<Int>, depth: Int, source: OperationSource,
    gate: TargetGate? = nil
  ) throws {
    (self.access, self.depth, self.source, self.gate) = (access, depth, source, gate)
    events = .allocate(capacity: numbers.count)
    poll = epoll_create1(Int32(EPOLL_CLOEXEC))
    guard poll >= 0 else { throw ConnectionError(call: "epoll_create1") }
    for number in numbers {
      let address = access.addresses[number % access.addresses.count]
      links.append(Link(try ServerConnection(access, address, depth: depth), depth: depth))
      try watch(links.count - 1, EPOLL_CTL_ADD)
    }
  }

  deinit {
    close(poll)
    events.deallocate()
    spare.input.free()
    spare.output.free()
  }

  var connectionCount: Int { links.count }
  var roundTrip: UInt64 { access.roundTrip }

  /// The requests in flight.
  var pending: [Slot] { links.flatMap { $0.slots.compactMap { $0 } } }

  // MARK: Requests

  /// Whether one more request may be sent. An admitted put counts towards a target's write limit.
  @inline(__always)
  func admits(_ operation: ServerOperation) -> Bool {
    guard let gate else { return true }
    guard operation.test == .put || operation.writesBack else { return !gate.isClosed }
    return (reservedPuts == 0 || gate.remainingPuts > reservedPuts)
      && gate.admitsPut(bytes: Record.length(of: operation.id))
  }

  /// Writes a request into a free slot of a connection. The next flush sends it.
  @inline(__always)
  func issue(_ operation: ServerOperation, _ number: Int, slot: Int, at time: UInt64) {
    links[number].issue(operation, slot: slot, at: time)
  }

  func flush(_ number: Int) throws {
    let link = links[number]
    // epoll reports the lost connection next.
    do { try link.connection.channel.flush() } catch is ConnectionError where toleratesErrors {}
    guard link.connection.channel.hasUnsent != link.awaitsWritable else { return }
    link.awaitsWritable.toggle()
    try watch(number, EPOLL_CTL_MOD)
  }

  private func watch(_ number: Int, _ operation: Int32) throws {
    let wanted = EPOLLIN.rawValue | (links[number].awaitsWritable ? EPOLLOUT.rawValue : 0)
    var event = epoll_event(events: wanted, data: epoll_data_t(u64: UInt64(number)))
    guard epoll_ctl(poll, operation, links[number].connection.channel.socket, &event) == 0 else {
      throw BenchError("epoll_ctl: \(systemMessage(errno))")
    }
  }

  // MARK: Responses

  /// Waits for the sockets, and calls `done` for each finished request. False on timeout.
  @inline(__always)
  func wait(nanoseconds pause: UInt64, _ done: Completion) throws -> Bool {
    let ready = readyEvents(within: pause)
    if ready < 0, errno != EINTR { throw BenchError("epoll_wait: \(systemMessage(errno))") }
    for i in 0..<max(0, Int(ready)) {
      let number = Int(events[i].data.u64)
      links[number].connection.channel.exchangeEmptyBuffers(with: &spare)
      do { try receive(number, done) } catch is ConnectionError where toleratesErrors {
        for slot in try reconnect(number) {
          if let next = done(number, slot, false) { issue(next, number, slot: slot.index, at: now) }
        }
      }
      try flush(number)
      links[number].connection.channel.exchangeEmptyBuffers(with: &spare)
    }
    return ready != 0
  }

  @inline(__always)
  private func readyEvents(within pause: UInt64) -> Int32 {
    var timeout = timespec(tv_sec: Int(pause / 1_000_000_000), tv_nsec: Int(pause % 1_000_000_000))
    let count = Int32(events.count)
    if timeout.tv_nsec == 0 { return epoll_wait(poll, events.baseAddress, count, Int32(timeout.tv_sec * 1_000)) }
    if hasPreciseWait {
      let ready = epoll_pwait2(poll, events.baseAddress, count, &timeout, nil)
      guard ready < 0, errno == ENOSYS || errno == EPERM else { return ready }
      hasPreciseWait = false
    }
    // One `fd_set` holds only 1,024 descriptors.
    var sets = [fd_set](repeating: fd_set(), count: Int(poll) / 1024 + 1)
    sets.withUnsafeMutableBytes { $0[Int(poll) / 8] = 1 << (poll % 8) }
    let ready = pselect(poll + 1, &sets, nil, nil, &timeout, nil)
    return ready > 0 ? epoll_wait(poll, events.baseAddress, count, 0) : ready
  }

  @inline(__always)
  private func receive(_ number: Int, _ done: Completion) throws {
    let link = links[number]
    guard try link.connection.channel.receive() else { throw ConnectionError("the server closed a connection") }
    now = nanoseconds()
    while let response = try link.connection.nextResponse() {
      guard response.slot < depth, var slot = link.slots[response.slot].take() else {
        throw BenchError("a response without a request")
      }
      let isSuccess = response.status == 0
      if isSuccess { try check(response.body, &slot) } else if !toleratesErrors { throw response.failure }
      if isSuccess, slot.operation.writesBack {
        let put = ServerOperation(test: .put, id: slot.operation.id, step: slot.operation.step)
        link.issue(put, slot: slot.index, at: slot.since)
      } else if let next = done(number, slot, isSuccess) {
        link.issue(next, slot: slot.index, at: now)
      }
    }
  }

  @inline(__always)
  private func check(_ body: UnsafeRawBufferPointer, _ slot: inout Slot) throws {
    if let sum = checksum {
      checksum = sum &+ (try slot.operation.digest(body, isProtobuf: Wire.self != RedisWire.self))
    } else if Record.isKnown {
      try Wire.check(body, slot.operation)
      slot.isMiss = Record.isAbsent(slot.operation.id)
    } else {
      slot.isMiss = try slot.operation.isMiss(body, isProtobuf: Wire.self != RedisWire.self)
    }
  }

  /// Replaces a lost connection with one to any member, and returns the requests that were in flight on it.
  private func reconnect(_ number: Int) throws -> [Slot] {
    let lost = links[number].slots.compactMap { $0 }
    let (addresses, deadline) = (access.addresses + access.fallbacks, nanoseconds() + 10_000_000_000)
    for attempt in number... {
      do {
        links[number] = Link(
          try ServerConnection(access, addresses[attempt % addresses.count], depth: depth), depth: depth)
        break
      } catch  where nanoseconds() < deadline {
        usleep(1_000)
      }
    }
    try watch(number, EPOLL_CTL_ADD)
    now = nanoseconds()
    return lost
  }
}
