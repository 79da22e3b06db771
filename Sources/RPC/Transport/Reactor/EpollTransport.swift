// The epoll transport: one receive per ready socket, one send per connection and batch.
//
// `wait` performs all receives of a batch, consecutively into one arena, before the handler decodes any of them. Every
// request is therefore received before the handler pins its snapshot.

import CNeedletail
import Glibc

@usableFromInline
package struct EpollTransport: Transport {
  @usableFromInline
  package var table: ConnectionTable
  @usableFromInline
  package let mailbox: Mailbox
  private let epoll: Int32
  private var listeners: Listeners
  private var busyPoll: BusyPoll
  private let timer: SweepTimer

  private let events: UnsafeMutablePointer<epoll_event>
  private(set) var eventCount = 0
  private var eventNext = 0

  /// The input of this batch. `arrivals` locates each connection's bytes in the arena.
  private let arena: UnsafeMutableRawPointer
  private var arenaUsed = 0
  private let arrivals: UnsafeMutablePointer<(connection: ConnectionPointer, offset: Int, count: Int)>
  private var arrivalCount = 0
  private var arrivalNext = 0
  private var resumedLeft = 0

  private static let eventCapacity = 256
  private static let arenaSize = 512 << 10
  /// A socket is read only when at least this much of the arena is free.
  private static let receiveRoom = 64 << 10
  private static let mailboxTag: UInt64 = 1 << 63
  private static let timerTag: UInt64 = 1 << 63 | 1
  private static let listenerTag: UInt64 = 1 << 62

  /// The transport takes ownership of `listeners` and closes them.
  package init(
    group: ReactorGroup, index: Int, listeners: [Int32], limits: ReactorLimits
  ) throws(ReactorError) {
    epoll = nt_epoll_create()
    guard epoll >= 0 else { throw ReactorError(call: "epoll_create", code: -epoll) }
    do { timer = try SweepTimer(period_ms: limits.sweep_ms) } catch {
      close(epoll)
      throw error
    }
    mailbox = group.mailbox(index)
    table = ConnectionTable(limits: limits, group: group, index: index)
    self.listeners = Listeners(listeners, group.secure)
    busyPoll = BusyPoll(limit_ns: limits.busyPoll_ns)
    events = .allocate(capacity: EpollTransport.eventCapacity)
    arena = .allocate(byteCount: EpollTransport.arenaSize, alignment: 4096)
    arrivals = .allocate(capacity: EpollTransport.eventCapacity)
    try watch(mailbox.eventDescriptor, EpollTransport.mailboxTag)
    try watch(timer.descriptor, EpollTransport.timerTag)
    for listener in listeners {
      try watch(listener, EpollTransport.listenerTag | UInt64(UInt32(bitPattern: listener)))
    }
  }

  /// Edge-triggered: see `Mailbox` and `Listeners` for the reasons.
  private func watch(_ descriptor: Int32, _ tag: UInt64) throws(ReactorError) {
    let rc = nt_epoll_add(epoll, descriptor, EPOLLIN.rawValue | EPOLLET.rawValue, tag)
    if rc < 0 { throw ReactorError(call: "epoll_ctl", code: -rc) }
  }

  // MARK: - Input

  @usableFromInline
  package mutating func wait() throws(ReactorError) -> Bool {
    if table.hasStopped { return false }
    arrivalCount = 0
    arrivalNext = 0
    arenaUsed = 0
    if eventNext == eventCount { try poll() }
    table.beginBatch()
    while eventNext < eventCount {
      // Events that find the arena full are served by the next batch.
      if arenaUsed > EpollTransport.arenaSize - EpollTransport.receiveRoom { break }
      let event = events[eventNext]
      eventNext &+= 1
      serve(event.data.u64, event.events)
    }
    resumedLeft = table.resumedCount
    table.counters.add(.batches)
    return true
  }

  private mutating func poll() throws(ReactorError) {
    var n: Int32 = 0
    let sleep_ms = listeners.sleep_ms(table.sleep_ms(), table.now_ms)
    let polled_ns = busyPoll.wait(sleep_ms: timer.timeout(sleep_ms)) { [epoll, events] in
      n = nt_epoll_wait(epoll, events, Int32(EpollTransport.eventCapacity), $0)
      return n != 0
    }
    table.migration.countPolling(polled_ns)
    guard n >= 0 else { throw ReactorError(call: "epoll_wait", code: -n) }
    eventCount = Int(n)
    eventNext = 0
  }

  @inline(__always)
  private mutating func serve(_ tag: UInt64, _ ready: UInt32) {
    if _slowPath(tag >= EpollTransport.listenerTag) {
      if tag == EpollTransport.timerTag { return timer.acknowledge() }
      if tag != EpollTransport.mailboxTag { listeners.note(Int32(truncatingIfNeeded: tag)) }
      return
    }
    let slot = UInt32(truncatingIfNeeded: tag)
    guard let connection = table.find(slot: slot, generation: UInt32(truncatingIfNeeded: tag >> 32)) else { return }
    if ready & EPOLLOUT.rawValue != 0 { table.touch(connection) }
    if ready & ~EPOLLOUT.rawValue != 0 { receive(connection, ready) }
  }

  @inline(__always)
  private mutating func receive(_ connection: ConnectionPointer, _ ready: UInt32) {
    if connection.pointee.interest & EPOLLIN.rawValue == 0 {
      // No response can be delivered after these two. An EPOLLIN has waited for the arena since before the throttling.
      if ready & (EPOLLERR.rawValue | EPOLLHUP.rawValue) != 0 { table.kill(connection) }
      return
    }
    let n = nt_receive(connection.pointee.descriptor, arena + arenaUsed, EpollTransport.receiveRoom)
    if _fastPath(n > 0) {
      arrivals[arrivalCount] = (connection, arenaUsed, n)
      arrivalCount &+= 1
      arenaUsed = (arenaUsed &+ n &+ 63) & ~63
      table.countReceived(n, on: connection)
    } else if n == 0 {
      connection.pointee.flags.insert(.peerFinished)
      arrivals[arrivalCount] = (connection, arenaUsed, 0)
      arrivalCount &+= 1
    } else if n != -Int(EAGAIN) {
      table.kill(connection)
    }
  }

  @usableFromInline
  package mutating func next() -> Arrival? {
    while arrivalNext < arrivalCount {
      let (connection, offset, count) = arrivals[arrivalNext]
      arrivalNext &+= 1
      let chunk = UnsafeRawBufferPointer(start: arena + offset, count: count)
      if _slowPath(connection.pointee.flags.contains(.secure)), count > 0 {
        guard let arrival = table.decrypted(connection, chunk) else { continue }
        return arrival
      }
      return Arrival(connection: connection, chunk: chunk, buffer: -1)
    }
    guard resumedLeft > 0 else { return nil }
    resumedLeft -= 1
    guard let connection = table.takeResumed() else { return nil }
    return Arrival(connection: connection, chunk: UnsafeRawBufferPointer(start: nil, count: 0), buffer: -1)
  }

  @usableFromInline
  package var place: UInt32 { UInt32(truncatingIfNeeded: arrivalNext) }

  @usableFromInline
  package mutating func peek(_ place: inout UInt32) -> Arrival? {
    while place < UInt32(truncatingIfNeeded: arrivalCount) {
      let (connection, offset, count) = arrivals[Int(place)]
      place &+= 1
      guard count > 0 else { continue }
      return table.preview(connection, UnsafeRawBufferPointer(start: arena + offset, count: count))
    }
    return nil
  }

  @usableFromInline
  package mutating func finished(_ arrival: Arrival) {}

  // MARK: - Accepting

  private mutating func accept() {
    while let accepted = listeners.next(&table) { adopt(accepted) }
  }

  @usableFromInline
  package mutating func adopt(_ accepted: AcceptedSocket) {
    if let connection = table.open(accepted) { watch(connection) }
  }

  @usableFromInline
  package mutating func depart(_ connection: ConnectionPointer) {
    _ = nt_epoll_remove(epoll, connection.pointee.descriptor)
    table.depart(connection)
  }

  @usableFromInline
  package mutating func arrive(_ mail: UnsafeMutablePointer<Mail>) -> ConnectionPointer? {
    guard let connection = table.arrive(mail) else { return nil }
    watch(connection)
    return connection
  }

  private mutating func watch(_ connection: ConnectionPointer) {
    let rc = nt_epoll_add(epoll, connection.pointee.descriptor, EPOLLIN.rawValue, tag(connection))
    connection.pointee.interest = EPOLLIN.rawValue
    if rc < 0 {
      table.post(.acceptFailed(-rc))
      table.kill(connection)
    }
  }

  private func tag(_ connection: ConnectionPointer) -> UInt64 {
    UInt64(connection.pointee.generation) << 32 | UInt64(connection.pointee.slot)
  }

  @usableFromInline
  package mutating func closeListeners() {
    for i in 0..<listeners.count { _ = nt_epoll_remove(epoll, listeners.descriptor(i)) }
    listeners.close()
  }

  // MARK: - Output

  @usableFromInline
  package mutating func flush() {
    if _slowPath(listeners.hasNews) { accept() }
    while let connection = table.takeTouched() {
      table.killIfBroken(connection)
      if _fastPath(connection.pointee.flags.isDisjoint(with: [.dead, .secure])) {
        send(connection)
      } else if !connection.pointee.flags.contains(.dead) {
        sendEncrypted(connection)
      }
      table.settle(connection)
      if _slowPath(connection.pointee.flags.contains(.dead)) {
        // `settle` may have put the connection on the touched list again. Bury it only once it is off that list.
        if !connection.pointee.flags.contains(.touched) { table.bury(connection) }
        continue
      }
      if _slowPath(connection.pointee.flags.contains(.moving)), table.offerMove(connection) { continue }
      updateInterest(connection)
    }
  }

  @inline(__always)
  private mutating func send(_ connection: ConnectionPointer) {
    while true {
      if connection.pointee.sending.isEmpty {
        if connection.pointee.output.isEmpty { return }
        swap(&connection.pointee.sending, &connection.pointee.output)
        connection.pointee.sent = 0
      }
      if !table.push(connection) { return }
    }
  }

  @inline(never)
  private mutating func sendEncrypted(_ connection: ConnectionPointer) {
    while table.seal(connection) { if !table.push(connection) { return } }
  }

  private mutating func updateInterest(_ connection: ConnectionPointer) {
    var wanted: UInt32 = connection.pointee.backlog > 0 ? EPOLLOUT.rawValue : 0
    if table.wantsInput(connection) { wanted |= EPOLLIN.rawValue }
    if _fastPath(wanted == connection.pointee.interest) { return }
    connection.pointee.interest = wanted
    if nt_epoll_modify(epoll, connection.pointee.descriptor, wanted, tag(connection)) < 0 { table.kill(connection) }
  }

  @usableFromInline
  package mutating func endAll(_ closed: (ConnectionPointer) -> Void) -> Int {
    closeListeners()
    let cutOff = table.free(closed)
    close(epoll)
    listeners.free()
    timer.close()
    events.deallocate()
    arena.deallocate()
    arrivals.deallocate()
    return cutOff
  }
}
