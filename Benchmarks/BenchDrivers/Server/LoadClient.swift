// One client thread's connections over epoll, each with up to `depth` requests in flight, and the closed loop on them.
// Requests that are ready at the same time share one send. Every response is checked.
import CNeedletail
import Glibc
import Histogram

/// How the closed loop ends.
enum LoadLimit {
  /// Every record once, in order.
  case everyRecord
  case duration(nanoseconds: UInt64)
  case until(Signal)
  /// Runs each connection's operations until the closure returns nil. Reads are summed into the checksum instead of
  /// being verified.
  case script((_ connection: Int) -> ServerOperation?)
}

final class LoadClient<Wire: ServerWire> {
  struct Slot {
    var index: Int
    var operation: ServerOperation
    /// When the request was sent, or was due.
    var since: UInt64
    var isMiss = false
  }

  private final class Link {
    @exclusivity(unchecked) var connection: ServerConnection<Wire>
    @exclusivity(unchecked) var slots: [Slot?]
    var awaitsWritable = false

    init(_ connection: ServerConnection<Wire>, depth: Int) {
      self.connection = connection
      slots = Array(repeating: nil, count: depth)
    }
  }

  let depth: Int
  let gate: TargetGate?
  @exclusivity(unchecked) var source: OperationSource
  /// The part of the gate's remaining puts that this client leaves for later runs.
  var reservedPuts = 0
  /// Count failed requests and replace lost connections, instead of failing the run.
  var toleratesErrors = false
  /// Nil unless the run is scripted.
  @exclusivity(unchecked) private var checksum: UInt64?
  /// The time at which the current responses were received.
  @exclusivity(unchecked) private(set) var now: UInt64 = 0
  private let access: ServerAccess
  @exclusivity(unchecked) private var links: [Link] = []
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
  }

  var connectionCount: Int { links.count }
  var roundTrip: UInt64 { access.roundTrip }

  /// The requests in flight.
  var pending: [Slot] { links.flatMap { $0.slots.compactMap { $0 } } }

  // MARK: The closed loop

  func run(_ limit: LoadLimit, interval: UInt64? = nil) throws -> LoadResult {
    let started = nanoseconds()
    var result = LoadResult(start: started, interval: interval)
    var (next, inFlight) = (UInt64(0), 0)
    now = started
    if case .script = limit { checksum = 0 }

    /// Issues the next request in a free slot. Its start time is `now`, shortly before the send.
    func issueNext(_ number: Int, slot: Int) {
      var operation = source.next()
      switch limit {
      case .everyRecord:
        guard next < source.records else { return }
        (operation.id, next) = (next, next + 1)
      case .duration(let length): guard now &- started < length else { return }
      case .until(let flag): guard !flag.isSet else { return }
      case .script(let script):
        guard let scripted = script(number) else { return }
        operation = scripted
      }
      guard admits(operation) else { return result.reachedWriteLimit = true }
      issue(operation, number, slot: slot, at: now)
      inFlight += 1
    }

    for number in links.indices {
      for slot in 0..<depth { issueNext(number, slot: slot) }
      try flush(number)
    }
    while inFlight > 0 {
      let isActive = try wait(nanoseconds: 10_000_000_000) { number, slot, isSuccess in
        result.record(slot.operation.step, since: slot.since, now: now, isSuccess: isSuccess)
        if slot.isMiss { result.misses += 1 }
        inFlight -= 1
        issueNext(number, slot: slot.index)
      }
      guard isActive else { throw BenchError("no response for 10 s with \(inFlight) requests in flight") }
    }
    (result.nanoseconds, result.checksum) = (now &- started, checksum ?? 0)
    return result
  }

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
    let link = links[number]
    link.slots[slot] = Slot(index: slot, operation: operation, since: time)
    link.connection.wire.write(operation, slot: slot, to: &link.connection.channel.output)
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
      throw BenchError("epoll_ctl: \(String(cString: strerror(errno)))")
    }
  }

  // MARK: Responses

  /// Waits for the sockets, and calls `done` with the connection's number for each finished request. False on timeout.
  @inline(__always)
  func wait(nanoseconds pause: UInt64, _ done: (Int, Slot, _ isSuccess: Bool) -> Void) throws -> Bool {
    let ready = readyEvents(within: pause)
    if ready < 0, errno != EINTR { throw BenchError("epoll_wait: \(String(cString: strerror(errno)))") }
    for i in 0..<max(0, Int(ready)) {
      let number = Int(events[i].data.u64)
      do { try receive(number, done) } catch is ConnectionError where toleratesErrors {
        for slot in try reconnect(number) { done(number, slot, false) }
      }
      try flush(number)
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
  private func receive(_ number: Int, _ done: (Int, Slot, Bool) -> Void) throws {
    let link = links[number]
    guard try link.connection.channel.receive() else { throw ConnectionError("the server closed a connection") }
    now = nanoseconds()
    while let response = try link.connection.nextResponse() {
      guard response.slot < depth, var slot = link.slots[response.slot].take() else {
        throw BenchError("a response without a request")
      }
      guard response.status == 0 else {
        guard toleratesErrors else { throw response.failure }
        done(number, slot, false)
        continue
      }
      if let sum = checksum {
        checksum = sum &+ (try slot.operation.digest(response.body, isProtobuf: Wire.self != RedisWire.self))
      } else if Record.isKnown {
        try Wire.check(response.body, slot.operation)
      } else {
        slot.isMiss = try slot.operation.isMiss(response.body, isProtobuf: Wire.self != RedisWire.self)
      }
      if slot.operation.writesBack {
        let put = ServerOperation(test: .put, id: slot.operation.id, step: slot.operation.step)
        issue(put, number, slot: slot.index, at: slot.since)
      } else {
        done(number, slot, true)
      }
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
