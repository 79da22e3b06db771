// Measures one reader's page cache misses for its `MissPolicy`, and reports them to the file's `PageCache`.

import CNeedletail
import Glibc

/// What the calling thread has read from any disk so far.
package struct ThreadReads: Equatable {
  /// Includes requested pages. Some kernels and file systems do not count them.
  package let bytes: Int
  /// The page faults that have waited for a read, including a requested one.
  package let waits: Int
  /// All page faults.
  let faults: Int

  package init() {
    var usage = rusage()
    // RUSAGE_THREAD, which Glibc exports only with _GNU_SOURCE.
    getrusage(1, &usage)
    (bytes, waits, faults) = (usage.ru_inblock &* 512, usage.ru_majflt, usage.ru_majflt &+ usage.ru_minflt)
  }

  /// Whether the thread has neither read nor waited in between.
  package static func == (a: Self, b: Self) -> Bool { a.bytes == b.bytes && a.waits == b.waits }
}

/// A trivial handle. One thread at a time uses it, and its owner calls `free`.
struct MissMeter {
  struct State {
    fileprivate var policy = MissPolicy()
    fileprivate let cache: PageCache?
    fileprivate var residency: Unmanaged<ResidencyGuard>?
    /// The kernel's last answer.
    fileprivate var reads: ThreadReads?
    fileprivate var countsBytes = false
    fileprivate var streak = Streak()
    fileprivate var adjacent = AdjacentMisses()
    /// The leaves that `noteUse` has counted, and the last one.
    fileprivate var uses: UInt8 = 0
    fileprivate var lastUsed = 0
    fileprivate var requests = 0
    /// For the next report to the cache, and from the response to the last one.
    fileprivate var unreported = WarmingAccount.Reads()
    fileprivate var reportsEarly = false
    fileprivate var branches = 0
  }

  enum Outcome {
    case fast
    /// The cause is unknown, or the page was already on its way.
    case slow
    /// The page was neither cached nor requested.
    case missed
  }

  let state: UnsafeMutablePointer<State>

  init(_ cache: PageCache?) {
    state = .allocateCacheLines()
    state.initialize(to: State(cache: cache))
    // Otherwise the first batch would wait for its pages one by one, and Python would hold the GIL meanwhile.
    if cache?.expectsMisses == true { state.pointee.policy.note(misses: 1, in: 0) }
  }

  init(state: UnsafeMutablePointer<State>) { self.state = state }

  func free() { state.deinitialize(count: 1).deallocate() }

  /// Makes this the meter of a guarded view, which never becomes cold.
  func attach(_ residency: ResidencyGuard) {
    state.pointee.policy.stopTiming()
    state.pointee.residency = .passUnretained(residency)
  }

  /// Nil unless the store is a file on a disk.
  var cache: PageCache? { state.pointee.cache }
  @inline(__always) var residency: Unmanaged<ResidencyGuard>? { state.pointee.residency }
  /// Whether the reader's requests follow the file's order.
  var isInStreak: Bool { state.pointee.streak.isActive }
  /// The system calls that have requested pages.
  var requests: Int { state.pointee.requests }
  /// As in `WarmingPlan.Advice`.
  var reportsEarly: Bool { state.pointee.reportsEarly }
  var branches: Int { state.pointee.branches }

  @inline(__always) var isCold: Bool { state.pointee.policy.isCold }

  var latency_ns: Int { state.pointee.policy.latency_ns }

  /// Makes the reader cold, for a read that is known to need the disk.
  func expectMisses() { state.pointee.policy.note(misses: MissPolicy.coldReadsMax, in: 0) }

  func noteLatency(_ took_ns: Int) { state.pointee.policy.noteLatency(took_ns) }

  /// The reader has waited for pages, or has been busy requesting them.
  func noteWait(_ took_ns: Int) { if took_ns >= MissPolicy.slow_ns { state.pointee.unreported.waited_ns &+= took_ns } }

  func noteFirstUse(pages: Int) { state.pointee.unreported.usedPages &+= pages }

  func noteCachedBranch() { state.pointee.unreported.cachedBranches &+= 1 }

  @inline(__always) func shouldTime(reads: Int) -> Bool { _slowPath(state.pointee.policy.shouldTime(reads: reads)) }

  /// Times a load from the file's mapping.
  @inline(never) func probe(_ base: UnsafeRawPointer, offset: Int) -> Outcome {
    let start = nt_rough_nanoseconds()
    nt_touch(base + offset)
    return endTiming(start, reads: 1, at: offset)
  }

