// Decides how one reader reads, from the page cache misses that it has observed.
//
// Requesting a page takes a system call, which costs several warm gets. So a reader requests pages only while it is
// cold. Asking the kernel about misses takes a system call too. So a warm reader only times a few of its reads, and
// asks when several of them have been slow.

struct MissPolicy {
  /// A warm reader times one read in so many. It is prime, so that descents do not always time the same level.
  static var interval: Int { 127 }
  /// A read from the fastest disks takes longer, and a page fault without a read takes less.
  static var slow_ns: Int { 25_000 }
  /// A slow read is forgotten after this much time in fast ones. Interrupts rarely come so close together.
  private static var strike_ns: Int { 10_000 }
  /// The same for a confirmed miss. Until then, one slow read is reason enough to ask.
  private static var memory_ns: Int { 500_000 }
  /// A miss takes about as long as this many needless requests.
  static var readsPerMiss: Int { 128 }
  /// After so many reads without a miss, every reader is warm. A scan must stay cold from one window to the next.
  static var coldReadsMax: Int { 4096 }

  /// About the CPU time for reading a page, which overlapping reads do not save.
  static var page_ns: Int { 20_000 }
  /// From the fastest disks to a cloud disk. Slower ones need no other treatment.
  private static var latencies_ns: ClosedRange<Int> { 2 * page_ns...1_000_000 }

  /// The reads that may pass untimed. It is 0 while the reader is cold or suspicious.
  private var countdown = 0
  private var suspicion_ns = 0
  private var coldReads = 0
  /// The recent time for reading one page, within `latencies_ns`. Nil until a read has missed.
  private var measured_ns: Int?

  @inline(__always) var isCold: Bool { coldReads > 0 }

  var latency_ns: Int { measured_ns ?? Self.latencies_ns.upperBound }

  mutating func stopTiming() { countdown = .max }

  /// Counts reads that are about to begin. If it returns true, time them and call `shouldAsk`.
  @inline(__always) mutating func shouldTime(reads: Int) -> Bool {
    countdown &-= reads
    return countdown < 0
  }

  /// Whether to ask the kernel if these reads have missed, and to pass the answer to `note`.
  @inline(__always) mutating func shouldAsk(reads: Int, took_ns: Int) -> Bool {
    guard _fastPath(took_ns < Self.slow_ns) else {
      (suspicion_ns, countdown) = (suspicion_ns &+ Self.strike_ns, 0)
      return isCold || suspicion_ns > 2 * Self.strike_ns
    }
    // A coarse clock reports no time for most reads.
    suspicion_ns = max(0, suspicion_ns &- max(took_ns, 20))
    coldReads = max(0, coldReads &- reads)
    countdown = isCold || suspicion_ns > 0 ? 0 : Self.interval &- 1
    return false
  }

  mutating func noteLatency(_ took_ns: Int) {
    let sample = min(max(took_ns, Self.latencies_ns.lowerBound), Self.latencies_ns.upperBound)
    measured_ns = (3 * (measured_ns ?? sample) + sample) / 4
  }

  mutating func note(misses: Int, in reads: Int) {
    if misses > 0 {
      suspicion_ns = Self.memory_ns
    } else if !isCold {
      suspicion_ns = 0
    }
    coldReads = min(max(0, coldReads + misses * Self.readsPerMiss - reads), Self.coldReadsMax)
    countdown = isCold || suspicion_ns > 0 ? 0 : Self.interval - 1
  }
}
