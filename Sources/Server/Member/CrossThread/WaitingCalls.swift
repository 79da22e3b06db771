// Linearizable reads that wait for ReadIndex. In a cluster, other members may have acknowledged writes that this one
// has not applied. Later requests on the same connection are served in the meantime.
//
// The reads of one ticket wait and are served as a batch. A read costs a copy of its request, but no allocation.
import NeedletailSystem
import NeedletailMessages

/// One call, or consecutive frames of the native protocol.
package struct WaitingCall {
  /// The connection.
  package let slot: UInt32
  package let generation: UInt32
  /// The frontend's number for the call, or 0 for native frames.
  package let stream: UInt32
  /// The client requires a leader: without one, the call fails instead of waiting.
  let requiresLeader: Bool
  /// The deadline, after which the call times out.
  var until_ns: UInt64
  /// The range of the frames in the batch's bytes.
  var start: Int
  var end: Int
  package var memory = CallMemory()
  package var past: CallPast
  /// The token that the connection had when the frames arrived, if it matters. A later Credential frame must not apply to them.
  package var token: [UInt8]?
}

/// The addresses of a frontend's call state and request, which leave the CPU caches while the call waits. Use them only
/// to prefetch: both may have been freed.
package struct CallMemory {
  package var state: UnsafeRawPointer?
  package var request: UnsafeRawPointer?

  package init(state: UnsafeRawPointer? = nil, request: UnsafeRawPointer? = nil) {
    (self.state, self.request) = (state, request)
  }
}

/// The calls of one ticket, oldest first. A caller that takes a batch must free it or give it back.
package struct WaitingBatch {
  fileprivate(set) var ticket: UInt64 = 0
  package fileprivate(set) var calls: [WaitingCall] = []
  fileprivate var bytes = OutBuffer()

  package func frames(of call: WaitingCall) -> UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(rebasing: bytes.bytes[call.start..<call.end])
  }

  package mutating func free() { bytes.free() }

  /// Releases the bytes of removed calls once they make up half of the buffer, so each byte is copied about once.
  fileprivate mutating func compact() {
    guard bytes.count > 0, 2 * calls.reduce(0, { $0 + $1.end - $1.start }) <= bytes.count else { return }
    var kept = OutBuffer()
    for i in calls.indices {
      let start = kept.count
      kept.append(frames(of: calls[i]))
      (calls[i].start, calls[i].end) = (start, kept.count)
    }
    bytes.free()
    bytes = kept
  }
}

