// Decides when a replaced page may be reused:
//
//   a page that was part of transactions [born, freed) is reusable iff no pinned epoch e has born ≤ e < freed.
//
// The pinned epochs are the transactions of the readers' snapshots, the durable checkpoint, the checkpoint in flight,
// and the newest and the visible snapshot, which a reader may be about to pin. So even a long reader does not retain
// pages that were written after its snapshot.

struct FreedPage: Equatable {
  var first: PageID
  var count: UInt32
  var born: UInt64
  var freed: UInt64
}

/// The pending pages, each filed under one epoch that holds it. A page is examined again only when that epoch is
/// unpinned, so at most once for each reader that held it.
struct Reclaimer {
  private struct Held {
    var runs: [FreedPage] = []
    var pages = 0
    /// The number of initial `runs` that `takeUnlisted` has already returned.
    var listed = 0

    mutating func append(_ run: FreedPage) {
      if runs.isEmpty { runs.reserveCapacity(4) }
      runs.append(run)
      pages += Int(run.count)
    }
  }

  private var waiting: [UInt64: Held] = [:]
  /// The keys of `waiting` that are no longer pinned.
  private var ended: [UInt64] = []
  private(set) var pendingPages = 0

  /// Keeps the page if an epoch holds it. True if it is reusable at once. `epochs` is ascending.
  @inline(__always) mutating func add(_ page: FreedPage, epochs: [UInt64]) -> Bool {
    // Only the newest pinned epoch below `freed` matters: if it is below `born`, so are all others.
    let index = epochs.lowerBound(page.freed)
    guard index > 0, epochs[index - 1] >= page.born else { return true }
    keep(page, for: epochs[index - 1])
    return false
  }

  static func isHeld(_ page: FreedPage, epochs: [UInt64]) -> Bool {
    let index = epochs.lowerBound(page.freed)
    return index > 0 && epochs[index - 1] >= page.born
  }

  var runCount: Int { waiting.values.reduce(0) { $0 + $1.runs.count } }
  var allRuns: [FreedPage] { waiting.values.flatMap(\.runs) }

  /// The runs that have been filed since the last call, for a `Handover`.
  mutating func takeUnlisted() -> [FreedPage] {
    var runs: [FreedPage] = []
    for i in waiting.values.indices {
      runs += waiting.values[i].runs[waiting.values[i].listed...]
      waiting.values[i].listed = waiting.values[i].runs.count
    }
    return runs
  }

  @inline(never) private mutating func keep(_ page: FreedPage, for epoch: UInt64) {
    waiting[epoch, default: Held()].append(page)
    pendingPages += Int(page.count)
  }

  func waitsOnly(for epoch: UInt64, _ other: UInt64?) -> Bool { waiting.keys.allSatisfy { $0 == epoch || $0 == other } }

  mutating func noteEnded(_ epoch: UInt64) { if waiting.index(forKey: epoch) != nil { ended.append(epoch) } }

  /// Re-examines the pages whose epoch has ended, and calls `release` with those that have become reusable.
  mutating func reclaim(epochs: [UInt64], release: (FreedPage) -> Void) {
    if mutant(.reclaimsWithoutAsking) { ended = Array(waiting.keys) }
    // Order does not matter for the outcome: each page's fate depends on `epochs` alone.
    while let epoch = ended.popLast() {
      guard let held = waiting.removeValue(forKey: epoch) else { continue }
      pendingPages -= held.pages
      for page in held.runs where add(page, epochs: epochs) { release(page) }
    }
  }

  /// The pages filed under `epoch`, for reports on long readers.
  func pages(heldBy epoch: UInt64) -> Int { waiting[epoch]?.pages ?? 0 }
}
