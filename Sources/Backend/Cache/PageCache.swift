// Manages the kernel's cache of one database file: the advice for its mappings, and the threads that warm it.
//
// While reads miss, the mappings have MADV_RANDOM, so that a fault reads one page instead of up to 8 MiB. A cached file
// does without that advice, because under it a read does not protect a page from eviction.

import CNeedletail
import Glibc
import NeedletailThreads
import Synchronization

/// Unchecked Sendable: `monitor` guards all variables. It is never held during a disk read.
final class PageCache: @unchecked Sendable {
  /// The first page fault may read all of a file of this size.
  private static var smallFileBytes: Int { 512 << 10 }
  /// With less memory, the regions of a few scans could evict each other.
  private static var streamingMemoryMin: UInt64 { 128 << 20 }

  private let monitor = Monitor()
  private let warmer: FileWarmer
  /// A server's readers have other clients, and never pause. It also has address space for threads under `ulimit`.
  private let isServer: Bool
  /// A forked child has none of the threads, and may have inherited a locked monitor.
  private let home = HomeProcess.mark()
  private var plan = WarmingPlan()
  private var pace = WarmingPace()
  /// The mappings that are safe to advise.
  private var mappings: [FileMapping] = []
  private let fileBytes: Atomic<Int>
  /// The file was not cached at the open, and no pass has ended since.
  private let isUnwarmed = Atomic(false)
  private let dropCount = Atomic(0)
  private var readsSinglePages = false
  private var (threads, stepsInProgress, isClosed) = (0, 0, false)
  /// Whether a step has used the disk since the last call of `stream`.
  private var hasRead = false
  private var limitExpiry_ns: UInt64 = 0

  /// Nothing may have been read through `mapping` yet. `add` must follow.
  init(_ warmer: consuming FileWarmer, _ mapping: FileMapping, size: UInt64, isServer: Bool) {
    self.warmer = warmer
    self.isServer = isServer
    fileBytes = Atomic(Int(size))
    let isSmall = size <= Self.smallFileBytes
    // Without this advice, a probe of a missing page would also read its neighbours.
    if isServer || !isSmall, !self.warmer.seesCache { posix_fadvise(self.warmer.descriptor, 0, 0, POSIX_FADV_RANDOM) }
    guard !isSmall else { return }
    let seemsCached = (0..<4).allSatisfy {
      let offset = self.size / 15 * 4 * $0
      return self.warmer.seesCache ? cachedBytes(mapping.address + offset, 1) == 1 : self.warmer.probe(offset)
    }
    readsSinglePages = !seemsCached || !fits
    isUnwarmed.store(!seemsCached, ordering: .relaxed)
    // Covers the meta pages of every page size.
    if !seemsCached { requestPages(mapping.address, requestBytesMax) }
  }

  var expectsMisses: Bool { !fits || isUnwarmed.load(ordering: .relaxed) }

  /// How often warming has dropped cached pages, to read them again as a huge one.
  var drops: Int { dropCount.load(ordering: .relaxed) }

  private var size: Int { fileBytes.load(ordering: .relaxed) }
  private var fits: Bool { !MemoryLimit.isExceeded(by: UInt64(size)) }
  private var regions: Int { (size + WarmingPlan.regionBytes - 1) / WarmingPlan.regionBytes }

  private func bytes(of region: Int) -> Int { min(WarmingPlan.regionBytes, size - region * WarmingPlan.regionBytes) }

  // MARK: The store

  func add(_ mapping: FileMapping) {
    monitor.locked {
      mappings.append(mapping)
      if readsSinglePages { advise(mapping) }
    }
  }

  /// Must precede the unmapping, after which advice could hit other memory.
  func remove(_ mapping: FileMapping) {
    if home.isHere { monitor.locked { mappings.removeAll { $0.address == mapping.address } } }
  }

