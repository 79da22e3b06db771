import Testing

@testable import NeedletailBackend

struct SpillBudgetTests {
  private let mebibyte = 256

  /// Grows the budget as far as edits of spilled pages can.
  private func grown(bytes: Int? = nil, memory: UInt64 = 1 << 40) -> SpillBudget {
    var budget = SpillBudget(bytes: bytes, pageSize: 4096, memory: memory)
    repeat { for _ in 0..<1_000 { budget.noteReturn() } } while budget.grow(treePages: budget.limit + 1)
    return budget
  }

  @Test func aTransactionsDirtyPageLimitDoublesOnlyWhenManyEvictedPagesAreDirtiedAgain() {
    var budget = SpillBudget(bytes: nil, pageSize: 4096, memory: 1 << 40)
    var fixed = SpillBudget(dirtyBytes: 32 << 20, pageSize: 4096)
    for (returns, limit) in [(0, 32), (5, 32), (500, 64), (0, 64), (500, 128)] {
      for _ in 0..<returns {
        budget.noteReturn()
        fixed.noteReturn()
      }
      _ = (budget.grow(treePages: budget.limit + 1), fixed.grow(treePages: fixed.limit + 1))
      #expect(budget.limit == limit * mebibyte && fixed.limit == 32 * mebibyte)
    }
  }

  @Test func theDirtyPageLimitScalesWithAvailableMemoryUnlessAnOptionSetsIt() {
    #expect(grown().limit == 176 * mebibyte)
    #expect(grown(memory: 256 << 20).limit == 24 * mebibyte)
    #expect(900 * mebibyte..<1_000 * mebibyte ~= grown(bytes: 1 << 30, memory: 256 << 20).limit)
    #expect(1..<mebibyte ~= grown(bytes: -1).limit)
    #expect(grown(bytes: .max).limit > 1 << 40)
  }

  @Test func aTransactionWaitsForDirtyPageEvictionOnlyWhenOverItsTotalMemoryBudget() {
    let budget = grown()
    #expect(budget.excess(treePages: budget.limit) == 6 * mebibyte && budget.excess(treePages: 100) == 0)
    #expect(budget.isExceeded(treePages: 1, valuePages: 7 * mebibyte))
    #expect(!budget.mustAwait(treePages: 6 * mebibyte, valuePages: 7 * mebibyte))
    #expect(budget.mustAwait(treePages: 0, valuePages: 13 * mebibyte))
  }
}
