// Manages the kernel's cache of one database file: the advice for its mappings, and the threads that warm it.
//
// While reads miss, the mappings have MADV_RANDOM, so that a fault reads one page instead of up to 8 MiB. A cached file
// does without that advice, because under it a read does not protect a page from eviction.

import CNeedletail
import Glibc
import NeedletailSystem
import Synchronization

/// Unchecked Sendable: `monitor` guards all variables. It is never held during a disk read.
final class PageCache: @unchecked Sendable {
  /// The first page fault may read all of a file of this size.
  private static var smallFileBytes: Int { 512 << 10 }
  /// With less memory, the regions of a few scans could evict each other.
  private static var streamingMemoryMin: UInt64 { 128 << 20 }

  private let monitor = Monitor()
  private let warmer: FileWarmer
  private let warms: Bool
  /// A server has address space for threads even under `ulimit`.
  private let isServer: Bool
  /// A forked child has none of the threads, and may have inherited a locked monitor.
  private let home = HomeProcess.mark()
  private var plan = WarmingPlan()
  /// The mappings that are safe to advise.
  private var mappings: [FileMapping] = []
  private let fileBytes: Atomic<Int>
  /// The file was not cached at the open, and no pass has ended since.
  private let isUnwarmed = Atomic(false)
  private let dropCount = Atomic(0)
  /// First uses of pages by guarded views, which report no misses.
  private let guardedUses = Atomic(0)
  private var readsSinglePages = false
  private var (threads, stepsInProgress, isClosed) = (0, 0, false)
  /// Whether a step has used the disk since the last call of `stream`.
  private var hasRead = false
  private var limitExpiry_ns: UInt64 = 0

