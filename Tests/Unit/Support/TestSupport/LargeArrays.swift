// Most test modules are not optimised, and there `map` and `==` take about a second for each megabyte. This module is optimised.

extension [UInt8] {
  /// The low bytes of `value(0)` to `value(count - 1)`.
  package init(count: Int, _ value: (Int) -> Int) { self = (0..<count).map { UInt8(truncatingIfNeeded: value($0)) } }

  package func equals(_ other: [UInt8]) -> Bool { self == other }
}
