// Compares the checker's verdict with a search of every order under plain specifications. The thousands of small random
// histories come from correct and from faulty stores.
import TestSupport
import Testing

@testable import NeedletailChecker

@Suite(.tags(.long)) struct BruteForceTests {
  /// Compares the verdicts, and prints how many histories were linearizable.
  private func compare<S: Specification>(_ kind: S.Type, _ name: String, histories: Int, calls: Int) {
    var linearizable = 0
    var others = 0
    for seed in seeds(histories) {
      var random = SeededGenerator(seed)
      let isFaulty = random.chance(60)
      let history = RecordedHistory<S>(
        &random, processes: 2 + random.below(4), count: 3 + random.below(calls), isFaulty: isFaulty)
      let expected = history.isLinearizable
      if !isFaulty { #expect(expected, "a true history has an order; NEEDLETAIL_SEED=\(seed)") }
      do {
        let verdict = try check(history.text)
        #expect(
          verdict.word == (expected ? "linearizable" : "not-linearizable"),
          "\(name) NEEDLETAIL_SEED=\(seed)\n\(history.text)")
      } catch {
        Issue.record("\(name) NEEDLETAIL_SEED=\(seed): \(error)\n\(history.text)")
      }
      if expected { linearizable += 1 } else { others += 1 }
    }
    print("\(name): \(linearizable) linearizable, \(others) not")
    if linearizable + others > 100 {
      #expect(min(linearizable, others) * 20 > linearizable + others, "one kind is too rare to prove anything")
    }
  }

  @Test func theCheckerAgreesWithBruteForceOnRegisterHistories() {
    compare(RegisterSpecification.self, "registers", histories: 4000, calls: 10)
  }
  @Test func theLinearizabilityCheckerAgreesWithBruteForceOnKeyValueHistories() {
    compare(TextSpecification<FewTexts>.self, "texts", histories: 4000, calls: 8)
  }
  @Test func theCheckerAgreesWithBruteForceOnMVCCStoreHistories() {
    compare(StoreSpecification.self, "stores", histories: 6000, calls: 8)
  }
}
