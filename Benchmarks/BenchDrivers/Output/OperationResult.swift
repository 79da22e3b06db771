// The latencies of one operation within a measurement: an entry of `by_operation`.

package struct OperationResult {
  package let name: String
  package let requests: Int
  package let rate: Double
  package let latencies: Latencies
  package var errors = 0
  /// Set for a background load.
  package var background: (load: BackgroundLoad, missedRate: Bool)?
  package var intervals: [JSONLine]?

  package var title: String {
    background.map { "background " + $0.load.workload.title + ($0.missedRate ? " (missed its rate)" : "") } ?? name
  }

  package var line: JSONLine {
    var line = JSONLine()
    line.add("operation", name)
    line.add("beside", background != nil)
    if let (load, missedRate) = background {
      if let limit = load.limit { line.add("limit", limit) }
      line.add("target_per_s", figure: load.rate)
      line.add("missed_rate", missedRate)
    }
    line.add("requests", requests)
    line.add("errors", errors)
    line.add("per_s", figure: rate)
    line.add(latencies)
    if let intervals { line.add("intervals", intervals) }
    return line
  }
}

extension [OperationResult] {
  /// The operations that the measurement's own fields do not already describe.
  package var separate: [OperationResult] {
    count { $0.background == nil } > 1 ? self : filter { $0.background != nil }
  }
}
