// Decides which regions of a file to read into the page cache, and how. `WarmingAccount` decides how fast.
//
// A miss reads one page, which suits a short program. But page by page, a file takes up to a hundred times as long to
// load, and gets no huge pages. So once misses have cost a fraction of what the whole file costs, a pass begins. Only
// further misses advance it, each from its own region on, so it stands still once the program has what it needs. If the
// file's pages do not stay cached, the memory is in use elsewhere, and warming pauses.

struct WarmingPlan {
  static var regionBytes: Int { FileMapping.alignment }
  /// A program with fewer misses warms nothing.
  static var missesMin: Int { 32 }
  /// A pass begins when misses have cost this share of it.
  private static var passShare: Double { 1 / 6 }
  /// A region with so many misses is read without waiting for a pass, because a program may use little of its file.
  static var regionMisses: UInt8 { 8 }
  /// Once the readers have missed this share of the pages, a pass no longer waits for the balance. They would otherwise load
  /// the file in small pages first, or a disk that others use too could keep the account in debt.
  static var overdueShare: Double { 1 / 12 }
  /// The end of a pass needs no misses, because free space has none.
  static var tailShare: Double { 1 / 8 }
  /// A pass has succeeded if no read misses for this long.
  static var quiet_ns: UInt64 { 1_000_000_000 }
  /// The pause doubles with each failure.
  static var pauses_ns: ClosedRange<UInt64> { 10_000_000_000...640_000_000_000 }
  private static var begun: UInt8 { .max }

  /// A reader has missed once, in some requests for adjacent pages, one of them in `region`.
  struct Miss {
    var region: Int?
    var requests = 1
    var latency_ns: Int
    var reads = WarmingAccount.Reads(missedPages: 1)

    /// Towards `missesMin`. Ten gets stay below that, however large their values are.
    var count: Int { 1 + max(requests / 8, reads.missedPages >= 128 ? 1 : 0) }

    /// The share of one region's reading time that the reader has spent. Adjacent pages take less CPU time.
    var cost: Double {
      let spent_ns = latency_ns + MissPolicy.page_ns * max(requests, reads.missedPages / 4)
      return Double(spent_ns) / WarmingAccount.region_ns(latency_ns: Double(latency_ns))
    }
  }

  /// What the reader that has missed does for the warming.
  struct Advice: Equatable {
    /// The bytes to request now.
    var pieces: [Range<Int>] = []
    /// Whether to report the next miss before waiting for it, so that its pieces are transferred during the wait.
    var reportsEarly = false
    /// How many adjacent branches to request when one misses.
    var branches = 0
  }

  struct Step: Equatable {
    enum Kind {
      /// Reads the region in one request, as a huge page if possible.
      case whole
      /// Waits for the pieces that readers have requested, and merges them into a huge page.
      case pieces
      /// A scan's read-ahead, which does not turn cached pages into huge ones.
      case scan
    }

    let region: Int
    var kind = Kind.whole
  }

  /// How a step has gone.
  struct Outcome {
    /// Set if it has read its whole region from the disk.
    var took_ns: UInt64?
    /// Whether the earlier region of `next` was evicted, and if so, whether the memory is full.
    var (isEarlierLost, isMemoryFull) = (false, false)
  }

  private enum Phase: Equatable {
    case counting
    /// An eager pass also advances while no read misses.
    case passing(isEager: Bool)
    /// A pass has ended, and is not yet known to have succeeded.
    case passed
    case paused(until_ns: UInt64)
  }

  /// False where pieces would keep the file from getting huge pages.
  var allowsPieces = true
  /// Whether passes are eager from their start.
  var isEager = false
  /// Whether the disk is a local one, which CPU time limits rather than bandwidth.
  private(set) var isDiskFast = false

  private var phase = Phase.counting
  private var pause_ns = Self.pauses_ns.lowerBound
  private var lastMiss_ns: UInt64?
  /// These count from the last pass or pause.
  private(set) var account = WarmingAccount()
  private var (misses, missedPages, cost) = (0, 0, 0.0)
  /// A region's misses, or `begun`.
  private var missesByRegion: [UInt8] = []
  private var (begunCount, lastBegun) = (0, 0)
  private var lastMissed: Int?
  /// The bytes of a region that readers have not requested yet.
  private var partial = 0..<0
  /// The steps that wait for a thread, with the next one last.
  private var steps: [Step] = []
  /// The steps in progress, apart from those of scans.
  private var activeSteps = 0
  /// How long the last step took that has read a whole region.
  private var step_ns = Self.quiet_ns
  /// The regions that have been read, and how many checks in a row have found one evicted.
  private var (warmed, losses) = ([Int](), 0)

