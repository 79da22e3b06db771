// The metrics of a measurement. Times are in nanoseconds, whatever unit the result line uses.
import Foundation

package enum Metric: Hashable {
  case rate, capacity, cpu, diskBytes, memory, maximum
  /// The disk space of an engine's store after the load.
  case size
  /// The bytes read from the disk for each operation that `rate` counts.
  case diskReads
  /// The parts of `cpu` that the members and the replicas use. Without replicas, the members use all of it.
  case upstreamCPU, replicaCPU
  case percentile(Double)

  package static let p50 = percentile(50)
  package static let p99 = percentile(99)

  /// `rate`, `capacity`, `cpu`, `upstream-cpu`, `replica-cpu`, `disk`, `disk-reads`, `memory`, `size`, or a percentile:
  /// `99.9`, `p99.9` or `p999`.
  package init?(name: String) {
    let name = name.lowercased()
    let named: [Metric] = [.rate, .capacity, .cpu, .upstreamCPU, .replicaCPU, .diskBytes, .diskReads, .memory, .size]
    if let figure = named.first(where: { $0.key.lowercased() == name }) {
      self = figure
      return
    }
    var digits = String(name.trimmingPrefix("p"))
    if digits != name, digits.hasPrefix("999"), !digits.contains(".") { digits = "99." + digits.dropFirst(2) }
    guard let value = Double(digits), (1...99.9999).contains(value) else { return nil }
    self = .percentile(value)
  }

  /// The name in result fields and in the page's URL, such as `p999`.
  package var key: String {
    switch self {
    case .rate: "rate"
    case .capacity: "capacity"
    case .cpu: "CPU"
    case .upstreamCPU: "upstream-CPU"
    case .replicaCPU: "replica-CPU"
    case .diskBytes: "disk"
    case .diskReads: "disk-reads"
    case .memory: "memory"
    case .size: "size"
    case .maximum: "max"
    case .percentile(let value): "p" + Self.digits(value).replacing("99.9", with: "999")
    }
  }

  /// The metric's value in one result line. Nil if it is missing or unusable: a coarse clock can measure a time of 0.
  package func value(_ line: [String: Any]) -> Double? {
    let found =
      switch self {
      case .rate: line.number("ops_per_s")
      case .cpu: (line.number("server_cpu_us_per_request") ?? line.number("server_cpu_us_per_event")).map { $0 * 1e3 }
      case .upstreamCPU: line.number("upstream_cpu_us_per_request").map { $0 * 1e3 } ?? Metric.cpu.value(line)
      case .replicaCPU: line.number("replica_cpu_us_per_request").map { $0 * 1e3 }
      case .capacity: line.number("capacity_per_s")
      case .diskBytes: line.number("disk_bytes_per_write")
      // Reading nothing is the best result, but 0 has no ratio.
      case .diskReads: line.number("disk_bytes_read_per_op").map { max(1, $0) }
      case .memory: line.number("rss_peak_bytes")
      case .size: line.number("file_bytes")
      case .maximum, .percentile: line.number(key + "_ns")
      }
    return found.flatMap { (1e-9...1e18).contains($0) ? $0 : nil }
  }

  /// Whether at least ten requests were slower than the percentile. A line without a count, such as that of
  /// `compact`, has enough samples for p99.
  package func hasEnoughSamples(_ line: [String: Any]) -> Bool {
    guard case .percentile = self, let slower else { return true }
    return (line.number("samples") ?? 1000) * slower >= 10 - 1e-6
  }

  /// Higher values are better.
  package var isRate: Bool { self == .rate || self == .capacity }

  private var isSize: Bool { [.diskBytes, .diskReads, .memory, .size].contains(self) }

  /// The metric is a resource that the system consumes.
  package var isCost: Bool { [.cpu, .upstreamCPU, .replicaCPU].contains(self) || isSize }

  package var isLatency: Bool { slower != nil }

  /// The fraction of requests that are slower than this latency metric. Nil for other metrics.
  package var slower: Double? {
    switch self {
    case .percentile(let value): (100 - value) / 100
    case .maximum: 0
    case .rate, .capacity, .cpu, .upstreamCPU, .replicaCPU, .diskBytes, .diskReads, .memory, .size: nil
    }
  }

  /// `99.9` for p99.9.
  package var share: String { Self.digits(100 - 100 * (slower ?? 0)) }

  package var name: String {
    switch self {
    case .rate: "rate"
    case .cpu: "server CPU per request"
    case .upstreamCPU: "upstream CPU per request"
    case .replicaCPU: "replica CPU per request"
    case .capacity: "capacity"
    case .diskBytes: "disk bytes per write"
    case .diskReads: "bytes read per operation"
    case .memory: "peak memory"
    case .size: "size on disk"
    case .maximum: "maximum"
    case .p50: "median"
    case .percentile: "123".contains(share.suffix(1)) ? "p" + share : share + "th percentile"
    }
  }

  package var unit: String { isRate ? "1/s" : isSize ? "bytes" : "ns" }

  package func text(_ value: Double) -> String {
    let whole = UInt64(max(0, min(value, 1e18)).rounded())
    return isRate ? readable(value) + "/s" : isSize ? readable(bytes: Int(whole)) : duration(whole)
  }

  package static func digits(_ value: Double) -> String { String(format: "%g", (value * 1e4).rounded() / 1e4) }
}

/// Formats a ratio, such as `2.7×`.
package func times(_ ratio: Double) -> String {
  let digits = ratio >= 9.95 ? 1.0 : ratio >= 1.95 ? 10 : ratio >= 0.095 ? 100 : ratio >= 0.0095 ? 1e3 : 1e4
  return ratio.isFinite ? grouped(JSONLine.figure((ratio * digits).rounded() / digits)) + "×" : "–"
}
