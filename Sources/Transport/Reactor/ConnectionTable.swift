// The connections of one reactor: records in one block of memory, found by slot, and the lists of those to look after.
//
// Both transports share this: what to do with bytes that came and bytes that go is theirs, when a connection pauses,
// ends or is freed is decided here.

import CNeedletail
import Glibc

@usableFromInline
package struct ConnectionTable {
  let limits: ReactorLimits
  let counters: ReactorCounters
  let group: ReactorGroup
  let index: Int

  /// Slots [0, used) have been occupied at least once; `live` is a flag per slot.
  private let records: UnsafeMutablePointer<ReactorConnection>
  private let generations: UnsafeMutablePointer<UInt32>
  private let live: UnsafeMutablePointer<Bool>
  private let freeSlots: UnsafeMutablePointer<UInt32>
  private var freeCount = 0
  private(set) var used = 0
  package private(set) var count = 0
  let capacity: Int

  /// Lists of slots, each connection in each at most once (its flag tells).
  private let touchedSlots: UnsafeMutablePointer<UInt32>
  private(set) var touchedCount = 0
  private let resumedSlots: UnsafeMutablePointer<UInt32>
  private(set) var resumedCount = 0
  private let drainedSlots: UnsafeMutablePointer<UInt32>
  private var drainedCount = 0
  private let deadSlots: UnsafeMutablePointer<UInt32>
  private var deadCount = 0

  /// The budget of all reactors' connections, as this one has acted on it.
  var isMemoryShort = false
  /// In this pass over all connections.
  var excusedCount = 0

  var buffers = BufferPool()

  var meter = LoadMeter()
  /// The reactor to which connections move.
  var moveTarget = 0
  let leaving: UnsafeMutablePointer<ConnectionPointer>
  var leavingCount = 0

  /// Coarse clock, read once a batch.
  private(set) var now_ms: UInt64 = 0
  var nextSweep_ms: UInt64 = 0
  var sweepSlot = 0
  var sweeping = false
  /// Set by a stop: when the last connections are cut off.
  var stopDeadline_ms: UInt64?
  /// The stop's time is over, and the deadline is that of last words.
  var isTimeUp = false

  var plaintext = PlaintextArena()

  /// The loop's next turn shall come by then.
  @usableFromInline package var wakeBy_ns = UInt64.max

  private var pendingNotice: ReactorNotice?
  private var noticeAllowed_ms: UInt64 = 0

  /// Generations leave the top bits of a word with slot and generation free for the transports' tags.
  static var generationMask: UInt32 { 0x0fff_ffff }

  init(limits: ReactorLimits, group: ReactorGroup, index: Int) {
    OutBuffer.prepareForRefusal()
    self.limits = limits
    self.group = group
    self.index = index
    counters = group.counters(index)
    capacity = limits.connections + limits.refusals
    records = .allocate(capacity: capacity)
    generations = .allocate(capacity: capacity)
    generations.initialize(repeating: 0, count: capacity)
    live = .allocate(capacity: capacity)
    live.initialize(repeating: false, count: capacity)
    freeSlots = .allocate(capacity: capacity)
    touchedSlots = .allocate(capacity: capacity)
    resumedSlots = .allocate(capacity: capacity)
    deadSlots = .allocate(capacity: capacity)
    drainedSlots = .allocate(capacity: capacity)
    leaving = .allocate(capacity: capacity)
    now_ms = nt_coarse_milliseconds()
  }

  /// How long the loop may sleep.
  var sleep_ms: Int32 {
    if resumedCount > 0 { return 0 }
    let most: Int32 = stopDeadline_ms == nil ? SweepTimer.period_ms : 20
    guard wakeBy_ns != .max else { return most }
    let now = nt_nanoseconds()
    return wakeBy_ns <= now ? 0 : min(most, Int32(clamping: (wakeBy_ns - now) / 1_000_000 + 1))
  }

  /// The transport calls this when its wait has ended.
  mutating func beginBatch() {
    now_ms = nt_coarse_milliseconds()
    plaintext.beginBatch()
    beginSweep()
  }

  // MARK: - Life of a connection

  /// A record for an accepted socket, or nil (the socket is closed) when even the room for refusals is taken.
  mutating func open(_ accepted: AcceptedSocket) -> ConnectionPointer? {
    let descriptor = accepted.descriptor
    let source = nt_peer_source(descriptor)
    guard count < capacity, stopDeadline_ms == nil, admit(source) else {
      refuse(descriptor)
      group.release(index)
      return nil
    }
    let isOverLimit = count >= limits.connections
    let (slot, generation) = occupy()
    let connection = self[slot]
    connection.initialize(
      to: ReactorConnection(descriptor: descriptor, slot: slot, generation: generation, limits: limits))
    connection.pointee.source = source
    connection.pointee.deadline_ms = now_ms + limits.greeting_ms
    if isMemoryShort { connection.pointee.limitBacklog(to: backlogLimit) }
    if isOverLimit {
      connection.pointee.flags.insert(.overLimit)
      // Others wait to be told, too, or want a page.
      connection.pointee.deadline_ms = now_ms + min(limits.greeting_ms, limits.linger_ms)
      counters.add(.refused)
      post(.connectionLimit(limits.connections))
    }
    counters.add(.accepted)
    nt_tune_stream(descriptor)
    if accepted.security != 0 { secure(connection, accepted.security) }
    return connection
  }

  subscript(slot: UInt32) -> ConnectionPointer { records + Int(slot) }

  /// Takes a free slot, whose record the caller initializes.
  mutating func occupy() -> (slot: UInt32, generation: UInt32) {
    let slot: Int
    if freeCount > 0 {
      freeCount -= 1
      slot = Int(freeSlots[freeCount])
    } else {
      slot = used
      used += 1
    }
    generations[slot] = (generations[slot] &+ 1) & ConnectionTable.generationMask
    live[slot] = true
    count += 1
    return (UInt32(slot), generations[slot])
  }

  mutating func vacate(_ connection: ConnectionPointer) {
    let slot = connection.pointee.slot
    connection.deinitialize(count: 1)
    live[Int(slot)] = false
    freeSlots[freeCount] = slot
    freeCount += 1
    count -= 1
    group.release(index)
  }

  func isLimited(_ source: UInt64) -> Bool { limits.connectionsOfAddress > 0 && source != 0 }

  /// An address beyond its limit is not told so: that would let it take the room for refusals as well.
  mutating func admit(_ source: UInt64) -> Bool {
    guard isLimited(source), !group.addresses.admit(source, limit: limits.connectionsOfAddress) else { return true }
    post(.connectionLimit(limits.connectionsOfAddress))
    return false
  }

  /// Closes a socket for which there is no room.
  mutating func refuse(_ descriptor: Int32) {
    close(descriptor)
    counters.add(.refused)
    if stopDeadline_ms == nil { post(.connectionLimit(limits.connections)) }
  }

  /// The slot's occupant if it is still that generation.
  package func find(slot: UInt32, generation: UInt32) -> ConnectionPointer? {
    guard slot < UInt32(used), live[Int(slot)], generations[Int(slot)] == generation else { return nil }
    return records + Int(slot)
  }

  /// The connection that a deferred answer is for, counted as answered.
  @usableFromInline
  package mutating func answered(_ address: ReplyAddress) -> ConnectionPointer? {
    guard let connection = find(slot: address.slot, generation: address.generation) else { return nil }
    if _slowPath(address.isPatient) {
      connection.pointee.endParkedCall()
    } else {
      connection.pointee.deferredAnswers -= 1
    }
    touch(connection)
    return connection
  }

  /// Frees a dead connection's record. The kernel must hold nothing of it any more.
  @usableFromInline
  package mutating func release(_ connection: ConnectionPointer) {
    assert(live[Int(connection.pointee.slot)] && connection.pointee.flags.contains(.dead))
    if isLimited(connection.pointee.source) { group.addresses.release(connection.pointee.source) }
    if connection.pointee.innerCount > 0 { killInnerConnections(of: connection) }
    connection.pointee.outer?.pointee.innerCount -= 1
    if !connection.pointee.flags.contains(.inner) {
      close(connection.pointee.descriptor)
      counters.add(.closed)
    }
    if connection.pointee.countedBytes > 0 { group.memory.add(-connection.pointee.countedBytes) }
    connection.pointee.freeBuffers()
    if connection.pointee.secure != nil { letGoOfSecurity(connection) }
    vacate(connection)
  }

  // MARK: - Lists

  /// A connection wants its input when nothing holds its requests back, and while what it sends is thrown away.
  @inline(__always)
  func wantsInput(_ connection: ConnectionPointer) -> Bool {
    let flags = connection.pointee.flags
    return flags.isDisjoint(with: [.paused, .peerFinished, .finishing, .resumed, .crowded])
      || (flags.contains(.lingering) && !flags.contains(.peerFinished))
      || (flags.contains(.working) && flags.isDisjoint(with: [.paused, .peerFinished, .finishing]))
  }

  /// Has the transport look after the connection at the end of the batch.
  @inline(__always)
  package mutating func touch(_ connection: ConnectionPointer) {
    if connection.pointee.flags.contains(.touched) { return }
    connection.pointee.flags.insert(.touched)
    touchedSlots[touchedCount] = connection.pointee.slot
    touchedCount &+= 1
  }

  mutating func takeTouched() -> ConnectionPointer? {
    while touchedCount > 0 {
      touchedCount &-= 1
      let connection = records + Int(touchedSlots[touchedCount])
      connection.pointee.flags.remove([.touched, .idle])
      guard _slowPath(connection.pointee.flags.contains(.inner)) else { return connection }
      passToOuter(connection)
    }
    return nil
  }

  mutating func takeResumed() -> ConnectionPointer? {
    guard resumedCount > 0 else { return nil }
    resumedCount -= 1
    let connection = records + Int(resumedSlots[resumedCount])
    connection.pointee.flags.remove([.resumed, .working])
    return connection
  }

  /// Marks it dead; the transport says by `bury` when the kernel holds nothing of it.
  mutating func kill(_ connection: ConnectionPointer) {
    guard !connection.pointee.flags.contains(.dead) else { return }
    connection.pointee.enter(.dead)
    touch(connection)
  }

  /// Where memory was refused for a request, or for an answer that nobody took back, no byte of either can be trusted.
  @inline(__always)
  mutating func endIfRefused(_ connection: ConnectionPointer) {
    let isRefused = connection.pointee.output.isRefused || connection.pointee.input.isRefused
    if _slowPath(isRefused || connection.pointee.flags.contains(.broken)) { kill(connection) }
  }

  mutating func bury(_ connection: ConnectionPointer) {
    assert(connection.pointee.flags.contains(.dead))
    deadSlots[deadCount] = connection.pointee.slot
    deadCount += 1
  }

  @usableFromInline
  package mutating func takeDead() -> ConnectionPointer? {
    guard deadCount > 0 else { return nil }
    deadCount -= 1
    let connection = records + Int(deadSlots[deadCount])
    // A connection can't be in another list when its record goes.
    if connection.pointee.flags.contains(.resumed) { dropResumed(connection.pointee.slot) }
    return connection
  }

  private mutating func dropResumed(_ slot: UInt32) {
    var kept = 0
    for i in 0..<resumedCount where resumedSlots[i] != slot {
      resumedSlots[kept] = resumedSlots[i]
      kept += 1
    }
    resumedCount = kept
  }

  // MARK: - Input

  /// The bytes to decode: the chunk itself, or with an unfinished rest before it, both together.
  @usableFromInline
  mutating func begin(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    prepareOutput(connection)
    // Whatever comes is progress, but for who has answers to take.
    if _slowPath(connection.pointee.deadline_ms != 0), !chunk.isEmpty, connection.pointee.backlog == 0 {
      connection.pointee.waitingMark = -1
    }
    if _fastPath(connection.pointee.input.isEmpty) { return chunk }
    return join(connection, chunk)
  }

  @inline(never)
  private func join(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    if connection.pointee.inputStart > 0, chunk.count > 0 {
      connection.pointee.input.removeFirst(connection.pointee.inputStart)
      connection.pointee.inputStart = 0
    }
    connection.pointee.input.append(chunk)
    if _slowPath(connection.pointee.input.isRefused) { return UnsafeRawBufferPointer(start: nil, count: 0) }
    return UnsafeRawBufferPointer(rebasing: connection.pointee.input.bytes[connection.pointee.inputStart...])
  }

  /// Keeps what was not consumed, pauses a connection that may not be answered more, and looks after it. Returns true
  /// when the peer's stream has ended within a request.
  @usableFromInline
  mutating func end(
    _ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer, consumed: Int
  ) -> Bool {
    assert(consumed >= 0 && consumed <= bytes.count)
    if _slowPath(consumed != bytes.count || !connection.pointee.input.isEmpty) {
      keep(connection, bytes, consumed)
    }
    // Before the send: the pause is what resumes the requests that the handler left.
    if _slowPath(!connection.pointee.mayAnswer) { pause(connection) }
    touch(connection)
    countWork(connection, consumed: consumed)
    sendIfLarge(connection)
    weigh(connection)
    if _slowPath(connection.pointee.flags.contains(.peerFinished)) { return ended(connection) }
    return false
  }

  @inline(never)
  private func keep(_ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer, _ consumed: Int) {
    if connection.pointee.input.isEmpty {
      if !connection.pointee.isFinishing {
        connection.pointee.input.append(UnsafeRawBufferPointer(rebasing: bytes[consumed...]))
      }
      return
    }
    connection.pointee.inputStart += consumed
    if connection.pointee.inputStart == connection.pointee.input.count || connection.pointee.isFinishing {
      connection.pointee.inputStart = 0
      connection.pointee.input.removeAll()
      if connection.pointee.input.capacity > 64 << 10 { connection.pointee.input.free() }
    }
  }

  @inline(never)
  private func pause(_ connection: ConnectionPointer) {
    if connection.pointee.flags.contains(.paused) { return }
    if connection.pointee.isFinishing && !connection.pointee.isProducing { return }
    connection.pointee.flags.insert(.paused)
    counters.add(.pauses)
  }

  /// The peer sends nothing more and everything decodable is decoded: the connection ends once it is answered.
  private func ended(_ connection: ConnectionPointer) -> Bool {
    if !connection.pointee.flags.isDisjoint(with: [.paused, .finishing, .resumed]) { return false }
    return connection.pointee.isUnfinished || connection.pointee.input.count > connection.pointee.inputStart
  }

  // MARK: - Output

  /// Called when the transport has sent what it could. Decides what becomes of the connection; the transport then
  /// arranges interest or receives accordingly.
  mutating func settle(_ connection: ConnectionPointer) {
    weigh(connection)
    let flags = connection.pointee.flags
    if flags.contains(.dead) { return }
    if _slowPath(flags.contains(.drainWanted)) { noteDrained(connection) }
    if flags.contains(.paused) { resumeIfDrained(connection) }
    if _slowPath(flags.contains(.working)) { resume(connection) }
    if _slowPath(flags.contains(.wantsMove)) { considerMove(connection) }
    let over = flags.contains(.finishing) || (flags.contains(.peerFinished) && !hasInput(connection))
    if over && connection.pointee.isQuiet {
      if flags.contains(.peerFinished) {
        kill(connection)
      } else if !flags.contains(.lingering) {
        connection.pointee.enter(.lingering)
        shutdown(connection.pointee.descriptor, Int32(SHUT_WR))
        connection.pointee.deadline_ms = now_ms + (stopDeadline_ms == nil ? limits.linger_ms : 100)
      }
      return
    }
    guard flags.contains(.greeted) || flags.contains(.finishing) else { return }
    // A connection that is ending gets one term, whatever trickles.
    if flags.contains(.finishing) && connection.pointee.deadline_ms != 0 { return }
    let isCut = !connection.pointee.input.isEmpty && !flags.contains(.paused)
    let waiting = connection.pointee.backlog > 0 || isCut || flags.contains(.unfinished)
    guard waiting else { return connection.pointee.deadline_ms = 0 }
    // Who is only looked at makes no progress.
    let mark = connection.pointee.backlog &+ connection.pointee.input.count
    if connection.pointee.deadline_ms == 0 || mark != connection.pointee.waitingMark {
      connection.pointee.deadline_ms = now_ms + limits.stall_ms
      connection.pointee.waitingMark = mark
    }
  }

  @inline(never)
  private mutating func noteDrained(_ connection: ConnectionPointer) {
    guard connection.pointee.backlog <= limits.drainMark else { return }
    connection.pointee.flags.remove(.drainWanted)
    guard !connection.pointee.flags.contains(.drained) else { return }
    connection.pointee.flags.insert(.drained)
    drainedSlots[drainedCount] = connection.pointee.slot
    drainedCount += 1
  }

  /// The next connection whose answers have left as its handler wished. Taken before any record is released.
  @usableFromInline
  package mutating func takeDrained() -> ConnectionPointer? {
    guard drainedCount > 0 else { return nil }
    drainedCount -= 1
    let connection = records + Int(drainedSlots[drainedCount])
    connection.pointee.flags.remove(.drained)
    return connection
  }

  func hasInput(_ connection: ConnectionPointer) -> Bool {
    !connection.pointee.flags.isDisjoint(with: [.paused, .resumed])
  }

  private mutating func resumeIfDrained(_ connection: ConnectionPointer) {
    // A streaming answer goes on while the connection ends, no faster than it drains.
    let isEnding = connection.pointee.isFinishing && !connection.pointee.isProducing
    guard
      isEnding
        || (!connection.pointee.flags.contains(.held)
          && connection.pointee.backlog <= connection.pointee.backlogLimitOfConnection / 2
          && connection.pointee.deferredAnswers <= limits.deferredAnswers / 2)
    else { return }
    connection.pointee.flags.remove(.paused)
    if !isEnding { resume(connection) }
  }

  mutating func resume(_ connection: ConnectionPointer) {
    guard !connection.pointee.flags.contains(.resumed) else { return }
    connection.pointee.flags.insert(.resumed)
    resumedSlots[resumedCount] = connection.pointee.slot
    resumedCount += 1
  }

  // MARK: - All connections

  /// The first connection at this slot or behind it; the slot moves on.
  @usableFromInline
  func occupied(from slot: inout Int) -> ConnectionPointer? {
    while slot < used {
      slot += 1
      if live[slot - 1] { return records + slot - 1 }
    }
    return nil
  }

  func forEach(_ body: (ConnectionPointer) -> Void) {
    for slot in 0..<used where live[slot] { body(records + slot) }
  }

  /// Ends what is left when the loop is left, and frees the table.
  mutating func free(_ closed: (ConnectionPointer) -> Void) -> Int {
    var cutOff = 0
    for slot in 0..<used where live[slot] {
      if !records[slot].isQuiet { cutOff += 1 }
      records[slot].die()
      closed(records + slot)
      release(records + slot)
    }
    records.deallocate()
    generations.deallocate()
    live.deallocate()
    freeSlots.deallocate()
    touchedSlots.deallocate()
    resumedSlots.deallocate()
    deadSlots.deallocate()
    drainedSlots.deallocate()
    leaving.deallocate()
    plaintext.free()
    buffers.free()
    return cutOff
  }

  // MARK: - Notices

  mutating func post(_ notice: ReactorNotice) {
    if now_ms >= noticeAllowed_ms {
      noticeAllowed_ms = now_ms + 1_000
      pendingNotice = notice
    }
  }

  @usableFromInline
  package mutating func takeNotice() -> ReactorNotice? {
    guard pendingNotice != nil else { return nil }
    defer { pendingNotice = nil }
    return pendingNotice
  }
}
