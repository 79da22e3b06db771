// No repeated flag is dropped silently.
import Testing

@testable import needletail_bench

struct RewrittenArgumentsTests {
  private func rewritten(_ line: String) throws -> RewrittenArguments {
    try RewrittenArguments(line.split(separator: " ").map(String.init))
  }

  @Test(arguments: [
    ("server --tests get --n 5 --tests=put,get", "server --n 5 --tests=get,put"),
    ("server --endpoint leader --endpoint b", "server --endpoint=leader,b"),
    ("matrix --tls smoke --tls no", "matrix smoke --tls=yes,no"),
    ("engine --threads 1 --threads 2", "engine --threads=1,2"),
    ("compare a b --metrics p50 --metrics cpu", "compare a b --metrics=p50,cpu"),
  ])
  func theValuesOfARepeatedListAreJoined(_ given: String, _ expected: String) throws {
    let arguments = try rewritten(given)
    #expect(arguments.words.joined(separator: " ") == expected && arguments.warnings.isEmpty)
  }

  @Test(arguments: [
    "", "--help", "server --reps 1 --reps 1 --csv --csv", "server --with a=etcd --with b=redis",
    "server --target a:1 --protocol etcd --target b:1 --protocol etcd", "report -- --out a --out b",
  ])
  func aCommandThatLosesNothingIsUnchanged(_ given: String) throws {
    let arguments = try rewritten(given)
    #expect(arguments.words.joined(separator: " ") == given && arguments.warnings.isEmpty)
  }

  @Test(arguments: [
    ("server --reps 1 --reps=2", "reps"), ("ycsb --threads 1 --threads 2", "threads"),
    ("server --user a:secret --user b:secret", "user"),
  ])
  func anOverriddenSettingCausesAWarningWithoutItsValues(_ given: String, _ name: String) throws {
    #expect(try rewritten(given).warnings == ["--\(name) is given 2 times; only the last value counts"])
  }

  @Test(arguments: [
    ("server --prefix a/ --prefix b/", "--prefix"), ("engine --data-file a --data-file b", "--data-file"),
    ("server --within p50=1ms --within p99=5ms", "--within"),
    ("server --target a:1 --user a --target b:1 --user b", "--user"),
    ("server --target a:1 --protocol etcd --target b:1 --protocol redis", "--protocol"),
  ])
  func aSecondSubjectThatCannotBeMeasuredIsRejected(_ given: String, _ flag: String) {
    let error = #expect(throws: (any Error).self) { try rewritten(given) }
    #expect(error.map { "\($0)".hasPrefix(flag) } == true)
  }
}
