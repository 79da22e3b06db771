// When a checkpoint begins, and how much time it may take. The limits bound what a restart replays.

package struct CheckpointOptions: Sendable {
  /// A checkpoint begins when commands of so many bytes were applied since the last.
  package var bytes = 64 << 20
  /// A checkpoint begins when so many commands were applied since the last; 0: their number does not matter.
  package var entries = 0
  /// A checkpoint begins when so much time has passed since the last and anything was applied.
  package var interval_ms = 30_000
  /// Whether one begins right after a start that replayed entries, so that they are not replayed again.
  package var afterReplay = true

  package init() {}
}

struct CheckpointSchedule {
  /// Steps of 2 MiB then write 100 MiB/s. A cloud volume serves a faster burst, but then throttles the log too.
  private static let stepPeriod_ns: UInt64 = 20_000_000
  private static let pauseMax_ns: UInt64 = 100_000_000
  /// After so long without a write, no write is expected.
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

  /// If the next checkpoint takes as long, it ends within the limits of this one's beginning.
  mutating func end(now_ns: UInt64) {
    leadBytes = min(bytes, options.bytes / 2)
    deadline_ns -= min(now_ns - begun_ns, (deadline_ns - begun_ns) / 4)
  }

  /// The pause after a step of a checkpoint. It leaves the disk to the log at least half of the time, unless writes arrive so
  /// fast that the checkpoint would fall behind.
  mutating func pause_ns(afterStep_ns step_ns: UInt64, now_ns: UInt64) -> UInt64 {
    if hasNewEntries { (hasNewEntries, writesExpectedUntil_ns) = (false, now_ns + Self.idle_ns) }
    if bytes >= options.bytes / 4 || isFull || now_ns >= deadline_ns { return 0 }
    // What arrives during a pause adds to the replay after a crash, so the longer pauses end sooner.
    let period_ns = now_ns < writesExpectedUntil_ns && bytes < options.bytes / 16 ? Self.stepPeriod_ns : 0
    return min(max(step_ns, period_ns - min(period_ns, step_ns)), Self.pauseMax_ns)
  }
}
