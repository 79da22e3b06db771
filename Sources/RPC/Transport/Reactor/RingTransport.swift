// The io_uring transport. Receives stay armed, data arrives in provided buffers, and a batch's operations are submitted
// together with the next wait.
//
// A batch consists of the completions that were present when `wait` returned, and excludes those that arrive during
// decoding. Every request is therefore received before the handler pins its snapshot. A connection's memory is freed
// only after the kernel has completed all its operations.

import CNeedletail
import CUring
import Glibc

@usableFromInline
package struct RingTransport: Transport {
  @usableFromInline
  package var table: ConnectionTable
  @usableFromInline
  package let mailbox: Mailbox
  /// The ring is on the heap and must not move, because liburing keeps pointers into it.
  private let ring: UnsafeMutablePointer<nt_reactor_ring>
  private var listeners: Listeners
  private var busyPoll: BusyPoll
  private let timer: SweepTimer
  /// A poll for the mailbox, the timer or a listener could not be submitted. All are submitted again in the next flush.
  private var mustWatch = false
  /// Whether a multishot receive has been armed since `cancelReceives` last succeeded.
  private var hasMultishotReceives = false

  /// The unprocessed completions of this batch: [head, batchEnd).
  private(set) var head: UInt32 = 0
  private(set) var batchEnd: UInt32 = 0
  private var resumedLeft = 0
  /// Connections whose submission failed. They are retried in the next turn.
  private let retries: UnsafeMutablePointer<ConnectionPointer>
  private var retryCount = 0

  /// The kind of operation that a completion belongs to, in the top four bits of its user data.
  private enum Tag {
    static let receive: UInt64 = 1 << 60
    static let send: UInt64 = 2 << 60
    static let listener: UInt64 = 3 << 60
    static let mail: UInt64 = 4 << 60
    static let cancel: UInt64 = 5 << 60
    static let timer: UInt64 = 6 << 60
    static let mask: UInt64 = 15 << 60
  }

  private static let entries: UInt32 = 1024
  private static let completions: UInt32 = 8192

  /// On success, the transport takes ownership of `listeners` and closes them. Call this on the thread that will use
  /// the ring. Nil if `kind` does not accept this kernel's ring.
  package init?(
    _ kind: ReactorKind, group: ReactorGroup, index: Int, listeners: [Int32], limits: ReactorLimits
  ) throws(ReactorError) {
    ring = try Self.openRing(ReceiveBuffers(reactors: group.count))
    guard kind.accepts(ringFeatures: ring.pointee.ring.features) else {
      Self.close(ring)
      return nil
    }
    do { timer = try SweepTimer(period_ms: limits.sweep_ms) } catch {
      Self.close(ring)
      throw error
    }
    mailbox = group.mailbox(index)
    table = ConnectionTable(limits: limits, group: group, index: index)
    busyPoll = BusyPoll(limit_ns: limits.busyPoll_ns)
    retries = .allocate(capacity: table.capacity)
    self.listeners = Listeners(listeners, group.secure)
    head = nt_ring_head(ring)
    batchEnd = head
    watchAll()
  }

  private static func openRing(_ buffers: ReceiveBuffers) throws(ReactorError) -> UnsafeMutablePointer<nt_reactor_ring>
  {
    let ring = UnsafeMutablePointer<nt_reactor_ring>.allocate(capacity: 1)
    let rc = nt_ring_open(ring, entries, completions, buffers.count, buffers.size)
    guard rc == 0 else {
      ring.deallocate()
      throw ReactorError(call: "io_uring_setup", code: -rc)
    }
    var refused: UnsafePointer<CChar>?
    let code = nt_ring_probe(ring, &refused)
    guard code == 0 else {
      close(ring)
      throw ReactorError(call: refused.map { String(cString: $0) } ?? "io_uring", code: -code)
    }
    return ring
  }

  private static func close(_ ring: UnsafeMutablePointer<nt_reactor_ring>) {
    nt_ring_close(ring)
    ring.deallocate()
  }

  /// Arms multishot polls for the mailbox, the timer and the listeners. A descriptor that is already polled then
  /// reports each event twice, which is harmless.
  private mutating func watchAll() {
    mustWatch = false
    watch(mailbox.eventDescriptor, Tag.mail)
    watch(timer.descriptor, Tag.timer)
    for i in 0..<listeners.count { watch(listeners.descriptor(i), RingTransport.tag(listeners.descriptor(i))) }
  }

  private mutating func watch(_ descriptor: Int32, _ tag: UInt64) {
    if nt_ring_poll(ring, descriptor, tag) < 0 { mustWatch = true }
  }

  private static func tag(_ listener: Int32) -> UInt64 { Tag.listener | UInt64(UInt32(bitPattern: listener)) }

  // MARK: - Input

  @usableFromInline
  package mutating func wait() throws(ReactorError) -> Bool {
    if table.hasStopped { return false }
    nt_ring_publish_buffers(ring)
    let sleep_ms = listeners.sleep_ms(table.sleep_ms(), table.now_ms)
    var rc: Int32 = 0
    // Wait at most 1 ms if a submission must be retried. The failed submission produces no completion to end the wait,
    // and it may have been the timer's poll.
    let timeout_ms = retryCount > 0 || mustWatch ? min(sleep_ms, 1) : timer.timeout(sleep_ms)
    let polled_ns = busyPoll.wait(sleep_ms: timeout_ms) { [ring, head] in
      rc = nt_ring_wait(ring, $0)
      return rc != 0 || nt_ring_tail(ring) != head
    }
    table.migration.countPolling(polled_ns)
    guard rc == 0 else { throw ReactorError(call: "io_uring_enter", code: -rc) }
    batchEnd = nt_ring_tail(ring)
    table.beginBatch()
    for i in 0..<retryCount { table.touch(retries[i]) }
    retryCount = 0
    resumedLeft = table.resumedCount
    table.counters.add(.batches)
    return true
  }

  @usableFromInline
  package mutating func next() -> Arrival? {
    while head != batchEnd {
      let completion = nt_ring_completion(ring, head)
      head &+= 1
      nt_ring_advance(ring, 1)
      if let arrival = serve(completion) { return arrival }
    }
    guard resumedLeft > 0 else { return nil }
    resumedLeft -= 1
    guard let connection = table.takeResumed() else { return nil }
    return Arrival(connection: connection, chunk: UnsafeRawBufferPointer(start: nil, count: 0), buffer: -1)
  }

  @usableFromInline
  package var place: UInt32 { head }

  @usableFromInline
  package mutating func peek(_ place: inout UInt32) -> Arrival? {
    while place != batchEnd {
      let completion = nt_ring_completion(ring, place)
      place &+= 1
      guard completion.data & Tag.mask == Tag.receive, completion.result > 0,
        completion.flags & UInt32(IORING_CQE_F_BUFFER) != 0, let connection = connection(completion.data),
        !connection.pointee.flags.contains(.dead)
      else { continue }
      let start = nt_ring_buffer(ring, completion.flags >> UInt32(IORING_CQE_BUFFER_SHIFT))
      return table.preview(connection, UnsafeRawBufferPointer(start: start, count: Int(completion.result)))
    }
    return nil
  }

  @inline(__always)
  private mutating func serve(_ completion: nt_completion) -> Arrival? {
    switch completion.data & Tag.mask {
    case Tag.receive:
      return received(completion)
    case Tag.send:
      sent(completion)
    case Tag.listener, Tag.mail:
      noticed(completion)
    case Tag.timer:
      timer.acknowledge()
      if completion.flags & UInt32(IORING_CQE_F_MORE) == 0 { watch(timer.descriptor, Tag.timer) }
    default:
      break
    }
    return nil
  }

  private func connection(_ data: UInt64) -> ConnectionPointer? {
    table.find(
      slot: UInt32(truncatingIfNeeded: data),
      generation: UInt32(truncatingIfNeeded: data >> 32) & ConnectionSlots.generationMask)
  }

  private func data(_ connection: ConnectionPointer, _ tag: UInt64) -> UInt64 {
    tag | UInt64(connection.pointee.generation) << 32 | UInt64(connection.pointee.slot)
  }

  @inline(__always)
  private mutating func received(_ completion: nt_completion) -> Arrival? {
    let hasBuffer = completion.flags & UInt32(IORING_CQE_F_BUFFER) != 0
    let buffer = hasBuffer ? Int32(completion.flags >> UInt32(IORING_CQE_BUFFER_SHIFT)) : -1
    guard let connection = connection(completion.data) else {
      giveBack(buffer)
      return nil
    }
    if _slowPath(completion.flags & UInt32(IORING_CQE_F_MORE) == 0) {
      connection.pointee.flags.remove([.receiving, .cancelling])
      table.touch(connection)
    }
    let n = Int(completion.result)
    if _slowPath(!connection.pointee.flags.isDisjoint(with: [.dead, .secure])) {
      if connection.pointee.flags.contains(.dead) {
        giveBack(buffer)
        return nil
      }
      if n > 0 && hasBuffer { return receivedEncrypted(connection, buffer, n) }
    }
    if _fastPath(n > 0 && hasBuffer) {
      table.countReceived(n, on: connection)
      let chunk = UnsafeRawBufferPointer(start: nt_ring_buffer(ring, UInt32(buffer)), count: n)
      return Arrival(connection: connection, chunk: chunk, buffer: buffer)
    }
    giveBack(buffer)
    if n == 0 {
      connection.pointee.flags.insert(.peerFinished)
      return Arrival(connection: connection, chunk: UnsafeRawBufferPointer(start: nil, count: 0), buffer: -1)
    }
    // Out of buffers, or cancelled. The receive is rearmed when input is wanted and the batch's buffers have been
    // returned.
    if n != -Int(ENOBUFS) && n != -Int(ECANCELED) && n != -Int(EINTR) && n != -Int(EAGAIN) { table.kill(connection) }
    return nil
  }

  /// Decrypts a received buffer and returns it to the ring at once, because the plaintext is stored elsewhere.
  @inline(never)
  private mutating func receivedEncrypted(_ connection: ConnectionPointer, _ buffer: Int32, _ count: Int) -> Arrival? {
    table.countReceived(count, on: connection)
    defer { giveBack(buffer) }
    return table.decrypted(
      connection, UnsafeRawBufferPointer(start: nt_ring_buffer(ring, UInt32(buffer)), count: count))
  }

  @usableFromInline
  package mutating func finished(_ arrival: Arrival) { giveBack(arrival.buffer) }

  @inline(__always)
  private func giveBack(_ buffer: Int32) {
    if buffer >= 0 { nt_ring_return_buffer(ring, UInt32(buffer)) }
  }

  // MARK: - Accepting

  /// Handles a poll event of a listener or of the mailbox. The mailbox is emptied in every turn anyway.
  private mutating func noticed(_ completion: nt_completion) {
    let isMail = completion.data == Tag.mail
    let descriptor = isMail ? mailbox.eventDescriptor : Int32(truncatingIfNeeded: completion.data)
    guard isMail || listeners.note(descriptor) else { return }
    if completion.flags & UInt32(IORING_CQE_F_MORE) == 0 { watch(descriptor, completion.data) }
  }

  private mutating func accept() {
    while let accepted = listeners.next(&table) { adopt(accepted) }
  }

  @usableFromInline
  package mutating func adopt(_ accepted: AcceptedSocket) {
    if let connection = table.open(accepted) { table.touch(connection) }
  }

  @usableFromInline
  package mutating func depart(_ connection: ConnectionPointer) { table.depart(connection) }

  @usableFromInline
  package mutating func arrive(_ mail: UnsafeMutablePointer<Mail>) -> ConnectionPointer? { table.arrive(mail) }

  @usableFromInline
  package mutating func closeListeners() {
    for i in 0..<listeners.count {
      _ = nt_ring_cancel(ring, RingTransport.tag(listeners.descriptor(i)), Tag.cancel)
    }
    listeners.close()
  }

  // MARK: - Output

  private mutating func sent(_ completion: nt_completion) {
    guard let connection = connection(completion.data) else { return }
    connection.pointee.flags.remove(.sendInFlight)
    table.touch(connection)
    if _slowPath(completion.result < 0) {
      table.kill(connection)
      return
    }
    table.noteSent(connection, Int(completion.result))
  }

  @usableFromInline
  package mutating func flush() {
    if _slowPath(listeners.hasNews) { accept() }
    if _slowPath(mustWatch) { watchAll() }
    while let connection = table.takeTouched() {
      table.killIfBroken(connection)
      if _fastPath(connection.pointee.flags.isDisjoint(with: [.dead, .secure])) {
        send(connection)
      } else if !connection.pointee.flags.contains(.dead) {
        sendEncrypted(connection)
      }
      table.settle(connection)
      if _slowPath(connection.pointee.flags.contains(.dead)) {
        if !connection.pointee.flags.contains(.touched) { letGo(connection) }
        continue
      }
      if _slowPath(connection.pointee.flags.contains(.moving)), isReleased(connection), table.offerMove(connection) {
        continue
      }
      updateReceive(connection)
    }
    if _slowPath(table.isMemoryShort), hasMultishotReceives { cancelReceives() }
  }

  /// A multishot receive can deliver megabytes before its connection is throttled. While memory is short, a cancelled
  /// receive is armed again for one buffer at a time.
  @inline(never)
  private mutating func cancelReceives() {
    var slot = 0
    while let connection = table.occupied(from: &slot) {
      guard connection.pointee.flags.intersection([.receiving, .cancelling]) == .receiving else { continue }
      guard cancelReceive(connection) else { return }
    }
    hasMultishotReceives = false
  }

  /// False if the submission queue is full.
  private func cancelReceive(_ connection: ConnectionPointer) -> Bool {
    guard nt_ring_cancel(ring, data(connection, Tag.receive), Tag.cancel) >= 0 else { return false }
    connection.pointee.flags.insert(.cancelling)
    return true
  }

  /// Whether the kernel has completed all operations of the connection, and no submission awaits a retry.
  private func isReleased(_ connection: ConnectionPointer) -> Bool {
    connection.pointee.flags.isDisjoint(with: [.receiving, .sendInFlight]) && retryCount == 0
  }

  /// Buries a dead connection once its kernel operations have completed. Shutting down the socket makes them complete.
  private mutating func letGo(_ connection: ConnectionPointer) {
    if connection.pointee.flags.isDisjoint(with: [.receiving, .sendInFlight]) {
      table.bury(connection)
    } else {
      shutdown(connection.pointee.descriptor, Int32(SHUT_RDWR))
    }
  }

  @inline(__always)
  private mutating func send(_ connection: ConnectionPointer) {
    if connection.pointee.flags.contains(.sendInFlight) { return }
    if connection.pointee.sending.isEmpty {
      if connection.pointee.output.isEmpty { return }
      swap(&connection.pointee.sending, &connection.pointee.output)
      connection.pointee.sent = 0
    }
    submit(connection)
  }

  @inline(never)
  private mutating func sendEncrypted(_ connection: ConnectionPointer) {
    if !connection.pointee.flags.contains(.sendInFlight), table.seal(connection) { submit(connection) }
  }

  /// Submits a send of the rest of `sending`.
  @inline(__always)
  private mutating func submit(_ connection: ConnectionPointer) {
    let bytes = connection.pointee.sending.bytes
    guard let start = bytes.baseAddress else { return }
    let rc = nt_ring_send(
      ring, connection.pointee.descriptor, start + connection.pointee.sent, bytes.count &- connection.pointee.sent,
      data(connection, Tag.send))
    if _slowPath(rc < 0) {
      retry(connection)
      return
    }
    connection.pointee.flags.insert(.sendInFlight)
  }

  @inline(__always)
  private mutating func updateReceive(_ connection: ConnectionPointer) {
    let flags = connection.pointee.flags
    let wanted = table.wantsInput(connection) && !flags.contains(.moving)
    if _fastPath(wanted == flags.contains(.receiving)) { return }
    if wanted {
      let once: Int32 = table.isMemoryShort ? 1 : 0
      if once == 0 { hasMultishotReceives = true }
      let rc = nt_ring_receive(ring, connection.pointee.descriptor, data(connection, Tag.receive), once)
      if rc < 0 { retry(connection) } else { connection.pointee.flags.insert(.receiving) }
    } else if !flags.isDisjoint(with: [.paused, .crowded, .moving]) && !flags.contains(.cancelling) {
      if !cancelReceive(connection) { retry(connection) }
    }
  }

  private mutating func retry(_ connection: ConnectionPointer) {
    // The send and the receive may both fail, but the connection must be listed only once.
    if retryCount > 0 && retries[retryCount - 1] == connection { return }
    guard retryCount < table.capacity else { return }
    retries[retryCount] = connection
    retryCount += 1
  }

  // MARK: - Shutdown

  @usableFromInline
  package mutating func endAll(_ closed: (ConnectionPointer) -> Void) -> Int {
    closeListeners()
    table.slots.forEach { connection in
      connection.pointee.die()
      shutdown(connection.pointee.descriptor, Int32(SHUT_RDWR))
    }
    // The kernel may still be reading the send buffers. After the socket shutdown, those sends complete promptly.
    var turns = 0
    while anySendInFlight && turns < 100 {
      guard nt_ring_wait(ring, 10) == 0 else { break }
      batchEnd = nt_ring_tail(ring)
      while let arrival = next() { finished(arrival) }
      turns += 1
    }
    table.slots.forEach { connection in
      // Never reuse memory that the kernel may still send from.
      if connection.pointee.flags.contains(.sendInFlight) { connection.pointee.sending = OutBuffer() }
    }
    let cutOff = table.free(closed)
    Self.close(ring)
    listeners.free()
    timer.close()
    retries.deallocate()
    return cutOff
  }

  private var anySendInFlight: Bool {
    var found = false
    table.slots.forEach { if $0.pointee.flags.contains(.sendInFlight) { found = true } }
    return found
  }
}