  func resize(to newSize: UInt64) {
    monitor.locked {
      fileBytes.store(Int(newSize), ordering: .relaxed)
      if !fits { setReadsSinglePages(true) }
    }
  }

  /// Waits for the steps in progress. The descriptor is not used afterwards.
  func close() {
    guard home.isHere else { return }
    monitor.locked {
      isClosed = true
      while stepsInProgress > 0 { monitor.wait() }
    }
  }

  // MARK: Advice

  /// Enables the kernel's read-ahead until the next observed miss, for reads that the engine cannot request.
  func allowReadAhead() { if home.isHere { monitor.locked { setReadsSinglePages(false) } } }

  private func setReadsSinglePages(_ wanted: Bool) {
    if exchange(&readsSinglePages, with: wanted) != wanted { mappings.forEach(advise) }
  }

  private func advise(_ mapping: FileMapping) {
    if !mapping.isWritable {
      madvise(mapping.address, Int(mapping.capacity), readsSinglePages ? MADV_RANDOM : MADV_NORMAL)
    }
  }

  // MARK: Readers

  func note(_ miss: WarmingPlan.Miss) {
    guard enterAsReader() else { return }
    defer { leave() }
    let now_ns = monotonicNanoseconds()
    if isServer { pace.noteMiss(now_ns: now_ns) }
    if now_ns >= limitExpiry_ns {
      // The cause may be a lower limit.
      MemoryLimit.refresh()
      limitExpiry_ns = now_ns + 250_000_000
    }
    if fits {
      plan.note(miss, regions: regions, now_ns: now_ns)
    } else {
      plan.cancelPass()
    }
    setReadsSinglePages(!plan.isWarm)
    startThreads()
    let end_ns = now_ns + (isServer ? 0 : plan.delay_ns(after: miss))
    while plan.isPassing, threads > 0, monotonicNanoseconds() < end_ns { monitor.wait(until_ns: end_ns) }
  }

  /// Starts reading these bytes, as far as the file has them. The caller's snapshot keeps the descriptor open.
  func request(_ bytes: Range<Int>) {
    for offset in stride(from: bytes.lowerBound, to: bytes.upperBound, by: requestBytesMax) where home.isHere {
      posix_fadvise(warmer.descriptor, offset, min(requestBytesMax, bytes.upperBound - offset), POSIX_FADV_WILLNEED)
    }
  }

  /// Unlike a load, this is safe for free pages, which a shrink may cut off at any time.
  func awaitPages(_ base: UnsafeRawPointer, offset: Int, count: Int) {
    warmer.awaitPages(.init(mutating: base + offset), offset: offset, count: count)
  }

  /// Whether the page cache holds these mapped bytes. Those beyond the first 2 MiB count as cached.
  func holds(_ base: UnsafeRawPointer, offset: Int, count: Int, latency_ns: Int) -> Bool {
    if nt_may_call(NT_CALL_MINCORE) != 0 { return cachedBytes(base + offset, count) == count }
    let end = offset + min(count, WarmingPlan.regionBytes)
    for page in stride(from: offset, to: end, by: 4096) where !warmer.probe(page) {
      // The probe has started the read, so the thread that waits for the page will observe no miss.
      note(.init(region: page / WarmingPlan.regionBytes, reads: 1, pages: 1, latency_ns: latency_ns))
      return false
    }
    return true
  }

  func markAsUsed(_ offset: Int) { if home.isHere { _ = nt_reads_without_waiting(warmer.descriptor, offset) } }

  /// Reads a region for a scan, and starts reading the one after the next. Returns whether the disk has been in use, or nil if the
  /// scan must request its pages.
  func stream(_ region: Int, direction: Int) -> Bool? {
    guard warmer.hugePages, MemoryLimit.bytes >= Self.streamingMemoryMin, enterAsReader() else { return nil }
    defer { leave() }
    guard !isClosed, !plan.isPaused(at: monotonicNanoseconds()) else { return nil }
    if 0..<regions ~= region + 2 * direction { plan.readAhead(region + 2 * direction) }
    startThreads()
    take(WarmingPlan.Step(region: region, isForGood: false), earlier: nil)
    return exchange(&hasRead, with: false)
  }