  /// Ends the timing of reads that began at `start`, a value of `nt_rough_nanoseconds`. `offset`: where in the file
  /// they have ended, if that is known.
  @inline(__always) @discardableResult func endTiming(_ start: Int, reads: Int, at offset: Int?) -> Outcome {
    let took_ns = nt_rough_nanoseconds() &- start
    if state.pointee.policy.shouldAsk(reads: reads, took_ns: took_ns) {
      return ask(reads: reads, took_ns: took_ns, at: offset)
    }
    return took_ns < MissPolicy.slow_ns ? .fast : .slow
  }

  @inline(never) private func ask(reads: Int, took_ns: Int, at offset: Int?) -> Outcome {
    guard cache != nil, let before = state.pointee.reads else {
      if cache != nil { disregardReads() }
      return .slow
    }
    guard account(since: before, reads: reads, pages: reads, at: offset, took_ns: took_ns) else { return .slow }
    if reads == 1 { noteLatency(took_ns) }
    if let page = offset.map({ $0 & -4096 }) { readAhead(afterMissOf: page..<page + 4096) }
    return .missed
  }

  /// A cold reader has used the leaf and the branch at these offsets. Under MADV_RANDOM the kernel does not notice that,
  /// and evicts pages in the order of their arrival. It keeps a page that is marked twice, so a sample finds the hot ones.
  func noteUse(of leaf: Int, below branch: Int? = nil) {
    guard exchange(&state.pointee.lastUsed, with: leaf / 4096) != leaf / 4096 else { return }
    state.pointee.uses &+= 1
    guard state.pointee.uses % 4 == 0 else { return }
    cache?.markAsUsed(leaf)
    if let branch, state.pointee.uses % 16 == 0 { cache?.markAsUsed(branch) }
  }

  func readAhead(afterMissOf bytes: Range<Int>) {
    guard let ahead = state.pointee.adjacent.note(bytes) else { return }
    cache?.request(ahead)
    state.pointee.policy.note(misses: ahead.count / 4096, in: 1)
    disregardReads()
  }

  /// Accounts for reads or requests of that many pages, made in `calls` system calls. Returns whether they have started a
  /// disk read.
  @discardableResult
  func account(since before: ThreadReads, reads: Int, pages: Int, at offset: Int?, took_ns: Int, calls: Int = 0) -> Bool
  {
    let now = ThreadReads()
    state.pointee.reads = now
    state.pointee.requests += calls
    // `before` may include other files, or be another thread's.
    let read = min(pages, (abs(now.bytes &- before.bytes) + 4095) / 4096)
    let misses = max(read, min(pages, abs(now.waits &- before.waits)))
    state.pointee.policy.note(misses: misses, in: max(reads, pages / 8))
    // A warm reader's slow reads have other causes, and would add up over hours.
    if isCold { noteWait(took_ns) }
    if read > 0 { state.pointee.countsBytes = true }
    if state.pointee.countsBytes ? read > 0 : misses > 0 {
      report(pages: misses, requests: min(reads, misses), at: offset)
    }
    return read > 0
  }

  /// Tells the cache that these pages have missed.
  func report(pages: Int, requests: Int, at offset: Int?) {
    guard let cache else { return }
    var reads = exchange(&state.pointee.unreported, with: .init())
    reads.missedPages = pages
    let region = offset.map { $0 / WarmingPlan.regionBytes }
    follow(cache.note(.init(region: region, requests: requests, latency_ns: latency_ns, reads: reads)))
  }

  func follow(_ advice: WarmingPlan.Advice) {
    (state.pointee.reportsEarly, state.pointee.branches) = (advice.reportsEarly, advice.branches)
    if !advice.pieces.isEmpty { disregardReads() }
  }

  /// The thread has just requested pages that are no misses of this reader.
  func disregardReads() { state.pointee.reads = ThreadReads() }

  /// If the reader's requests follow the file's order, reads the regions with these bytes, and returns true. Huge pages
  /// take less than half of the CPU time of small ones.
  func readInRegions(_ bytes: Range<Int>) -> Bool {
    guard let cache, let (regions, direction) = state.pointee.streak.extend(by: bytes) else {
      return false
    }
    for region in regions {
      guard let hasRead = cache.stream(region, direction: direction) else {
        state.pointee.streak = Streak()
        return false
      }
      // Another thread may have done the reading.
      if hasRead { state.pointee.policy.note(misses: WarmingPlan.regionBytes / 4096, in: 1) }
    }
    return true
  }
}
