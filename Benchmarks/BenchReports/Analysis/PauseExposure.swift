// Decides whether pauses of the machine could explain a percentile. If so, a run repeats the measurement, and a report
// withholds its verdict.
import BenchDrivers

/// The pauses and requests of one measurement. Times are in nanoseconds.
package struct PauseExposure {
  let lengths: [Double]
  package let duration: Double
  package let requests: Double
  /// The number of requests in flight in a closed loop. Nil for an open loop.
  var inFlight: Double?

  package init(lengths: [Double], duration: Double, requests: Double, inFlight: Double? = nil) {
    (self.lengths, self.duration, self.requests, self.inFlight) = (lengths, duration, requests, inFlight)
  }

  /// Whether pauses could explain the latency `value`, which the fraction `slower` of all requests exceeds. They could
  /// if they alone would delay half that many requests by at least `value` / 2. Both factors of two allow for the
  /// backlog after a pause.
  package static func explain(_ exposures: [PauseExposure], _ value: Double, slower: Double) -> Bool {
    guard value >= Double(PauseMonitor.shortest_ns) / 2 else { return false }
    let delayed = exposures.reduce(0) { $0 + $1.requests(delayedBy: value / 2) }
    return delayed > 0 && delayed >= exposures.reduce(0) { $0 + $1.requests } * slower / 2
  }

  /// The number of requests that the pauses delay by at least `delay`. In a closed loop, a pause delays only the
  /// requests in flight. In an open loop, it delays each request that becomes due before the pause ends.
  private func requests(delayedBy delay: Double) -> Double {
    if let inFlight { return inFlight * Double(lengths.count { $0 >= delay }) }
    return requests * lengths.reduce(0) { $0 + max(0, $1 - delay) } / max(1, duration)
  }
}

extension PauseExposure {
  /// Nil if the result has no list of pauses.
  package init?(_ fields: [String: Any]) {
    guard let pauses = fields["machine_pause_list"] as? [[String: Any]], let seconds = fields.number("seconds") else {
      return nil
    }
    let inFlight = (fields.number("connections") ?? fields.number("threads") ?? 1) * (fields.number("depth") ?? 1)
    self.init(
      lengths: pauses.compactMap { $0.number("length_ns") }, duration: seconds * 1e9,
      requests: fields.number("samples") ?? 0, inFlight: fields.text("loop") == "open" ? nil : inFlight)
  }
}
