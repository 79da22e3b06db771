// One metric of the page: a row of `Metric.all` says all that there is to know of it.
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
    /// In seconds, with bounds at powers of two of nanoseconds besides etcd's.
    case latencies(LatencySum)
    /// With etcd's bounds only, in units of `unit_ns`.
    case durations(LatencySum, unit_ns: Double)
  }

  /// Labels as the page has them, in alphabetical order, and the value that belongs to them.
  package typealias Sample = (labels: String, value: Value)

  package let name: String
  package let kind: Kind
  package let help: String
  /// Nil: the page leaves the metric out.
  let read: @Sendable (MetricsPage) -> [Sample]?

  /// One with labels.
  init(
    _ name: String, _ kind: Kind, _ help: String, samples: @escaping @Sendable (MetricsPage) -> [Sample]?
  ) {
    self.name = name
    self.kind = kind
    self.help = help
    read = samples
  }

  /// One value.
  init(_ name: String, _ kind: Kind, _ help: String, value: @escaping @Sendable (MetricsPage) -> Value) {
    self.init(name, kind, help, samples: { [("", value($0))] })
  }

  /// One number.
  init(_ name: String, _ kind: Kind, _ help: String, _ number: @escaping @Sendable (MetricsPage) -> UInt64) {
    self.init(name, kind, help, value: { .count(number($0)) })
  }
}
