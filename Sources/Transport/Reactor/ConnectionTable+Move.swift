// Moving a connection to another reactor, with its buffered input and its TLS state.
//
// A reply address names a reactor and a slot. So a connection moves only at a moment when no response is pending and the kernel has
// completed everything that was queued for it. Nothing waits for that moment: a connection that has none before the next sweep stays.
import CNeedletail
import Glibc

/// What a reactor measures between two sweeps.
struct LoadMeter {
  var balancer = Balancer()
  /// Time spent polling, which is CPU time but not load.
  var polled_ns: UInt64 = 0
  private var cpu_ns = LoadMeter.threadCPU_ns
  private var since_ns = nt_nanoseconds()

  /// Since the last call, in thousandths.
  mutating func takeLoad() -> Int {
    let (cpu, now) = (LoadMeter.threadCPU_ns, nt_nanoseconds())
    let busy = cpu - cpu_ns - min(polled_ns, cpu - cpu_ns)
    defer { (cpu_ns, since_ns, polled_ns) = (cpu, now, 0) }
    return Int(min(1_000, busy * 1_000 / max(1, now - since_ns)))
  }

  private static var threadCPU_ns: UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
  }
}

extension ConnectionTable {
  /// A connection's share of the load is estimated from its bytes. A receive and a send cost as much as so many bytes.
  private static var arrivalWork: Int { 8 << 10 }
  /// How long a connection that its handler has kept is not chosen again.
  private static var stay_ms: UInt64 { 5_000 }

  @inline(__always)
  func countWork(_ connection: ConnectionPointer, consumed: Int) {
    connection.pointee.work &+= Self.arrivalWork &+ consumed &+ connection.pointee.output.count
    if _slowPath(limits.balancing == .always), consumed > 0, group.count > 1 {
      connection.pointee.flags.insert(.wantsMove)
    }
  }

  /// Once in each sweep: publishes this reactor's load, and marks the connections that are to move.
  mutating func balance() {
    guard group.count > 1, limits.balancing != .never, stopDeadline_ms == nil else { return }
    let load = meter.takeLoad()
    group.publish(load: load, of: index)
    let least = group.leastLoaded(besides: index)
    moveTarget = limits.balancing == .always ? (index + 1) % group.count : least.reactor
    var gap = meter.balancer.gap(own: load, least: least.load) ?? 0
    var (work, slot) = (1, 0)
    if gap > 0 { forEach { work &+= $0.pointee.work } }
    while let connection = occupied(from: &slot) {
      if connection.pointee.flags.contains(.moving) { touch(connection) }
      connection.pointee.flags.remove([.wantsMove, .moving])
      // Rounded up: many small connections can make a large load.
      let share = (connection.pointee.work * load + work - 1) / work
      connection.pointee.work = 0
      guard gap > 0, now_ms >= connection.pointee.staysUntil_ms, Balancer.takes(share, from: &gap) else { continue }
      connection.pointee.flags.insert(.wantsMove)
    }
  }

  /// At the end of a batch. io_uring cancels the receive of a connection that is `moving`.
  @inline(never)
  func considerMove(_ connection: ConnectionPointer) {
    let busy: ConnectionFlags = [
      .paused, .resumed, .working, .producing, .held, .drainWanted, .drained, .crowded, .peerFinished, .ending, .broken,
      .overLimit,
    ]
    let isStill =
      connection.pointee.flags.isDisjoint(with: busy) && connection.pointee.flags.contains(.greeted)
      && connection.pointee.deferredAnswers == 0 && connection.pointee.parkedCalls == 0
      && connection.pointee.innerCount == 0 && stopDeadline_ms == nil
    if isStill { connection.pointee.flags.insert(.moving) } else { connection.pointee.flags.remove(.moving) }
  }

  /// For a `moving` connection of which the kernel holds nothing. True if it leaves after this batch.
  mutating func offerMove(_ connection: ConnectionPointer) -> Bool {
    guard connection.pointee.backlog == 0, !connection.pointee.flags.contains(.touched) else { return false }
    leaving[leavingCount] = connection
    leavingCount += 1
    return true
  }

  /// The next connection that is ready to leave, with a place reserved for it at the other reactor.
  @usableFromInline
  mutating func takeLeaving() -> ConnectionPointer? {
    while leavingCount > 0 {
      leavingCount -= 1
      let connection = leaving[leavingCount]
      if group.reserve(moveTarget, limit: limits.connections) { return connection }
      cancelMove(connection)
    }
    return nil
  }

  /// After `takeLeaving`, if the handler cannot let the connection go.
  @usableFromInline
  mutating func keep(_ connection: ConnectionPointer) {
    group.release(moveTarget)
    cancelMove(connection)
  }

  private mutating func cancelMove(_ connection: ConnectionPointer) {
    connection.pointee.flags.remove([.wantsMove, .moving])
    connection.pointee.staysUntil_ms = now_ms + Self.stay_ms
    // The next turn then comes at once, and receives again.
    resume(connection)
  }

  /// After `takeLeaving`. The record's buffers, its socket and its share of the memory budget become the other reactor's.
  mutating func depart(_ connection: ConnectionPointer) {
    connection.pointee.flags.remove([.wantsMove, .moving])
    let record = connection.pointee
    vacate(connection)
    counters.add(.moved)
    group.mailbox(moveTarget).move(record)
  }

  /// Nil if there is no free slot after all: then the connection is closed.
  mutating func arrive(_ mail: UnsafeMutablePointer<Mail>) -> ConnectionPointer? {
    var record = mail.movedRecord
    guard count < capacity else {
      if isLimited(record.source) { group.addresses.release(record.source) }
      group.memory.add(-record.countedBytes)
      group.release(index)
      counters.add(.closed)
      record.discard()
      return nil
    }
    (record.slot, record.generation) = occupy()
    let connection = self[record.slot]
    connection.initialize(to: record)
    connection.pointee.limitBacklog(to: backlogLimit)
    if record.secure != nil { plaintext.allocate() }
    touch(connection)
    return connection
  }
}

extension ReactorConnection {
  /// Closes a connection that no reactor has. The handler's few bytes are lost; this happens at a stop.
  mutating func discard() {
    close(descriptor)
    freeBuffers()
    secure?.release()
  }
}