/// The waiting calls of one reactor.
@usableFromInline
package struct WaitingCalls {
  /// A connection of the reactor.
  package typealias Connection = (slot: UInt32, generation: UInt32)

  private static let callsMax = 65_536
  /// The interval between scans for expired calls.
  private static let look_ns: UInt64 = 50_000_000
  /// Frames wait as one call, with the earlier deadline, only if their arrivals and deadlines are this close.
  private static let merge_ns: UInt64 = 1_000_000

  /// The batch of the most recently joined ticket.
  private var open = WaitingBatch()
  private var closed: [WaitingBatch] = []
  /// Granted calls whose connections cannot take more output yet. Each batch has one call.
  private var postponed: [WaitingBatch] = []
  private var spare: [WaitingBatch] = []
  @usableFromInline private(set) var count = 0
  package private(set) var byteCount = 0
  private let bytesMax: Int
  private var lookBy_ns: UInt64 = 0
  private var isHurried = false

  package init(bytesMax: Int = 64 << 20) { self.bytesMax = bytesMax }

  @inlinable package var isEmpty: Bool { count == 0 }
  package var hasTickets: Bool { count > postponed.count }

  /// The time of the reactor's next check of these calls.
  @inlinable package func wakeBy_ns(_ now_ns: UInt64) -> UInt64 { isEmpty ? .max : nextLook_ns(now_ns) }

  @usableFromInline func nextLook_ns(_ now_ns: UInt64) -> UInt64 { postponed.isEmpty ? lookBy_ns : now_ns + 1_000_000 }

  package var connections: [Connection] {
    (closed + postponed + [open]).flatMap(\.calls).map { ($0.slot, $0.generation) }
  }

  package func free() { for var batch in closed + postponed + spare + [open] { batch.free() } }

  // MARK: Adding

  package mutating func add(
    _ connection: Connection, stream: UInt32, requiresLeader: Bool, _ past: CallPast, until_ns: UInt64,
    _ memory: CallMemory
  ) throws(StatusError) {
    try begin(past.ticket, until_ns)
    append(
      connection, stream: stream, requiresLeader: requiresLeader, past, until_ns: until_ns, end: open.bytes.count,
      memory)
  }

  /// Returns false if the frame was merged into the previous call.
  package mutating func add(
    _ connection: Connection, _ frame: UnsafeRawBufferPointer, token: [UInt8]?, _ past: CallPast, until_ns: UInt64
  ) throws(StatusError) -> Bool {
    try begin(past.ticket, until_ns)
    let start = open.bytes.count
    open.bytes.append(frame)
    byteCount += frame.count
    let last = open.calls.count - 1
    // After an expiry, another connection's frames may be stored between the last call's and this one.
    if last >= 0, open.calls[last].slot == connection.slot,
      open.calls[last].generation == connection.generation, open.calls[last].stream == 0,
      open.calls[last].end == start, open.calls[last].token == token,
      past.since_ns &- open.calls[last].past.since_ns <= WaitingCalls.merge_ns,
      max(open.calls[last].until_ns, until_ns) - min(open.calls[last].until_ns, until_ns) <= WaitingCalls.merge_ns
    {
      open.calls[last].end = open.bytes.count
      open.calls[last].until_ns = min(open.calls[last].until_ns, until_ns)
      return false
    }
    append(connection, stream: 0, requiresLeader: false, past, until_ns: until_ns, end: start)
    open.calls[last + 1].end = open.bytes.count
    open.calls[last + 1].token = token
    return true
  }

  private mutating func begin(_ ticket: UInt64, _ until_ns: UInt64) throws(StatusError) {
    guard count < WaitingCalls.callsMax, byteCount < bytesMax else { throw .tooManyRequests }
    if count == 0 { lookBy_ns = until_ns }
    lookBy_ns = min(lookBy_ns, until_ns)
    guard open.ticket != ticket else { return }
    if !open.calls.isEmpty {
      closed.append(open)
      open = spare.popLast() ?? WaitingBatch()
    }
    open.ticket = ticket
  }

  private mutating func append(
    _ connection: Connection, stream: UInt32, requiresLeader: Bool, _ past: CallPast, until_ns: UInt64, end: Int,
    _ memory: CallMemory = CallMemory()
  ) {
    open.calls.append(
      WaitingCall(
        slot: connection.slot, generation: connection.generation, stream: stream,
        requiresLeader: requiresLeader, until_ns: until_ns, start: end, end: end, memory: memory, past: past))
    count += 1
  }

  /// Queues granted frames that cannot be served yet.
  package mutating func postpone(
    _ connection: Connection, _ frames: UnsafeRawBufferPointer, token: [UInt8]?, _ past: CallPast
  ) {
    var batch = WaitingBatch()
    batch.bytes.append(frames)
    batch.calls = [WaitingCall(connection, stream: 0, past, token: token)]
    batch.calls[0].end = frames.count
    postponed.append(batch)
    count += 1
    byteCount += frames.count
  }

  /// Caps all deadlines at `end_ns`, for shutdown. It visits every waiting call, and does nothing when invoked again.
  package mutating func hurry(by end_ns: UInt64) {
    guard !isHurried else { return }
    isHurried = true
    for batch in closed.indices {
      for call in closed[batch].calls.indices {
        closed[batch].calls[call].until_ns = min(closed[batch].calls[call].until_ns, end_ns)
      }
    }
    for call in open.calls.indices { open.calls[call].until_ns = min(open.calls[call].until_ns, end_ns) }
    lookBy_ns = min(lookBy_ns, end_ns)
  }

  /// Has `takeExpired` find the calls of a closed connection soon. Many closes share one scan.
  package mutating func connectionClosed(now_ns: UInt64) { lookBy_ns = min(lookBy_ns, now_ns + WaitingCalls.look_ns) }

  // MARK: Taking

  /// The oldest batch, if its ticket is granted.
  package mutating func take(granted: UInt64) -> WaitingBatch? {
    var batch: WaitingBatch
    if let first = closed.first {
      guard first.ticket <= granted else { return nil }
      batch = closed.removeFirst()
    } else {
      guard !open.calls.isEmpty, open.ticket <= granted else { return nil }
      batch = spare.popLast() ?? WaitingBatch()
      swap(&batch, &open)
    }
    taken(batch)
    return batch
  }

  private mutating func taken(_ batch: WaitingBatch) {
    count -= batch.calls.count
    byteCount -= batch.bytes.count
  }

  /// Recycles the memory of a batch that was served.
  package mutating func giveBack(_ served: WaitingBatch) {
    var batch = served
    batch.ticket = 0
    batch.calls.removeAll(keepingCapacity: true)
    batch.bytes.removeAll()
    if spare.count < 4, batch.bytes.capacity <= 256 << 10 { spare.append(batch) } else { batch.free() }
  }

  package mutating func takePostponed() -> [WaitingBatch] {
    let all = postponed
    postponed = []
    for batch in all { taken(batch) }
    return all
  }

  /// Removes the calls that have timed out, require a missing leader or have lost their connection. Returns each in its
  /// own batch, with its error.
  package mutating func takeExpired(
    _ now_ns: UInt64, isLeaderless: Bool, isDenied: Bool = false, isClosed: (Connection) -> Bool = { _ in false }
  ) -> [(WaitingBatch, StatusError)] {
    guard now_ns >= lookBy_ns, hasTickets else { return [] }
    lookBy_ns = now_ns + WaitingCalls.look_ns
    var expired: [(WaitingBatch, StatusError)] = []
    var released = 0
    func look(_ batch: inout WaitingBatch) {
      let bytes = batch.bytes.bytes
      batch.calls.removeAll { call in
        let lacksLeader = call.requiresLeader && isLeaderless
        guard isDenied || lacksLeader || call.until_ns <= now_ns || isClosed((call.slot, call.generation)) else {
          return false
        }
        var one = WaitingBatch()
        one.bytes.append(UnsafeRawBufferPointer(rebasing: bytes[call.start..<call.end]))
        one.calls = [call.moved]
        expired.append((one, isDenied ? .permissionDenied : lacksLeader ? .noLeader : .timedOut))
        return true
      }
      batch.compact()
      released += bytes.count - batch.bytes.count
    }
    for at in closed.indices { look(&closed[at]) }
    look(&open)
    for var batch in closed where batch.calls.isEmpty { batch.free() }
    closed.removeAll { $0.calls.isEmpty }
    count -= expired.count
    if !mutant(.waitingBytesLeak) { byteCount -= released }
    assert(countersMatch || mutant(.waitingBytesLeak))
    return expired
  }

  private var countersMatch: Bool {
    let all = closed + postponed + [open]
    return count == all.reduce(0) { $0 + $1.calls.count } && byteCount == all.reduce(0) { $0 + $1.bytes.count }
      && (count > 0 || byteCount == 0)
  }
}

extension WaitingCall {
  /// A call that waits elsewhere.
  package init(_ connection: WaitingCalls.Connection, stream: UInt32, _ past: CallPast, token: [UInt8]? = nil) {
    self.init(
      slot: connection.slot, generation: connection.generation, stream: stream, requiresLeader: false, until_ns: .max,
      start: 0, end: 0, past: past, token: token)
  }

  /// A copy of the call whose frames start at offset 0.
  fileprivate var moved: WaitingCall {
    WaitingCall(
      slot: slot, generation: generation, stream: stream, requiresLeader: requiresLeader, until_ns: until_ns, start: 0,
      end: end - start, past: past)
  }
}
