// Decides when a checkpoint begins and how it is paced. The limits bound the replay after a restart.

package struct CheckpointOptions: Sendable {
  /// A checkpoint begins after this many bytes of commands were applied since the last one.
  package var bytes = 64 << 20
  /// A checkpoint begins after this many commands were applied since the last one. 0 disables this limit.
  package var entries = 0
  /// A checkpoint begins this long after the last one, if anything was applied.
  package var interval_ms = 30_000
  /// Whether to checkpoint right after a start that replayed entries, so that they are not replayed again.
  package var afterReplay = true

  package init() {}
}

struct CheckpointSchedule {
  /// Steps of 2 MiB then write 100 MiB/s. A cloud volume serves a faster burst, but then throttles the log too.
  private static let stepPeriod_ns: UInt64 = 20_000_000
  private static let pauseMax_ns: UInt64 = 100_000_000
  /// After this long without a write, the server counts as idle.
  private static let idle_ns: UInt64 = 1_000_000_000

  private let options: CheckpointOptions
  /// Applied since the last checkpoint began.
  private var bytes = 0
  private var entries = 0
  /// Applied while the last checkpoint ran. The next one begins that much earlier, so that it ends at the limit.
  private var leadBytes = 0
  private var isAsked = false
  private var begun_ns: UInt64
  private(set) var deadline_ns: UInt64
  private var hasNewEntries = false
  private var writesExpectedUntil_ns: UInt64 = 0

  init(_ options: CheckpointOptions, now_ns: UInt64) {
    (self.options, begun_ns) = (options, now_ns)
    deadline_ns = now_ns + UInt64(options.interval_ms) * 1_000_000
  }

  mutating func applied(entries count: Int, bytes size: Int) {
    (bytes, entries) = (bytes + size, entries + count)
    if count > 0 { hasNewEntries = true }
  }

  mutating func ask() { isAsked = true }

  var isFull: Bool { bytes + leadBytes >= options.bytes || (options.entries > 0 && entries >= options.entries) }

  /// True if a checkpoint is to begin now.
  mutating func begin(now_ns: UInt64) -> Bool {
    guard isAsked || isFull || now_ns >= deadline_ns else { return false }
    defer { self = CheckpointSchedule(options, now_ns: now_ns) }
    return isAsked || bytes > 0
  }

  /// Moves the next checkpoint earlier. If it takes as long as this one, it ends before the limits are reached.
  mutating func end(now_ns: UInt64) {
    leadBytes = min(bytes, options.bytes / 2)
    deadline_ns -= min(now_ns - begun_ns, (deadline_ns - begun_ns) / 4)
  }

  /// The pause after a step of a checkpoint. It leaves the disk to the log at least half of the time, unless writes arrive so
  /// fast that the checkpoint would fall behind.
  mutating func pause_ns(afterStep_ns step_ns: UInt64, now_ns: UInt64) -> UInt64 {
    if hasNewEntries { (hasNewEntries, writesExpectedUntil_ns) = (false, now_ns + Self.idle_ns) }
    if bytes >= options.bytes / 4 || isFull || now_ns >= deadline_ns { return 0 }
    // Writes during a pause add to the replay after a crash, so the longer pauses stop at a lower threshold.
    let period_ns = now_ns < writesExpectedUntil_ns && bytes < options.bytes / 16 ? Self.stepPeriod_ns : 0
    return min(max(step_ns, period_ns - min(period_ns, step_ns)), Self.pauseMax_ns)
  }
}
