// Formats latencies for result lines and tables.
import Histogram

extension Histogram<UInt64> {
  /// Whether the percentile is meaningful: at least ten samples are slower.
  func isMeaningful(_ percentile: Double) -> Bool { Double(totalCount) * (100 - percentile) >= 1000 - 1e-6 }

  /// The median and p99 for display, with the sample count if it is too small for p99.
  package var summary: String {
    guard totalCount > 0 else { return "–" }
    let few = isMeaningful(99) ? "" : " (of \(totalCount))"
    return "p50 \(duration(valueAtPercentile(50)))   p99 \(duration(valueAtPercentile(99)))\(few)"
  }
}

extension JSONLine {
  /// Adds the sample count, p50, p99, p99.9, the maximum and the histogram. p99.9 is null if fewer than ten samples are
  /// slower.
  package mutating func add(_ latencies: Latencies) {
    add("samples", Int(latencies.totalCount))
    for (name, percentile) in [("p50", 50), ("p99", 99), ("p999", 99.9)] {
      let value =
        latencies.totalCount == 0 || name == "p999" && !latencies.isMeaningful(percentile)
        ? .nan : Double(latencies.valueAtPercentile(percentile))
      add(name + "_ns", figure: value)
    }
    if latencies.totalCount == 0 { add("max_ns", figure: .nan) } else { add("max_ns", Int(latencies.max)) }
    add("latency_hdr", latencies.encoded)
  }
}

/// Formats 4400000 as `4.4 ms`.
package func duration(_ nanoseconds: UInt64) -> String {
  let value = Double(nanoseconds)
  for (unit, scale) in [("s", 1e9), ("ms", 1e6), ("µs", 1e3)] where value >= scale {
    let digits = value / scale < 10 ? 100.0 : value / scale < 100 ? 10 : 1
    return JSONLine.figure((value / scale * digits).rounded() / digits) + " " + unit
  }
  return "\(nanoseconds) ns"
}

package func median(_ values: [Double]) -> Double {
  if values.isEmpty { return .nan }
  let sorted = values.sorted()
  let middle = sorted.count / 2
  return sorted.count % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2
}