  /// Nothing may have been read through `mapping` yet. `add` must follow.
  init(_ warmer: consuming FileWarmer, _ mapping: FileMapping, size: UInt64, _ options: DatabaseOptions) {
    self.warmer = warmer
    (warms, isServer) = (options.warmsCache, options.reservesAhead)
    fileBytes = Atomic(Int(size))
    let isSmall = size <= Self.smallFileBytes
    // Without this advice, a probe of a missing page would also read its neighbours.
    if isServer || !isSmall, !self.warmer.seesCache { posix_fadvise(self.warmer.descriptor, 0, 0, POSIX_FADV_RANDOM) }
    guard !isSmall else { return }
    // Four samples, which end at four fifths of the file, because its end may be unused space that was never cached.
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

  /// Whether `holds` starts reading a missing page, so that the thread that then loads the page observes no miss.
  var checksByReading: Bool { nt_may_call(NT_CALL_MINCORE) == 0 }

  /// How often warming has dropped cached pages, to read them again as a huge one.
  var drops: Int { dropCount.load(ordering: .relaxed) }

  private var size: Int { fileBytes.load(ordering: .relaxed) }
  var fits: Bool { !MemoryLimit.isExceeded(by: UInt64(size)) }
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
      monitor.signal()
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

  /// Requests the advice's pieces.
  func note(_ miss: WarmingPlan.Miss) -> WarmingPlan.Advice {
    let advice = advice(after: miss)
    // A request can wait for a busy disk, so it is made outside the monitor.
    advice.pieces.forEach(request)
    return advice
  }

  private func advice(after miss: WarmingPlan.Miss) -> WarmingPlan.Advice {
    guard enterAsReader() else { return .init() }
    defer { leave() }
    let now_ns = monotonicNanoseconds()
    if now_ns >= limitExpiry_ns {
      // The cause may be a lower limit.
      MemoryLimit.refresh()
      limitExpiry_ns = now_ns + 250_000_000
    }
    var (miss, advice) = (miss, WarmingPlan.Advice())
    miss.reads.usedPages += guardedUses.exchange(0, ordering: .relaxed)
    if fits, warms, !isClosed {
      plan.allowsPieces = warmer.canMergePieces
      advice = plan.note(miss, regions: regions, now_ns: now_ns)
    } else {
      plan.cancelPass()
    }
    setReadsSinglePages(!plan.isWarm)
    startThreads()
    return advice
  }

  func noteGuardedUse(pages: Int) {
    if isUnwarmed.load(ordering: .relaxed) { guardedUses.add(pages, ordering: .relaxed) }
  }

  /// Starts reading these bytes, as far as the file has them. The caller's snapshot keeps the descriptor open.
  func request(_ bytes: Range<Int>) {
    for offset in stride(from: bytes.lowerBound, to: bytes.upperBound, by: requestBytesMax) where home.isHere {
      posix_fadvise(warmer.descriptor, offset, min(requestBytesMax, bytes.upperBound - offset), POSIX_FADV_WILLNEED)
    }
  }

  /// Removes these bytes from the cache, unless they are dirty. The kernel keeps a page that is still mapped.
  func drop(_ bytes: Range<Int>) {
    guard enterAsReader() else { return }
    for mapping in mappings where bytes.upperBound <= mapping.capacity {
      madvise(mapping.address + bytes.lowerBound, bytes.count, MADV_DONTNEED)
    }
    leave()
    posix_fadvise(warmer.descriptor, bytes.lowerBound, bytes.count, POSIX_FADV_DONTNEED)
  }

  /// Unlike a load, this is safe for free pages, which a shrink may cut off at any time.
  func awaitPages(_ base: UnsafeRawPointer, offset: Int, count: Int) {
    warmer.awaitPages(.init(mutating: base + offset), offset: offset, count: count)
  }

  /// Whether the page cache holds these mapped bytes. Those beyond the first 2 MiB count as cached.
  func holds(_ base: UnsafeRawPointer, offset: Int, count: Int) -> Bool {
    guard checksByReading else { return cachedBytes(base + offset, count) == count }
    return stride(from: offset, to: offset + min(count, WarmingPlan.regionBytes), by: 4096).allSatisfy {
      warmer.probe($0)
    }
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
    take(WarmingPlan.Step(region: region, kind: .scan), earlier: nil)
    return exchange(&hasRead, with: false)
  }

  /// Begins a pass, and lets it and later ones advance without misses, unless the file would take more than half of the memory.
  func startWarming() {
    guard enterAsReader() else { return }
    defer { leave() }
    guard warms, size <= MemoryLimit.bytes / 2 else { return }
    plan.isEager = true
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
    guard plan.threadsWanted > 0, !isClosed else { return }
    // A thread of an eager pass may be waiting.
    if plan.hasSteps { monitor.signal() }
    // The threads inherit the reader's affinity, and must leave a pinned reader some of its CPU.
    while threads < plan.threadsWanted, threads < 2 || threads < 2 * Processors.allowed.count {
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
      let hasStepped = takeNextStep()
      let eagerStart_ns = hasStepped || isClosed ? nil : plan.eagerStart_ns
      goesOn = hasStepped || eagerStart_ns != nil
      if !goesOn {
        threads -= 1
        monitor.signal()
      }
      Forks.allow()
      if let eagerStart_ns { monitor.wait(until_ns: eagerStart_ns) }
      monitor.unlock()
    }
  }

  private func takeNextStep() -> Bool {
    guard !isClosed, let (step, earlier) = plan.next(now_ns: monotonicNanoseconds()) else { return false }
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
    var outcome = WarmingPlan.Outcome()
    // The readers' own misses have often read a few pages of the region.
    if after.bytes - before.bytes >= WarmingPlan.regionBytes / 8 * 7 {
      outcome.took_ns = monotonicNanoseconds() - start_ns
    }
    if let earlier, after != before || step.kind == .pieces, warmer.isEvicted(earlier, count: earlierCount) {
      (outcome.isEarlierLost, outcome.isMemoryFull) = (true, MemoryLimit.isFull)
    }
    monitor.lock()
    stepsInProgress -= 1
    hasRead = hasRead || after != before
    plan.finish(step, outcome, now_ns: monotonicNanoseconds())
    if plan.isWarm, fits {
      setReadsSinglePages(false)
      isUnwarmed.store(false, ordering: .relaxed)
    }
    // The step may have shown that the disk is fast enough for more threads.
    if threads > 0 { startThreads() }
    if isClosed { monitor.signal() }
  }

  private func unmap(_ region: Int) {
    let offset = region * WarmingPlan.regionBytes
    for mapping in mappings where offset < mapping.capacity {
      nt_unmap_pages(mapping.address + offset, WarmingPlan.regionBytes)
    }
    dropCount.add(1, ordering: .relaxed)
  }
}