  /// Begins a pass without waiting for misses, unless the file would take more than half of the memory.
  func startWarming() {
    guard enterAsReader() else { return }
    defer { leave() }
    guard size <= MemoryLimit.bytes / 2 else { return }
    plan.beginPass(regions: regions)
    startThreads()
  }

  /// Returns when no thread warms the file.
  func awaitWarming() { monitor.locked { while threads > 0 { monitor.wait() } } }

  /// A reader may hold the database's locks, and so must not wait for a fork. It then does without the cache.
  private func enterAsReader() -> Bool {
    guard home.isHere, Forks.tryDelay() else { return false }
    monitor.lock()
    return true
  }

  private func leave() {
    monitor.unlock()
    Forks.allow()
  }

  // MARK: Warming, under the monitor

  /// The threads are detached, because closing delays forks, and a thread may be waiting for one.
  private func startThreads() {
    for _ in 0..<min(max(0, plan.threadsMax - threads), plan.stepCount) where !isClosed {
      guard isServer || !Allocation.isLimited, let thread = try? Thread("warm", { self.run() }) else { break }
      thread.detach()
      threads += 1
    }
    // Without threads, each miss takes a step.
    if threads == 0 { _ = takeNextStep() }
  }

  private func run() {
    var goesOn = true
    while goesOn {
      Forks.delay()
      monitor.lock()
      awaitGap()
      goesOn = takeNextStep()
      if !goesOn { threads -= 1 }
      monitor.signal()
      leave()
    }
  }

  private func awaitGap() {
    while plan.isPassing, !isClosed {
      let remaining = min(1, Double(plan.stepCount) / Double(regions))
      guard let start_ns = pace.begin(remaining: remaining, now_ns: monotonicNanoseconds()) else { return }
      monitor.wait(until_ns: start_ns)
    }
  }

  private func takeNextStep() -> Bool {
    guard !isClosed, let (step, earlier) = plan.next() else { return false }
    take(step, earlier: earlier)
    return true
  }

  /// Releases the monitor while it reads.
  private func take(_ step: WarmingPlan.Step, earlier: Int?) {
    guard !isClosed else { return }
    let (count, earlierCount) = (bytes(of: step.region), earlier.map(bytes) ?? 0)
    stepsInProgress += 1
    monitor.unlock()
    let (before, start_ns) = (ThreadReads(), monotonicNanoseconds())
    warmer.warm(step, count: count) { monitor.locked { unmap(step.region) } }
    let after = ThreadReads()
    let usedDisk = after != before
    let isLost = usedDisk && earlier.map { warmer.isEvicted($0, count: earlierCount) } == true
    monitor.lock()
    stepsInProgress -= 1
    hasRead = hasRead || usedDisk
    let now_ns = monotonicNanoseconds()
    pace.noteEnd(
      hasRead: after.bytes - before.bytes >= WarmingPlan.regionBytes / 8 * 7, took_ns: now_ns - start_ns, now_ns: now_ns
    )
    plan.finish(step, isEarlierLost: isLost, isLast: stepsInProgress == 0, now_ns: now_ns)
    if isServer, pace.isDiskFast { plan.isDiskFast = true }
    if !plan.isPassing { pace = WarmingPace() }
    if plan.isWarm, fits {
      setReadsSinglePages(false)
      isUnwarmed.store(false, ordering: .relaxed)
    }
    monitor.signal()
  }

  private func unmap(_ region: Int) {
    let offset = region * WarmingPlan.regionBytes
    for mapping in mappings where offset < mapping.capacity {
      nt_unmap_pages(mapping.address + offset, WarmingPlan.regionBytes)
    }
    dropCount.add(1, ordering: .relaxed)
  }
}
