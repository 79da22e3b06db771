// The definition of one metric. Each is one row of `Metric.all`.
import NeedletailMember
import NeedletailServices

package struct Metric: Sendable {
  package enum Kind: String, Sendable {
    case counter
    case gauge
    case histogram
  }

  package enum Value: Sendable {
    case count(UInt64)
    case signed(Int64)
    case seconds(Double)
    /// In seconds, with etcd's bucket bounds and additional bounds at powers of two of nanoseconds.
    case latencies(LatencySum)
    /// With etcd's bounds only, in units of `unit_ns`.
    case durations(LatencySum, unit_ns: Double)
  }

  /// A value with its labels, which are already formatted and in alphabetical order.
  package typealias Sample = (labels: String, value: Value)

  package let name: String
  package let kind: Kind
  package let help: String
  /// Returns nil to omit the metric.
  let read: @Sendable (MetricsPage) -> [Sample]?

  /// A metric with labels.
  init(
    _ name: String, _ kind: Kind, _ help: String, samples: @escaping @Sendable (MetricsPage) -> [Sample]?
  ) {
    self.name = name
    self.kind = kind
    self.help = help
    read = samples
  }

  /// A metric with one unlabeled value.
  init(_ name: String, _ kind: Kind, _ help: String, value: @escaping @Sendable (MetricsPage) -> Value) {
    self.init(name, kind, help, samples: { [("", value($0))] })
  }

  /// A metric with one unlabeled integer.
  init(_ name: String, _ kind: Kind, _ help: String, _ number: @escaping @Sendable (MetricsPage) -> UInt64) {
    self.init(name, kind, help, value: { .count(number($0)) })
  }
}
