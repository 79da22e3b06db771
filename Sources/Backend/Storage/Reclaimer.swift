// When a page that a batch replaced may be used again. One rule:
//
//   a page that was part of transactions [born, freed) is reusable iff no pinned epoch e has born ≤ e < freed.
//
// Pinned epochs are the readers' snapshots, the durable checkpoint, the checkpoint in flight, and the published
// snapshot (a reader may be about to pin it). The rule covers long readers, pages born and dead between two readers, and
// everything since the last checkpoint.

struct FreedPage: Equatable {
  var first: PageID
  var count: UInt32
  var born: UInt64
  var freed: UInt64
}

/// Pages that wait, filed under one epoch that holds them: only when that epoch is gone need they be looked at again, so
/// a page is examined at most once per reader that held it.
struct Reclaimer {
  private struct Held {
    var runs: [FreedPage] = []
    var pages = 0

    mutating func append(_ run: FreedPage) {
      runs.append(run)
      pages += Int(run.count)
    }
  }

  private var waiting: [UInt64: Held] = [:]
  private(set) var pendingPages = 0

  /// Keeps the page if an epoch holds it. True if it is reusable at once. `epochs` is ascending.
  @inline(__always) mutating func add(_ page: FreedPage, epochs: [UInt64]) -> Bool {
    // The newest pinned epoch below `freed` is the only one to ask: if it is below `born`, so are all others.
    let index = Self.lowerBound(epochs, page.freed)
    guard index > 0, epochs[index - 1] >= page.born else { return true }
    keep(page, for: epochs[index - 1])
    return false
  }

  @inline(never) private mutating func keep(_ page: FreedPage, for epoch: UInt64) {
    waiting[epoch, default: Held()].append(page)
    pendingPages += Int(page.count)
  }

  func waitsOnly(for epoch: UInt64, _ other: UInt64?) -> Bool { waiting.keys.allSatisfy { $0 == epoch || $0 == other } }

  /// Looks again at pages whose holder is no longer pinned; returns those that are reusable now.
  mutating func reclaim(epochs: [UInt64]) -> [FreedPage] {
    // Order does not matter for the outcome: each page's fate depends on `epochs` alone.
    let gone = waiting.keys.filter { !Self.contains(epochs, $0) }
    var reusable: [FreedPage] = []
    for epoch in gone {
      guard let held = waiting.removeValue(forKey: epoch) else { continue }
      pendingPages -= held.pages
      for page in held.runs where add(page, epochs: epochs) { reusable.append(page) }
    }
    return reusable
  }

  /// Pages held by each epoch, for reports of what a long reader costs.
  func pages(heldBy epoch: UInt64) -> Int { waiting[epoch]?.pages ?? 0 }

  private static func lowerBound(_ epochs: [UInt64], _ epoch: UInt64) -> Int {
    var low = 0
    var high = epochs.count
    while low < high {
      let middle = (low + high) / 2
      if epochs[middle] < epoch { low = middle + 1 } else { high = middle }
    }
    return low
  }

  private static func contains(_ epochs: [UInt64], _ epoch: UInt64) -> Bool {
    let index = lowerBound(epochs, epoch)
    return index < epochs.count && epochs[index] == epoch
  }
}