  /// With two, a slow disk works while the other thread prepares its read. More would delay the readers' own misses.
  var threadsMax: Int { isDiskFast ? 4 : 2 }

  var hasSteps: Bool { !steps.isEmpty }

  /// How many threads would find work.
  var threadsWanted: Int { eagerStart_ns == nil ? min(steps.count + activeSteps, threadsMax) : threadsMax }

  var isPassing: Bool { if case .passing = phase { true } else { false } }

  /// Whether the whole file is believed to be cached. Reads that began during the pass may report misses after it.
  var isWarm: Bool { phase == .passed && misses < 8 }

  func isPaused(at now_ns: UInt64) -> Bool {
    if case .paused(let until_ns) = phase { now_ns < until_ns } else { false }
  }

  private var hasUnbegun: Bool { begunCount < missesByRegion.count }
  /// The share of the file's pages that have missed.
  private var missedShare: Double { Double(missedPages) / Double(missesByRegion.count * Self.regionBytes / 4096) }
  private var isOverdue: Bool { isPassing && missedShare >= Self.overdueShare }

  // MARK: Readers

  /// The file has that many regions, and fits in memory.
  mutating func note(_ miss: Miss, regions: Int, now_ns: UInt64) -> Advice {
    guard !isPaused(at: now_ns) else { return Advice() }
    let wasQuiet = now_ns >= (exchange(&lastMiss_ns, with: now_ns) ?? 0) + Self.quiet_ns
    misses += miss.count
    missedPages += miss.reads.missedPages
    cost += miss.cost
    let isPersistent = misses >= Self.missesMin && cost >= Double(regions) * Self.passShare
    if phase == .passed {
      guard wasQuiet else {
        if isPersistent { pause(now_ns: now_ns) }
        return Advice()
      }
      pause_ns = Self.pauses_ns.lowerBound
    }
    cover(regions)
    if activeSteps > 0 { account.noteWarming(now_ns: now_ns) }
    account.note(miss.reads, now_ns: now_ns)
    if !isPassing {
      (phase, isDiskFast) = (.counting, miss.latency_ns < 250_000)
      if isPersistent { beginPass(regions: regions) }
    }
    // A long scan can load the file faster than pieces do. Its misses then end, but its pages are still small.
    if isPassing, missedShare >= 1 / 2 { phase = .passing(isEager: true) }
    let region = miss.region.flatMap { $0 < regions ? $0 : nil }
    if let region, missesByRegion[region] < Self.regionMisses { missesByRegion[region] += 1 }
    return misses < Self.missesMin ? Advice() : advance(from: region, latency_ns: miss.latency_ns, now_ns: now_ns)
  }

  private mutating func advance(from missed: Int?, latency_ns: Int, now_ns: UInt64) -> Advice {
    var advice = Advice(reportsEarly: !isDiskFast && (isPassing || !partial.isEmpty))
    let previous = exchange(&lastMissed, with: missed)
    // They take little of the disk's time, but each takes CPU time.
    if account.balance_ns > 0 { advice.branches = min(max(2, latency_ns / (2 * MissPolicy.page_ns)), 16) }
    if allowsPieces, !isDiskFast {
      if isOverdue || account.balance_ns > 0 {
        advice.pieces = pieces(account.takePieces(now_ns: now_ns), from: missed)
      }
      if !advice.pieces.isEmpty { account.noteWarming(now_ns: now_ns) }
    } else {
      // The latest miss's page may still be in transit, and would keep its region from being read as a huge page.
      while mayBeginStep, let step = beginStep(from: previous) { steps.insert(step, at: 0) }
    }
    return advice
  }

  /// Each region is paid for in advance. On a slow disk, a second one would only double the stall of the next miss.
  private var mayBeginStep: Bool {
    let ahead = steps.count + activeSteps
    if isOverdue { return ahead < 2 * threadsMax }
    return ahead < (isDiskFast ? 2 * threadsMax : 1) && account.covers(regions: ahead + 1)
  }

  private mutating func pieces(_ count: Int, from missed: Int?) -> [Range<Int>] {
    var (pieces, bytes) = ([Range<Int>](), count * requestBytesMax)
    // The disk's queue stays short even if the reader does not wait for it.
    while bytes > 0, steps.count + activeSteps <= threadsMax {
      if partial.isEmpty {
        guard let region = beginRegion(from: missed) else { break }
        partial = region * Self.regionBytes..<(region + 1) * Self.regionBytes
      }
      let piece = partial.prefix(bytes)
      pieces.append(piece)
      (partial, bytes) = (partial.dropFirst(piece.count), bytes - piece.count)
      if partial.isEmpty { steps.insert(Step(region: piece.lowerBound / Self.regionBytes, kind: .pieces), at: 0) }
    }
    return pieces
  }

