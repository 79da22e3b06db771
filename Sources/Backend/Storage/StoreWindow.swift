// Bounds the part of a server's file that has page tables in the writable mapping. A page that both mappings have touched
// counts twice in the resident size, which dashboards and the kernel's OOM score use.
//
// Stores into a folio fault again after it has left the window, which costs more than write calls. So only idle folios
// leave, and the writes that find no place use calls. The window covers at most a quarter of the file. A flood of small
// puts would lose throughput to those calls, so the folios that it keeps rewriting may bring it to a half.

/// Used by the writer only. Folios are those of `DirtyFolios`, and time is counted in written bytes.
struct StoreWindow {
  private struct Folio {
    /// 0 outside the window.
    var lastUse: UInt64 = 0
    /// The blocks at which writes have found no place, and their number.
    private var rejected = InlineArray<8, UInt64>(repeating: 0)
    private var rejectedCount = 0
    /// Each such write adds the size of its batch, which grows with the load.
    private var pressure = 0

    /// A few tree pages among large values would not justify mapping the whole folio.
    var isFlooded: Bool { rejectedCount >= 128 && pressure >= 50_000 }

    mutating func noteRejection(block: Int, batchRuns: Int) {
      if rejected[block / 64] & 1 << (block % 64) == 0 { rejectedCount += 1 }
      rejected[block / 64] |= 1 << (block % 64)
      pressure &+= batchRuns
    }
  }

  private var folios: [Folio] = []
  private var members: [Int] = []
  /// The last member that was considered for eviction.
  private var hand = 0
  private var now: UInt64 = 0

  /// Whether the bytes, which lie in one folio, may be stored. `evict` must drop another folio's page tables.
  @inline(__always)
  mutating func admits(_ bytes: Range<UInt64>, batchRuns: Int, fileSize: UInt64, evict: (Int) -> Void) -> Bool {
    let number = Int(bytes.lowerBound / DirtyFolios.size)
    now &+= bytes.upperBound &- bytes.lowerBound
    if number >= folios.count || folios[number].lastUse == 0 {
      guard enter(number, offset: bytes.lowerBound, batchRuns, fileSize, evict) else { return false }
    }
    folios[number].lastUse = now
    return true
  }

  @inline(never) private mutating func enter(
    _ number: Int, offset: UInt64, _ batchRuns: Int, _ fileSize: UInt64, _ evict: (Int) -> Void
  ) -> Bool {
    if number >= folios.count { folios += repeatElement(Folio(), count: number + 1 - folios.count) }
    // Two for each one that enters, so that the window narrows when writing moves on.
    for _ in 0..<2 { evictNextIfIdle(evict) }
    let share: UInt64 = folios[number].isFlooded ? 2 : 4
    if members.count < max(2, fileSize / DirtyFolios.size / share) {
      members.append(number)
      return true
    }
    folios[number].noteRejection(block: Int(offset % DirtyFolios.size / 4096), batchRuns: batchRuns)
    return false
  }

  private mutating func evictNextIfIdle(_ evict: (Int) -> Void) {
    guard !members.isEmpty else { return }
    hand = (hand + 1) % members.count
    guard now - folios[members[hand]].lastUse > UInt64(members.count) * DirtyFolios.size / 4 else { return }
    folios[members[hand]] = Folio()
    members.swapAt(hand, members.count - 1)
    evict(members.removeLast())
  }

  mutating func removeAll(evict: (Int) -> Void) { exchange(&self, with: StoreWindow()).members.forEach(evict) }
}
