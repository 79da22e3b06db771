// Decides how much of the readers' time warming may take.
//
// Warming delays the reads that miss, and saves later ones. The account compares the readers' waits with what the same
// reads would have cost without warming. That cost is the price, the wait for a page that is read on demand, for each page
// that they have used. Warming proceeds only while the balance is positive. So it takes what it has saved and a fixed
// share more, and the readers never fall far behind a program that does not warm. All readers of a file share the account.
//
// A fixed pace, one region for each few misses, is simpler but suits only one disk. On a model of a cloud disk, five to
// seven misses worked, and did 1.0 to 1.1 times the gets of LMDB without read-ahead at the worst moment, against 1.45
// with the account. With six and half the bandwidth, that fell to 0.6, against 1.1. With twice the bandwidth, the file
// was not warm after twice its reading time.

struct WarmingAccount {
  /// What one reader has done since its last report.
  struct Reads {
    var waited_ns = 0
    /// Pages that were read from disk, or requested.
    var missedPages = 0
    /// Pages that were used for the first time, whether they missed or not.
    var usedPages = 0
    /// Branches that were cached at their first use. They are not among `usedPages`.
    var cachedBranches = 0
  }

  /// The share by which warming may lengthen the readers' waits before it has saved any.
  static var share: Double { 1 / 4 }
  /// The price is known after so many reports.
  static var samplesMin: Int { 8 }
  /// It is the mean of about so many, and is settled after them.
  static var samplesMax: Int { 32 }
  /// Warming never queues more regions ahead of a reader. A longer wait has another cause, and is not charged.
  static var stallRegionsMax: Double { 4 }
  /// The requests of 128 KiB behind one miss: from what a cloud disk transfers during its latency, to a whole region.
  static var pieceCounts: ClosedRange<Int> { 2...16 }

  private(set) var balance_ns = 0.0
  /// A low quantile of the reports' waits, because stalls only ever lengthen one.
  private var shortWait_ns = 0.0
  /// The recent reports that no warming has disturbed.
  private var (sampledReports, sampledWait_ns, sampledPages) = (0.0, 0.0, 0.0)
  private var samples = 0
  /// The price when it was settled, or when warming began if that was earlier.
  private var openingPrice_ns: Double?
  private var hasSpent = false
  /// The pages that a use would read without warming. It is less than 1 if some were cached, and more for short scans.
  private var (baselineMisses, baselineUses) = (0.0, 0.0)
  /// Missed pages whose use has not been reported yet.
  private var unusedPages = 0.0
  /// It grows until the pieces delay the readers. The disk is then busy, and more would not warm the file sooner.
  private var pieceCount = Self.pieceCounts.lowerBound
  private var lastPieces_ns: UInt64 = 0
  private var lastWarming_ns: UInt64?

  /// The mean wait for a page. Other processes' warming raises that mean, and each would pass the rise on to the others. So
  /// the price exceeds its opening only as far as the short waits show that the disk or the reads have changed.
  var price_ns: Double? {
    guard samples >= Self.samplesMin else { return nil }
    let limit_ns = max(openingPrice_ns ?? .infinity, shortWait_ns * sampledReports / sampledPages)
    return min(sampledWait_ns / sampledPages, limit_ns)
  }

  /// The usual wait of one report. It stands for the disk's latency, and is infinite until the price is known.
  private var latency_ns: Double { price_ns.map { $0 * sampledPages / sampledReports } ?? .infinity }

  /// The time for reading a region. Disks with a longer latency also tend to have less bandwidth: a region takes 1 ms on
  /// a local disk, and 8 ms on a cloud disk.
  static func region_ns(latency_ns: Double) -> Double { max(1_000_000, 8 * latency_ns) }

  private var region_ns: Double { Self.region_ns(latency_ns: latency_ns) }

  /// Whether the balance covers the stall behind that many regions.
  func covers(regions: Int) -> Bool { balance_ns >= Double(regions) * region_ns }

  /// How many pieces to request behind a miss. Readers that wait at the same time share them.
  mutating func takePieces(now_ns: UInt64) -> Int {
    guard Double(now_ns - lastPieces_ns) >= latency_ns / 2 else { return 0 }
    lastPieces_ns = now_ns
    return pieceCount
  }

  /// Warming is using the disk.
  mutating func noteWarming(now_ns: UInt64) {
    lastWarming_ns = now_ns
    openingPrice_ns = openingPrice_ns ?? price_ns
    hasSpent = openingPrice_ns != nil
  }

  mutating func note(_ reads: Reads, now_ns: UInt64) {
    // A wait may be reported with the reader's next miss, so the margin is as long again.
    let isDisturbed = lastWarming_ns.map { $0 + 2 * UInt64(reads.waited_ns) >= now_ns } == true
    if reads.waited_ns > 0, !isDisturbed { measure(reads) }
    let savedPages = countSaved(reads)
    guard let price_ns else { return }
    // The other half of the branches' saving stays with the readers, and puts them ahead of a program that does not warm.
    let earnedPages = (1 + Self.share) * Double(reads.missedPages) + savedPages + Double(reads.cachedBranches) / 2
    balance_ns += max(earnedPages * price_ns - Double(reads.waited_ns), -Self.stallRegionsMax * region_ns)
    let change = Double(reads.waited_ns) > (1 + Self.share) * latency_ns ? -1 : 1
    if hasSpent, reads.waited_ns > 0, Self.pieceCounts.contains(pieceCount + change) { pieceCount += change }
  }

  private mutating func measure(_ reads: Reads) {
    let (waited_ns, pages) = (Double(reads.waited_ns), Double(reads.missedPages))
    let memory = 1 - 1 / Double(Self.samplesMax)
    // One stall must not multiply the price.
    let limit_ns = price_ns.map { 4 * (latency_ns + pages * $0) } ?? .infinity
    sampledWait_ns = memory * sampledWait_ns + min(waited_ns, limit_ns)
    sampledPages = memory * sampledPages + pages
    sampledReports = memory * sampledReports + 1
    // It starts at the mean. These steps then keep about a fifth of the waits below it.
    shortWait_ns =
      samples < Self.samplesMin
      ? sampledWait_ns / sampledReports : shortWait_ns * (waited_ns < shortWait_ns ? 0.9 : 1.025)
    // The first report may include the uses of a long time without misses.
    if !hasSpent, samples > 0 {
      baselineMisses = memory * baselineMisses + pages
      baselineUses = memory * baselineUses + Double(reads.usedPages)
    }
    samples += 1
    if samples == Self.samplesMax { openingPrice_ns = openingPrice_ns ?? price_ns }
  }

  /// The pages that these reads would also have missed without warming.
  private mutating func countSaved(_ reads: Reads) -> Double {
    guard hasSpent else { return 0 }
    let needed = Double(reads.usedPages) * min(baselineMisses / max(baselineUses, 1), 2)
    let surplus = needed - unusedPages - Double(reads.missedPages)
    // No reader requests more pages ahead of their use.
    unusedPages = min(max(0, -surplus), Double(PageSource.windowPagesMax))
    return max(0, surplus)
  }
}