  /// A scan is about to need this region.
  mutating func readAhead(_ region: Int) {
    let step = Step(region: region, kind: .scan)
    // Scans that are faster than the warming threads read for themselves, and must leave no backlog.
    if steps.count(where: { $0.kind == .scan }) < 4, steps.last != step { steps.append(step) }
  }

  // MARK: Passes

  mutating func beginPass(regions: Int) {
    if phase != .counting { enter(.counting) }
    cover(regions)
    // They may have been evicted since. If not, their steps read nothing.
    for region in exchange(&warmed, with: []) where missesByRegion[region] == Self.begun {
      (missesByRegion[region], begunCount) = (0, begunCount - 1)
    }
    phase = .passing(isEager: isEager)
  }

  /// The file does not fit in memory.
  mutating func cancelPass() { if phase != .counting { enter(.counting) } }

  private mutating func beginStep(from missed: Int?) -> Step? {
    guard partial.isEmpty else {
      return Step(region: exchange(&partial, with: 0..<0).lowerBound / Self.regionBytes, kind: .pieces)
    }
    return beginRegion(from: missed).map { Step(region: $0) }
  }

  /// In a pass, the first unread region from the missed one on. Before a pass, only the missed one, and only if it is busy.
  private mutating func beginRegion(from missed: Int?) -> Int? {
    let (first, count) = (missed ?? lastBegun, missesByRegion.count)
    guard hasUnbegun, isPassing || missed.map({ missesByRegion[$0] }) == Self.regionMisses,
      let region = (first..<first + count).lazy.map({ $0 % count }).first(where: { missesByRegion[$0] != Self.begun })
    else { return nil }
    missesByRegion[region] = Self.begun
    (begunCount, lastBegun) = (begunCount + 1, region)
    if isPassing, Double(count - begunCount) <= Self.tailShare * Double(count) { phase = .passing(isEager: true) }
    return region
  }

  // MARK: Threads

  /// When an eager pass has the disk to itself, if it has work left. A reader that keeps missing does so again within a
  /// few steps.
  var eagerStart_ns: UInt64? {
    guard phase == .passing(isEager: true), hasUnbegun || !partial.isEmpty else { return nil }
    return lastMiss_ns.map { $0 + min(4 * step_ns, Self.quiet_ns / 10) } ?? 0
  }

  /// Also returns a region that has been read earlier, which should still be cached. `finish` must follow.
  mutating func next(now_ns: UInt64) -> (step: Step, earlier: Int?)? {
    guard let step = steps.popLast() ?? (eagerStart_ns ?? .max <= now_ns ? beginStep(from: nil) : nil) else {
      return nil
    }
    guard step.kind != .scan else { return (step, nil) }
    activeSteps += 1
    return (step, warmed.isEmpty ? nil : warmed[warmed.count / 8])
  }

  mutating func finish(_ step: Step, _ outcome: Outcome, now_ns: UInt64) {
    guard step.kind != .scan else { return }
    activeSteps -= 1
    account.noteWarming(now_ns: now_ns)
    // The plan may have been reset meanwhile.
    guard step.region < missesByRegion.count else { return }
    warmed.append(step.region)
    step_ns = outcome.took_ns ?? step_ns
    if step_ns < 2_000_000 { isDiskFast = true }
    // Some kernels evict idle pages although they have free memory. One region then proves nothing.
    losses = outcome.isEarlierLost ? losses + 1 : 0
    if losses > (outcome.isMemoryFull ? 0 : 16) { return pause(now_ns: now_ns) }
    guard isPassing, !hasUnbegun, partial.isEmpty, activeSteps == 0, steps.allSatisfy({ $0.kind == .scan }) else {
      return
    }
    enter(.passed)
    lastMiss_ns = now_ns
  }

  private mutating func pause(now_ns: UInt64) {
    enter(.paused(until_ns: now_ns + pause_ns))
    pause_ns = min(2 * pause_ns, Self.pauses_ns.upperBound)
  }

  private mutating func enter(_ next: Phase) {
    let old = exchange(&self, with: WarmingPlan())
    (allowsPieces, isEager, isDiskFast) = (old.allowsPieces, old.isEager, old.isDiskFast)
    pause_ns = old.pause_ns
    activeSteps = old.activeSteps
    phase = next
  }

  private mutating func cover(_ regions: Int) {
    missesByRegion += repeatElement(0, count: max(0, regions - missesByRegion.count))
  }
}
