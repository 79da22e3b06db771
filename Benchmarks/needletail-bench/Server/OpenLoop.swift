// An open loop: requests are due at random times, so many a second on average, whatever became of those before. A latency
// counts from when its request was due, so that waiting behind a slow one is part of it.
import Glibc
import Histogram

/// What an open loop adds to a result.
struct OpenResult {
  /// Requests that were due.
  var offered = 0
  /// Those of them that had no response when the time was over.
  var unanswered = 0
  /// How late this client noticed that a request was due: its own part of a latency.
  var late = makeLatencies()
  /// The backlog kept growing. Latencies then show how long the run was, not how fast the server is.
  var isSaturated = false

  mutating func add(_ other: OpenResult) {
    offered += other.offered
    unanswered += other.unanswered
    late.add(other.late)
    isSaturated = isSaturated || other.isSaturated
  }
}

/// Tells a growing backlog from a distant server and from a stall. A growing backlog delays even the fastest request of each
/// quarter of the run more than that of the quarter before. Distance delays all quarters alike, and a backlog shrinks after a stall.
private struct BacklogTrend {
  private let length: UInt64
  private var fastest = [UInt64](repeating: .max, count: 4)

  init(length: UInt64) { self.length = length }

  var lowestLatency: UInt64? { fastest.min().flatMap { $0 == .max ? nil : $0 } }

  @inline(__always)
  mutating func record(due offset: UInt64, latency: UInt64) {
    let quarter = min(3, Int(offset &* 4 / length))
    fastest[quarter] = min(fastest[quarter], latency)
  }

  /// By more than 3 % of the time between the quarters, as when 3 % more is offered than the server takes.
  var isGrowing: Bool {
    !fastest.contains(.max) && (1...3).allSatisfy { fastest[$0] > fastest[$0 - 1] + length / 4 * 3 / 100 }
  }
}

/// Due times of a Poisson process, the same for every server with the same seed.
private struct Schedule {
  private var rng: Rng
  private let gap: Double
  private(set) var due: UInt64
  let start: UInt64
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
  mutating func stop() { end = min(end, due) }

  mutating func advance() {
    let uniform = (Double(rng.next() >> 11) + 1) * 0x1p-53
    due &+= UInt64(-log(uniform) * gap)
  }
}

struct OpenLoop<Wire: ServerWire> {
  private static var timeout_ns: UInt64 { 10_000_000_000 }

  private let client: LoadClient<Wire>
  private let length: UInt64
  private var schedule: Schedule
  private var rng: Rng
  /// Requests that are due. Those from `sent` on wait for a connection that takes more.
  private var backlog: [(due: UInt64, operation: ServerOperation)] = []
  private var sent = 0
  private var free: [(connection: Int, slot: Int)]
  private var used: [Int] = []
  private var trend: BacklogTrend
  private var result: LoadResult
  private var open = OpenResult()

  init(_ client: LoadClient<Wire>, rate: Double, nanoseconds length: UInt64, seed: UInt64, interval: UInt64?) {
    self.client = client
    self.length = length
    rng = Rng(seed: ~seed)
    free = (0..<client.connectionCount).flatMap { number in (0..<client.depth).map { (number, $0) } }
    trend = BacklogTrend(length: max(1, length))
    schedule = Schedule(rate: rate, nanoseconds: length, seed: seed)
    result = LoadResult(start: schedule.start, interval: interval)
  }

  private var hasRequestsInFlight: Bool { free.count < client.connectionCount * client.depth }

  /// How long responses are awaited after the end: enough for a distant server, and for an election after an event.
  private var patience: UInt64 {
    guard !client.survivesErrors, let lowest = trend.lowestLatency else { return max(length, Self.timeout_ns) }
    return max(length, 4 * lowest)
  }

  mutating func run() throws -> LoadResult {
    // After a signal the backlog is not sent.
    while !schedule.isOver || hasRequestsInFlight || sent < backlog.count, client.gate?.isClosed != true {
      let now = nanoseconds()
      let offered = open.offered
      takeDue(now)
      try send()
      if now > schedule.end, now > schedule.end &+ patience {
        giveUp(now)
        break
      }
      let isIdle = try !receive(from: now) && open.offered == offered
      if isIdle, pause(from: now) == 0 { result.polling_ns += nanoseconds() &- now }
    }
    open.isSaturated = open.isSaturated || trend.isGrowing
    // A saturated server's rate is what it answered in time.
    if open.isSaturated { result.requests -= min(result.requests, open.unanswered) }
    result.nanoseconds = schedule.end &- schedule.start
    result.open = open
    return result
  }

  /// Waits for responses that came too late to count: the next loop over these connections would take them for its own.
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
      // Any of them, so that connections share the load.
      free.swapAt(Int(rng.below(UInt64(free.count))), free.count - 1)
      let (number, slot) = free.removeLast()
      client.issue(backlog[sent].operation, number, slot: slot, at: backlog[sent].due)
      used.append(number)
      sent += 1
    }
    for number in used { try client.flush(number) }
    used.removeAll(keepingCapacity: true)
    guard sent > backlog.count / 2 else { return }
    backlog.removeFirst(sent)
    sent = 0
  }

  /// The kernel wakes nobody on the point, so the loop polls for the last 60 µs.
  private func pause(from now: UInt64) -> UInt64 {
    let next = schedule.isOver ? now &+ 10_000_000 : schedule.due
    return next > now &+ 60_000 ? next &- now &- 60_000 : 0
  }

  /// False if nothing happened.
  private mutating func receive(from now: UInt64) throws -> Bool {
    let client = client
    return try client.wait(nanoseconds: pause(from: now)) { number, slot, isSuccess in
      result.record(since: slot.since, now: client.now, isSuccess: isSuccess)
      if isSuccess { trend.record(due: slot.since &- schedule.start, latency: client.now &- slot.since) }
      if client.now > schedule.end { open.unanswered += 1 }
      free.append((number, slot.index))
    }
  }

  /// What is missing now took at least so long.
  private mutating func giveUp(_ now: UInt64) {
    open.isSaturated = true
    for since in client.pending + backlog[sent...].map(\.due) {
      result.record(since: since, now: now, isSuccess: true)
      open.unanswered += 1
    }
  }
}
