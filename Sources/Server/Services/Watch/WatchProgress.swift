// Tracks the streams that wait for a progress response, and schedules periodic progress notifications.

struct WatchProgress {
  private let interval_ms: UInt64
  private let clock: @Sendable () -> UInt64
  /// Streams with a pending progress request.
  private(set) var requested: [ObjectIdentifier: WatchStream] = [:]
  /// Streams that have a watcher with periodic notifications.
  private var notified: [ObjectIdentifier: WatchStream] = [:]
  /// No notification is due before this time.
  private(set) var due_ns = UInt64.max

  init(interval_ms: UInt64, clock: @escaping @Sendable () -> UInt64) {
    self.interval_ms = interval_ms
    self.clock = clock
  }

  /// One response serves all of a stream's pending requests, so only the highest revision is kept.
  mutating func request(_ revision: UInt64, on stream: WatchStream) {
    stream.progressWanted = max(stream.progressWanted ?? 0, revision)
    requested[stream.id] = stream
  }

  mutating func completeRequest(on stream: WatchStream) {
    stream.progressWanted = nil
    requested[stream.id] = nil
  }

  mutating func add(_ watcher: Watcher) {
    guard watcher.wantsProgress else { return }
    let stream = watcher.stream
    if stream.notifiedCount == 0 {
      notified[stream.id] = stream
      schedule(stream)
    }
    stream.notifiedCount += 1
  }

  mutating func remove(_ watcher: Watcher) {
    guard watcher.wantsProgress else { return }
    let stream = watcher.stream
    stream.notifiedCount -= 1
    if stream.notifiedCount == 0 { notified[stream.id] = nil }
  }

  mutating func close(_ stream: WatchStream) {
    requested[stream.id] = nil
    notified[stream.id] = nil
  }

  /// Returns the streams whose notifications are due, and schedules their next ones.
  mutating func takeDue() -> [WatchStream] {
    guard due_ns != .max else { return [] }
    let now = clock()
    guard due_ns <= now else { return [] }
    let due = notified.values.filter { $0.notify_ns <= now }
    for stream in due { schedule(stream) }
    // With very many streams, limit how often they are all scanned.
    let earliest = now + UInt64(notified.count) * 1_000
    due_ns = notified.values.map(\.notify_ns).min().map { max($0, earliest) } ?? .max
    return due
  }

  private mutating func schedule(_ stream: WatchStream) {
    // Add jitter without a random source, which a simulation could not reproduce.
    let (address, now_ns) = (stream.responses.address, clock())
    let noise = (now_ns &+ (UInt64(address.slot) << 32 | UInt64(address.stream))) &* 0x9e37_79b9_7f4a_7c15
    let jitter = (noise >> 32) % (interval_ms / 10 + 1)
    stream.notify_ns = now_ns + (interval_ms + jitter) * 1_000_000
    due_ns = min(due_ns, stream.notify_ns)
  }

  func checkInvariants() { assert(notified.isEmpty || due_ns != .max, "a notification is not scheduled") }
}
