// Which folios of a server's file stay in its writable mapping.

import TestSupport
import Testing

@testable import NeedletailBackend

struct StoreWindowTests {
  /// A file of 40 folios.
  private struct File {
    var window = StoreWindow()
    var mapped: Set<Int> = []
    var (calls, evictions) = (0, 0)

    mutating func write(_ blocks: some Sequence<Int>, batchRuns: Int) {
      (calls, evictions) = (0, 0)
      for block in blocks {
        var evicted: [Int] = []
        let bytes = UInt64(block) << 12..<UInt64(block + 1) << 12
        let stores = window.admits(bytes, batchRuns: batchRuns, fileSize: 80 << 20) { evicted.append($0) }
        mapped.subtract(evicted)
        evictions += evicted.count
        if stores { mapped.insert(block / 512) } else { calls += 1 }
      }
    }
  }

  @Test(arguments: [(runs: 5, folios: 10), (runs: 200, folios: 20)])
  func scatteredWritesFillTheWindowWithoutThrashingAndSequentialOnesNarrowIt(limit: (runs: Int, folios: Int)) {
    var (file, random) = (File(), SeededGenerator(1))
    file.write((0..<50_000).map { _ in random.below(40 * 512) }, batchRuns: limit.runs)
    #expect(file.mapped.count == limit.folios && file.evictions < 5)
    for _ in 0..<2 { file.write(0..<40 * 512, batchRuns: limit.runs) }
    #expect(file.mapped.count <= 4 && file.calls == 0)
  }

  @Test func largeBatchesThatRewriteAFewBlocksOfEachFolioDoNotWidenTheWindow() {
    var (file, random) = (File(), SeededGenerator(1))
    file.write((0..<50_000).map { _ in 16 * random.below(40 * 32) }, batchRuns: 1000)
    #expect(file.mapped.count == 10)
  }
}
