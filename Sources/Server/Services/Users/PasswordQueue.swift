// Schedules password hashing. Client addresses are served round-robin, and an address that keeps failing waits a second
// after each failure.
//
// Failures are not counted per user, and there is no lockout. Either would let an unauthenticated client keep a user
// from logging in.

struct PasswordQueue<Job> {
  /// The address of a login; nil for new passwords, which never fail and so never wait.
  typealias Source = UInt64?

  private struct Lane {
    var waiting: [Job] = []
    var running = 0
    /// The time at which all of the lane's failures have expired.
    var failuresExpire_ns: UInt64 = 0
    var pauseEnd_ns: UInt64 = 0

    func isThrottled(_ now_ns: UInt64) -> Bool { failuresExpire_ns > now_ns + (failuresMax - 1) * failure_ns }
    func isReady(_ now_ns: UInt64) -> Bool { !isThrottled(now_ns) || (running == 0 && now_ns >= pauseEnd_ns) }
    func isIdle(_ now_ns: UInt64) -> Bool { waiting.isEmpty && running == 0 && failuresExpire_ns <= now_ns }
  }

  static var waitingMax: Int { 256 }
  /// The queue limit of a throttled address. Further jobs would outlast any client's timeout.
  private static var throttledWaitingMax: Int { 16 }
  private static var failuresMax: UInt64 { 10 }
  /// One failure expires per interval: ten a minute.
  private static var failure_ns: UInt64 { 6_000_000_000 }
  private static var pause_ns: UInt64 { 1_000_000_000 }

  private var lanes: [Source: Lane] = [:]
  /// The sources that have jobs waiting, the next one first.
  private var turns: [Source] = []
  private var count = 0
  private var sweep_ns: UInt64 = 0

  var isEmpty: Bool { count == 0 }
  var sourceCount: Int { lanes.count }

  /// Returns the job to reject if the queue is full: this one, or the newest of the address with the most jobs.
  mutating func add(_ job: Job, from source: Source, now_ns: UInt64) -> Job? {
    let own = waitingCount(source)
    if own >= Self.throttledWaitingMax, lanes[source]?.isThrottled(now_ns) == true { return job }
    var dropped: Job?
    if count < Self.waitingMax {
      count += 1
    } else {
      guard let longest = turns.max(by: { waitingCount($0) < waitingCount($1) }), waitingCount(longest) > own + 1
      else { return job }
      dropped = lanes[longest]?.waiting.popLast()
    }
    if own == 0 { turns.append(source) }
    lanes[source, default: Lane()].waiting.append(job)
    return dropped
  }

  /// Nil if no job may run now. Call `finish` for each job taken.
  mutating func take(now_ns: UInt64) -> (job: Job, source: Source)? {
    guard let turn = turns.firstIndex(where: { lanes[$0]?.isReady(now_ns) == true }) else { return nil }
    let source = turns.remove(at: turn)
    guard let job = lanes[source]?.waiting.removeFirst() else { return nil }
    lanes[source]?.running += 1
    count -= 1
    if waitingCount(source) > 0 { turns.append(source) }
    return (job, source)
  }

  /// Returns the jobs to reject because the address is now throttled.
  mutating func finish(_ source: Source, hasFailed: Bool, now_ns: UInt64) -> [Job] {
    sweep(now_ns)
    guard var lane = lanes[source] else { return [] }
    defer { lanes[source] = lane }
    lane.running -= 1
    guard hasFailed else { return [] }
    lane.failuresExpire_ns = min(
      max(lane.failuresExpire_ns, now_ns) + Self.failure_ns, now_ns + Self.failuresMax * Self.failure_ns)
    lane.pauseEnd_ns = now_ns + Self.pause_ns
    guard lane.isThrottled(now_ns) else { return [] }
    let dropped = Array(lane.waiting.dropFirst(Self.throttledWaitingMax))
    lane.waiting.removeLast(dropped.count)
    count -= dropped.count
    return dropped
  }

  mutating func removeAll() -> [Job] {
    defer { self = PasswordQueue() }
    return lanes.values.flatMap(\.waiting)
  }

  private func waitingCount(_ source: Source) -> Int { lanes[source]?.waiting.count ?? 0 }

  /// Removes idle lanes. A lane becomes idle only after one of its passwords was hashed, so few accumulate between two
  /// sweeps.
  private mutating func sweep(_ now_ns: UInt64) {
    guard now_ns >= sweep_ns else { return }
    sweep_ns = now_ns + Self.failure_ns
    lanes = lanes.filter { !$0.value.isIdle(now_ns) }
  }
}
