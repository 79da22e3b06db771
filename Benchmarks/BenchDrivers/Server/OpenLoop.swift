// An open loop: requests are due at random times at a given mean rate, independently of earlier responses. Latency is
// measured from the due time, so it includes the wait behind a slow request.
import Glibc
import Histogram

/// What an open loop adds to a result.
package struct OpenResult {
  /// Requests that were due.
  package var offered = 0
  /// The requests that had no response at the end of the measured time.
  package var outstanding = 0
  /// The client's delay in noticing that a request was due. It is part of every latency.
  package var late = makeLatencies()
  /// The backlog kept growing. Latencies then depend on the length of the run rather than on the server's speed.
  package var isSaturated = false
  /// Requests waited for a free slot, because the round trips between the members kept the slots busy.
  package var isDepthBound = false

  package mutating func add(_ other: OpenResult) {
    offered += other.offered
    outstanding += other.outstanding
    late.add(other.late)
    isSaturated = isSaturated || other.isSaturated
    isDepthBound = isDepthBound || other.isDepthBound
  }
}

/// Distinguishes a growing backlog from network latency and from a stall. With a growing backlog, even the lowest
/// latency rises from each quarter of the run to the next. Network latency affects all quarters equally, and after a
/// stall the backlog shrinks.
package struct BacklogTrend {
  private let length: UInt64
  /// By how much the lowest latency can vary without a backlog.
  private let spread: UInt64
  private var fastest = [UInt64](repeating: .max, count: 4)

  init(length: UInt64, spread: UInt64 = 0) { (self.length, self.spread) = (length, spread) }

  var lowestLatency: UInt64? { fastest.min().flatMap { $0 == .max ? nil : $0 } }

  @inline(__always)
  package mutating func record(due offset: UInt64, latency: UInt64) {
    let quarter = min(3, Int(offset &* 4 / length))
    fastest[quarter] = min(fastest[quarter], latency)
  }

  /// Whether the lowest latency rises from each quarter to the next by over 3 % of a quarter's length. A load 3 % above
  /// the server's capacity causes that rise.
  var isGrowing: Bool {
    !fastest.contains(.max) && (1...3).allSatisfy { fastest[$0] > fastest[$0 - 1] + length / 4 * 3 / 100 }
      && fastest[3] > fastest[0] + spread
  }
}

/// Due times of a Poisson process, the same for every server with the same seed.
package struct Schedule {
  private var rng: Rng
  private let gap: Double
  private(set) var due: UInt64
  package let start: UInt64
  private(set) var end: UInt64

  init(rate: Double, nanoseconds length: UInt64, seed: UInt64) {
    rng = Rng(seed: seed)
    gap = 1e9 / rate
    start = nanoseconds()
    due = start
    end = due &+ length
    advance()
  }

  var isOver: Bool { due >= end }

  /// Ends the schedule before the request that is due next.
  package mutating func stop() { end = min(end, due) }

  mutating func advance() {
    let uniform = (Double(rng.next() >> 11) + 1) * 0x1p-53
    due &+= UInt64(-log(uniform) * gap)
  }
}

/// How a loop waits for a due time. The kernel's timers are about 50 µs late.
enum Waiting {
  /// Poll for the last 60 µs.
  case polling
  /// Poll, but yield to other client threads on the same CPU.
  case yielding
  /// For a background load, which must not take the measured load's CPU.
  case sleeping

  /// How long to sleep before `due`. Zero means to poll.
  func pause(from now: UInt64, until due: UInt64) -> UInt64 {
    let polled: UInt64 = self == .sleeping ? 0 : 60_000
    return due > now &+ polled ? due &- now &- polled : 0
  }
}

extension LoadResult {
  /// Completes the result of an open loop.
  package mutating func finish(_ result: OpenResult, _ trend: BacklogTrend, _ schedule: Schedule) {
    var result = result
    result.isSaturated = result.isSaturated || trend.isGrowing
    // A saturated server's rate counts only the responses that arrived before the end.
    if result.isSaturated { requests -= min(requests, result.outstanding) }
    (nanoseconds, open) = (schedule.end &- schedule.start, result)
  }
}

struct OpenLoop<Wire: ServerWire> {
  private static var timeout_ns: UInt64 { 10_000_000_000 }

  private let client: LoadClient<Wire>
  private let length: UInt64
  private var schedule: Schedule
  private var rng: Rng
  /// Requests that are due. Those from index `sent` on are waiting for a free slot.
  private var backlog: [(due: UInt64, operation: ServerOperation)] = []
  private var sent = 0
  private var free: [(connection: Int, slot: Int)]
  private var used: [Int] = []
  private var trend: BacklogTrend
  private var result: LoadResult
  private var open = OpenResult()
  private var hasRunOutOfSlots = false
  var waiting = Waiting.polling

