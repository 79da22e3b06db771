// The test build is optimized, and an optimized build drops `assert` unless it is told to keep it.
import Testing

@Suite struct AssertionTests {
  @Test func theTestBuildHasAssertionsEnabled() {
    var isEvaluated = false
    func evaluate() -> Bool {
      isEvaluated = true
      return true
    }
    assert(evaluate())
    #expect(isEvaluated, "build the tests with -assert-config Debug, as the Makefile does")
  }
}
