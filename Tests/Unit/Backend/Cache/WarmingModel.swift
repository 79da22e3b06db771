// One reader, the warming threads and a disk that serves its queue in order, on a simulated clock.
@testable import NeedletailBackend

struct WarmingModel {
  struct Disk: Sendable {
    /// `region_ns` is the time for transferring 2 MiB.
    let latency_ns: UInt64
    let region_ns: UInt64

    static let cloud = Disk(latency_ns: 1_000_000, region_ns: 8_000_000)
    static let local = Disk(latency_ns: 80_000, region_ns: 1_000_000)
  }

  static var regionPages: Int { WarmingPlan.regionBytes / 4096 }

  let disk: Disk
  let regions: Int
  var plan = WarmingPlan()
  var warms = true
  /// How many regions stay cached, and whether the memory is known to be full beyond that.
  var memory = (regions: Int.max, isFull: true)
  private(set) var now_ns: UInt64 = 10_000_000_000
  /// The regions in the order in which their steps have ended.
  private(set) var warmed: [Int] = []
  private(set) var (misses, pagesRead) = (0, 0)

  private var arrivals_ns: [UInt64?]
  private var isUsed: [Bool]
  private var busyUntil_ns: UInt64 = 0
  private var unreported = WarmingAccount.Reads()
  private var running: [(step: WarmingPlan.Step, earlier: Int?, end_ns: UInt64)] = []

  init(_ disk: Disk, regions: Int = 100, allowsPieces: Bool = true) {
    (self.disk, self.regions) = (disk, regions)
    arrivals_ns = Array(repeating: nil, count: regions * Self.regionPages)
    isUsed = Array(repeating: false, count: arrivals_ns.count)
    plan.allowsPieces = allowsPieces
  }

  var pages: Int { arrivals_ns.count }
  /// The time for reading the whole file.
  var file_ns: UInt64 { UInt64(regions) * disk.region_ns }

  /// One get or batch.
  mutating func read(_ batch: [Int]) {
    let missing = batch.filter { arrivals_ns[$0] == nil }
    request(missing)
    if let last = missing.last, warms {
      var reads = exchange(&unreported, with: .init())
      reads.missedPages = missing.count
      let miss = WarmingPlan.Miss(
        region: last / Self.regionPages, requests: missing.count, latency_ns: Int(disk.latency_ns), reads: reads)
      for piece in plan.note(miss, regions: regions, now_ns: now_ns).pieces {
        request(piece.lowerBound / 4096..<piece.upperBound / 4096)
      }
    }
    misses += missing.count
    let wait_ns = max(now_ns, batch.compactMap { arrivals_ns[$0] }.max() ?? 0) - now_ns
    unreported.waited_ns += Int(wait_ns)
    unreported.usedPages += batch.count { !exchange(&isUsed[$0], with: true) }
    idle(wait_ns + 1_000 * UInt64(batch.count))
  }

  /// Lets the threads work.
  mutating func idle(_ duration_ns: UInt64) {
    let end_ns = now_ns + duration_ns
    while true {
      while running.count < plan.threadsMax, let (step, earlier) = plan.next(now_ns: now_ns) {
        let pages = step.region * Self.regionPages..<(step.region + 1) * Self.regionPages
        request(pages)
        running.append((step, earlier, max(now_ns, pages.compactMap { arrivals_ns[$0] }.max() ?? 0)))
      }
      let next_ns = min(
        running.first?.end_ns ?? .max, running.count < plan.threadsMax ? plan.eagerStart_ns ?? .max : .max)
      guard next_ns <= end_ns else { return now_ns = end_ns }
      now_ns = max(now_ns, next_ns)
      if running.first?.end_ns ?? .max <= now_ns { finishStep() }
    }
  }

  mutating func evictAll() { arrivals_ns = arrivals_ns.map { _ in nil } }

  private mutating func finishStep() {
    let (step, earlier, _) = running.removeFirst()
    warmed.append(step.region)
    let isLost = earlier.map { !warmed.suffix(memory.regions).contains($0) } == true
    var outcome = WarmingPlan.Outcome()
    (outcome.isEarlierLost, outcome.isMemoryFull) = (isLost, isLost && memory.isFull)
    plan.finish(step, outcome, now_ns: now_ns)
  }

  private mutating func request(_ pages: some Sequence<Int>) {
    for page in pages where arrivals_ns[page] == nil {
      busyUntil_ns = max(busyUntil_ns, now_ns) + disk.region_ns / UInt64(Self.regionPages)
      arrivals_ns[page] = busyUntil_ns + disk.latency_ns
      pagesRead += 1
    }
  }
}