  init(_ client: LoadClient<Wire>, rate: Double, nanoseconds length: UInt64, seed: UInt64, interval: UInt64?) {
    self.client = client
    self.length = length
    rng = Rng(seed: ~seed)
    free = (0..<client.connectionCount).flatMap { number in (0..<client.depth).map { (number, $0) } }
    // Depending on the rounds in flight when it arrives, a read at a follower waits up to two round trips longer.
    trend = BacklogTrend(length: max(1, length), spread: 2 * client.roundTrip)
    schedule = Schedule(rate: rate, nanoseconds: length, seed: seed)
    result = LoadResult(start: schedule.start, interval: interval)
  }

  private var hasRequestsInFlight: Bool { free.count < client.connectionCount * client.depth }

  /// How long to wait for responses after the end: enough for a distant server, and for an election after an event.
  private var gracePeriod_ns: UInt64 {
    guard !client.toleratesErrors, let lowest = trend.lowestLatency else { return max(length, Self.timeout_ns) }
    return max(length, 4 * lowest)
  }

  mutating func run() throws -> LoadResult {
    // After a signal the backlog is not sent.
    while !schedule.isOver || hasRequestsInFlight || sent < backlog.count, client.gate?.isClosed != true {
      let now = nanoseconds()
      let offered = open.offered
      takeDue(now)
      try send()
      if now > schedule.end, now > schedule.end &+ gracePeriod_ns {
        giveUp(now)
        break
      }
      let isIdle = try !receive(from: now) && open.offered == offered
      guard isIdle, pause(from: now) == 0 else { continue }
      if waiting == .yielding { sched_yield() }
      result.polling_ns += nanoseconds() &- now
    }
    // Little's law: the requests that even the lowest latency keeps in flight.
    let inFlight = Double(open.offered) * Double(trend.lowestLatency ?? 0) / Double(max(1, length))
    open.isDepthBound =
      client.roundTrip > 0 && hasRunOutOfSlots && 2 * inFlight >= Double(client.connectionCount * client.depth)
    result.finish(open, trend, schedule)
    return result
  }

  /// Waits for late responses. Otherwise the next loop on these connections would count them as its own.
  mutating func drain() throws {
    schedule.stop()
    let start = nanoseconds()
    while hasRequestsInFlight {
      let now = nanoseconds()
      if now &- start > Self.timeout_ns { throw BenchError("no response for 10 s") }
      _ = try receive(from: now)
    }
  }

  private mutating func takeDue(_ now: UInt64) {
    while !schedule.isOver, schedule.due <= now {
      let operation = client.source.next()
      guard client.admits(operation) else {
        result.reachedWriteLimit = true
        return schedule.stop()
      }
      backlog.append((schedule.due, operation))
      open.offered += 1
      _ = open.late.record(now &- schedule.due)
      schedule.advance()
    }
  }

  private mutating func send() throws {
    while sent < backlog.count, !free.isEmpty {
      // Choose a random slot, so that the connections share the load.
      free.swapAt(Int(rng.below(UInt64(free.count))), free.count - 1)
      let (number, slot) = free.removeLast()
      client.issue(backlog[sent].operation, number, slot: slot, at: backlog[sent].due)
      used.append(number)
      sent += 1
    }
    hasRunOutOfSlots = hasRunOutOfSlots || sent < backlog.count
    for number in used { try client.flush(number) }
    used.removeAll(keepingCapacity: true)
    guard sent > backlog.count / 2 else { return }
    backlog.removeFirst(sent)
    sent = 0
  }

  private func pause(from now: UInt64) -> UInt64 {
    waiting.pause(from: now, until: schedule.isOver ? now &+ 10_000_000 : schedule.due)
  }

  /// False if nothing happened.
  private mutating func receive(from now: UInt64) throws -> Bool {
    let client = client
    return try client.wait(nanoseconds: pause(from: now)) { number, slot, isSuccess in
      result.record(slot.operation.step, since: slot.since, now: client.now, isSuccess: isSuccess)
      if slot.isMiss { result.misses += 1 }
      if isSuccess { trend.record(due: slot.since &- schedule.start, latency: client.now &- slot.since) }
      if client.now > schedule.end { open.outstanding += 1 }
      free.append((number, slot.index))
      return nil
    }
  }

  /// Records each outstanding request with its latency so far, which is a lower bound.
  private mutating func giveUp(_ now: UInt64) {
    open.isSaturated = true
    for (due, operation) in client.pending.map({ ($0.since, $0.operation) }) + backlog[sent...] {
      result.record(operation.step, since: due, now: now, isSuccess: true)
      open.outstanding += 1
    }
  }
}
