// Prometheus' text format, version 0.0.4.
import NeedletailMember
import NeedletailServices

struct MetricsText {
  private(set) var text = ""

  mutating func append(_ metric: Metric, _ samples: [Metric.Sample]?) {
    guard let samples else { return }
    text += "# HELP \(metric.name) \(metric.help)\n# TYPE \(metric.name) \(metric.kind.rawValue)\n"
    for (labels, value) in samples {
      switch value {
      case .count(let value): line(metric.name, labels, value)
      case .signed(let value): line(metric.name, labels, value)
      case .seconds(let value): line(metric.name, labels, value)
      // 2 µs to 17 s.
      case .latencies(let sum): histogram(metric.name, labels, sum, exponents: 11..<35, unit_ns: 1e9)
      case .durations(let sum, let unit_ns): histogram(metric.name, labels, sum, exponents: 0..<0, unit_ns: unit_ns)
      }
    }
  }

  private mutating func line(_ name: String, _ labels: String, _ value: some CustomStringConvertible) {
    text += labels.isEmpty ? "\(name) \(value)\n" : "\(name){\(labels)} \(value)\n"
  }

  private mutating func histogram(
    _ name: String, _ labels: String, _ sum: LatencySum, exponents: Range<Int>, unit_ns: Double
  ) {
    let prefix = labels.isEmpty ? "" : labels + ","
    for bucket in sum.buckets(exponents: exponents) {
      line("\(name)_bucket", "\(prefix)le=\"\(Self.bound(Double(bucket.bound_ns) / unit_ns))\"", bucket.count)
    }
    line("\(name)_bucket", "\(prefix)le=\"+Inf\"", sum.count)
    line("\(name)_sum", labels, Double(sum.sum_ns) / unit_ns)
    line("\(name)_count", labels, sum.count)
  }

  /// Rules compare `le` as text. Below a million, Prometheus' Go client differs from Swift only in whole numbers.
  private static func bound(_ value: Double) -> String { Int(exactly: value).map { "\($0)" } ?? "\(value)" }
}
