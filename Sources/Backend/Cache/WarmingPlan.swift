// Decides when to read a file into the page cache in large pieces, and which pieces.
//
// A miss reads one page, which suits a short program. But page by page, a file takes up to a hundred times as long to
// load, and gets no huge pages. So once misses have cost a fraction of what the whole file costs, a pass reads all of
// it. If misses continue after that, the memory is in use elsewhere, and warming pauses.

struct WarmingPlan {
  static var regionBytes: Int { FileMapping.alignment }
  /// A program with fewer misses warms nothing.
  static var missesMin: Int { 32 }
  /// A pass begins when misses have cost this share of it.
  private static var passShare: Double { 1 / 6 }
  /// A region with so many misses is read without waiting for a pass, because a program may use little of its file.
  static var regionMisses: UInt8 { 8 }
  /// A pass has succeeded if no read misses for this long.
  static var quiet_ns: UInt64 { 1_000_000_000 }
  /// The pause doubles with each failure.
  static var pauses_ns: ClosedRange<UInt64> { 10_000_000_000...640_000_000_000 }

  /// A reader has waited once for some reads of adjacent pages, one of them in `region`.
  struct Miss {
    var region: Int?
    var reads = 1
    var pages = 1
    var latency_ns: Int

    /// Towards `missesMin`. Ten gets stay below that, however large their values are.
    var count: Int { 1 + max(reads / 8, pages >= 128 ? 1 : 0) }

    /// The time that the reads take from the CPU and from other reads. Adjacent pages are cheaper.
    var work_ns: Int { MissPolicy.page_ns * max(reads, pages / 4) }

    /// The share of one region's reading time that the reader has spent. Disks with a longer latency also tend to have
    /// less bandwidth: a region takes 1 ms on a local disk, and 8 ms on a cloud disk.
    var cost: Double { Double(latency_ns + work_ns) / Double(max(1_000_000, 8 * latency_ns)) }
  }

  struct Step: Equatable {
    let region: Int
    /// False for a scan's read-ahead, which does not turn cached pages into huge ones.
    var isForGood = true
  }

  private enum Phase: Equatable {
    case counting
    case passing
    /// A pass has ended, and is not yet known to have succeeded.
    case passed(lastMiss_ns: UInt64)
    case paused(until_ns: UInt64)
  }

  private var phase = Phase.counting
  private var pause_ns = Self.pauses_ns.lowerBound
  /// Since the last pass or pause.
  private var (misses, cost, missesByRegion) = (0, 0.0, [UInt8]())
  /// The next step is the last.
  private var steps: [Step] = []
  /// The regions that this pass has read, and how many of them were found evicted.
  private var (warmed, losses) = ([Int](), 0)
  /// Whether the disk is a local one, which CPU time limits rather than bandwidth. The misses before a pass show that, and
  /// in a server the steps do too.
  var isDiskFast = false

  /// With two, a slow disk works while the other thread prepares its read. More would delay the readers' own misses.
  var threadsMax: Int { isDiskFast ? 4 : 2 }

  /// How long a reader leaves a fast disk to the pass. Its small reads would otherwise double the pass's time.
  func delay_ns(after miss: Miss) -> UInt64 { isPassing && isDiskFast ? UInt64(min(8 * miss.work_ns, 40_000_000)) : 0 }

  var isPassing: Bool { phase == .passing }
  var stepCount: Int { steps.count }

  /// Whether the whole file is believed to be cached. Reads that began during the pass may report misses after it.
  var isWarm: Bool { if case .passed = phase { misses < 8 } else { false } }

  func isPaused(at now_ns: UInt64) -> Bool {
    if case .paused(let until_ns) = phase { now_ns < until_ns } else { false }
  }

  /// The file has that many regions, and fits in memory.
  mutating func note(_ miss: Miss, regions: Int, now_ns: UInt64) {
    guard phase != .passing, !isPaused(at: now_ns) else { return }
    (misses, cost) = (misses + miss.count, cost + miss.cost)
    let isPersistent = misses >= Self.missesMin && cost >= Double(regions) * Self.passShare
    if case .passed(let lastMiss_ns) = phase {
      guard now_ns >= lastMiss_ns + Self.quiet_ns else {
        phase = .passed(lastMiss_ns: now_ns)
        return isPersistent ? pause(now_ns: now_ns) : ()
      }
      pause_ns = Self.pauses_ns.lowerBound
    }
    (phase, isDiskFast) = (.counting, miss.latency_ns < 250_000)
    if isPersistent { return beginPass(regions: regions) }
    cover(regions)
    guard let region = miss.region, region < regions, missesByRegion[region] < .max else { return }
    missesByRegion[region] += 1
    guard missesByRegion[region] >= Self.regionMisses, misses >= Self.missesMin else { return }
    missesByRegion[region] = .max
    steps.append(Step(region: region))
  }

  /// The regions with misses go first.
  mutating func beginPass(regions: Int) {
    cover(regions)
    let all = (0..<regions).reversed()
    let order = all.filter { missesByRegion[$0] == 0 } + all.filter { missesByRegion[$0] > 0 }
    enter(.passing)
    steps = order.map { Step(region: $0) }
  }

  /// A scan is about to need this region.
  mutating func readAhead(_ region: Int) {
    let step = Step(region: region, isForGood: false)
    // Scans that are faster than the warming threads read for themselves, and must leave no backlog.
    if steps.suffix(4).count(where: { !$0.isForGood }) < 4, steps.last != step { steps.append(step) }
  }

  /// Also returns a region that this pass has read earlier, which should still be cached.
  mutating func next() -> (step: Step, earlier: Int?)? {
    steps.popLast().map { ($0, warmed.isEmpty ? nil : warmed[warmed.count / 8]) }
  }

  /// `isLast`: no other step is in progress.
  mutating func finish(_ step: Step, isEarlierLost: Bool, isLast: Bool, now_ns: UInt64) {
    guard phase == .passing else { return }
    warmed.append(step.region)
    // Some kernels evict idle pages although they have free memory, so one region proves nothing.
    losses = isEarlierLost ? losses + 1 : 0
    if losses > 16 { return pause(now_ns: now_ns) }
    if steps.isEmpty, isLast { enter(.passed(lastMiss_ns: now_ns)) }
  }

  /// The file does not fit in memory.
  mutating func cancelPass() { if phase != .counting { enter(.counting) } }

  private mutating func pause(now_ns: UInt64) {
    enter(.paused(until_ns: now_ns + pause_ns))
    pause_ns = min(2 * pause_ns, Self.pauses_ns.upperBound)
  }

  private mutating func enter(_ next: Phase) {
    (phase, misses, cost, missesByRegion, steps, warmed, losses) = (next, 0, 0, [], [], [], 0)
  }

  private mutating func cover(_ regions: Int) {
    missesByRegion += repeatElement(0, count: max(0, regions - missesByRegion.count))
  }
}
