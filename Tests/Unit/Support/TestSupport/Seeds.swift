// The seeds of random tests. They are the same in every run, so that results repeat, unless the environment requests
// others.
import Foundation

/// The seeds of a randomised test: 1 … `usual`. NEEDLETAIL_SEEDS=k takes k times as many, NEEDLETAIL_SEED=n begins with n; n alone
/// repeats that one run.
package func seeds(_ usual: Int) -> [UInt64] {
  let (first, factor): (UInt64?, UInt64?) = (number("NEEDLETAIL_SEED"), number("NEEDLETAIL_SEEDS"))
  let count = factor.map { UInt64(usual) * max(1, $0) } ?? (first == nil ? UInt64(usual) : 1)
  return (0..<count).map { (first ?? 1) &+ $0 }
}

/// The integer value of an environment variable.
package func setting(_ name: String) -> Int? { number(name) }

private func number<Number: FixedWidthInteger>(_ name: String) -> Number? {
  guard let text = ProcessInfo.processInfo.environment[name] else { return nil }
  guard let number = Number(text) else { fatalError("\(name) is not a number: \(text)") }
  return number
}
