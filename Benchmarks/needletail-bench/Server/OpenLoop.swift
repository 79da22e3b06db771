// An open loop: requests are due at random times, so many a second on average, whatever became of those before. A latency
// counts from when its request was due, so that waiting behind a slow one is part of it.
import CNeedletail
import Glibc
import Histogram

/// What an open loop adds to a result.
struct OpenResult {
  /// Requests that were due.
  var offered = 0
  /// Those of them that had no answer when the time was over.
  var unanswered = 0
  /// How late this client noticed that a request was due: its own part of a latency.
  var late = makeLatencies()

  /// The server takes less than was offered: latencies then say how long the run was, not how fast the server is.
  var fellBehind: Bool { unanswered * 100 > offered * 3 }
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
  private let client: LoadClient<Wire>
  private let test: ServerTest
  private let length: UInt64
  private var schedule: Schedule
  private var rng: Rng
  /// When each request was due; `sent` of them have left, the others wait for a connection that takes more.
  private var due: [UInt64] = []
  private var sent = 0
  private var answered = 0
  private var free: [(connection: Int, slot: Int)]
  private var result = LoadResult()
  private var open = OpenResult()

  init(_ client: LoadClient<Wire>, _ test: ServerTest, rate: Double, nanoseconds length: UInt64, seed: UInt64) {
    self.client = client
    self.test = test
    self.length = length
    rng = Rng(seed: ~seed)
    free = client.connections.indices.flatMap { number in (0..<client.depth).map { (number, $0) } }
    schedule = Schedule(rate: rate, nanoseconds: length, seed: seed)
  }

  /// Sends what is due until time is over, and waits as long again for answers at most.
  mutating func run() throws -> LoadResult {
    let events = UnsafeMutableBufferPointer<epoll_event>.allocate(capacity: client.connections.count)
    defer { events.deallocate() }
    while !schedule.isOver || answered < due.count {
      let now = nanoseconds()
      // After a signal the backlog is not sent.
      if client.gate?.isClosed == true { break }
      while !schedule.isOver, schedule.due <= now {
        guard client.admits(test) else {
          result.reachedWriteLimit = true
          schedule.stop()
          break
        }
        due.append(schedule.due)
        _ = open.late.record(now &- schedule.due)
        schedule.advance()
      }
      try send()
      if now > schedule.end &+ length {
        giveUp(now)
        break
      }
      try receive(events, from: now)
    }
    open.offered = due.count
    result.requests = due.count - open.unanswered
    result.nanoseconds = schedule.end &- schedule.start
    result.open = open
    return result
  }

  /// Waits for answers that came too late to count: the next loop over these connections would take them for its own.
  mutating func drain() throws {
    let events = UnsafeMutableBufferPointer<epoll_event>.allocate(capacity: client.connections.count)
    defer { events.deallocate() }
    schedule.stop()
    let start = nanoseconds()
    while free.count < client.connections.count * client.depth {
      let now = nanoseconds()
      if now &- start > 10_000_000_000 { throw BenchError("no answer for 10 s") }
      try receive(events, from: now)
    }
  }

  private mutating func send() throws {
    var used: [Int] = []
    while sent < due.count, !free.isEmpty {
      // Any of them, so that connections share the load.
      free.swapAt(Int(rng.below(UInt64(free.count))), free.count - 1)
      let (number, slot) = free.removeLast()
      try client.issue(test, id: rng.below(client.records), number, slot: slot, at: due[sent])
      used.append(number)
      sent += 1
    }
    for number in used { try client.connections[number].flush() }
  }

  private mutating func receive(_ events: UnsafeMutableBufferPointer<epoll_event>, from now: UInt64) throws {
    // The kernel wakes nobody on the point: this polls for the last 60 µs.
    let next = schedule.isOver ? now &+ 10_000_000 : schedule.due
    let pause = next > now &+ 60_000 ? next &- now &- 60_000 : 0
    var timeout = timespec(tv_sec: Int(pause / 1_000_000_000), tv_nsec: Int(pause % 1_000_000_000))
    let ready = epoll_pwait2(client.poll, events.baseAddress, Int32(events.count), &timeout, nil)
    if ready < 0, errno != EINTR { throw BenchError("epoll_pwait2: \(String(cString: strerror(errno)))") }
    for i in 0..<max(0, Int(ready)) {
      let number = Int(events[i].data.u64)
      guard try client.connections[number].receive() else { throw BenchError("the server closed a connection") }
      let arrival = nanoseconds()
      try client.take(test, number) { slot in
        _ = result.latencies.record(arrival &- slot.since)
        if arrival > schedule.end { open.unanswered += 1 }
        answered += 1
        free.append((number, slot.index))
      }
      try client.connections[number].flush()
    }
  }

  /// What is missing now took at least so long.
  private mutating func giveUp(_ now: UInt64) {
    for since in client.connections.flatMap(\.pending) + due[sent...] {
      _ = result.latencies.record(now &- since)
      open.unanswered += 1
    }
  }
}
