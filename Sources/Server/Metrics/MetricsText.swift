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
      case .latencies(let sum): histogram(metric.name, labels, sum)
      }
    }
  }

  private mutating func line(_ name: String, _ labels: String, _ value: some CustomStringConvertible) {
    text += labels.isEmpty ? "\(name) \(value)\n" : "\(name){\(labels)} \(value)\n"
  }

  /// Bounds at powers of two of nanoseconds, which the buckets meet exactly: 2 µs to 17 s.
  private mutating func histogram(_ name: String, _ labels: String, _ sum: LatencySum) {
    let prefix = labels.isEmpty ? "" : labels + ","
    for exponent in 11...34 {
      let bound = Double(UInt64(1) << UInt64(exponent)) / 1e9
      line("\(name)_bucket", "\(prefix)le=\"\(bound)\"", sum.count(belowPowerOfTwo: exponent))
    }
    line("\(name)_bucket", "\(prefix)le=\"+Inf\"", sum.count)
    line("\(name)_sum", labels, Double(sum.sum_ns) / 1e9)
    line("\(name)_count", labels, sum.count)
  }
}
