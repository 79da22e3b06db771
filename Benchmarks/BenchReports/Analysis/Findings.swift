// Findings that the rankings do not show: stalls, write amplification, and pauses of the machine.
import BenchDrivers

extension Analysis {
  /// The shortest measurement for which write amplification is reported. In a shorter one, the bytes written depend on
  /// whether a checkpoint happens to fall within it.
  private static let steadySeconds = 10.0
  private static let stall_ns = 100e6
  private static let findingsMax = 4

  var findings: [String] {
    let steady = resultsByLoad.filter { !$0.load.isSearchStep }
    return Array(steady.compactMap(amplification).prefix(Self.findingsMax))
      + configurations.compactMap { stall(of: $0, in: steady) }.prefix(Self.findingsMax)
  }

  private func amplification(_ loadResults: LoadResults) -> String? {
    guard let places = ranking(loadResults.load, .diskBytes)?.places, let most = places.last,
      let fields = most.participant.lines.first?.fields, fields.number("seconds") ?? 0 >= Self.steadySeconds
    else { return nil }
    let record = (fields.number("key_bytes") ?? 0) + (fields.number("value_bytes") ?? 0)
    // An absolute bound, which also covers a single configuration: a generous allowance per write and copy.
    let copies = (fields.number("members") ?? 1) + (fields.number("replicas") ?? 0)
    let isExcessive = most.series.value > max(65_536, 16 * record) * copies
    let ratio = most.series.value / places[0].series.value
    guard ratio >= 3 || isExcessive else { return nil }
    let other = places.count > 1 ? ", \(times(ratio).dropLast()) times as much as \(places[0].label)" : ""
    return
      "\(most.label) writes \(Metric.diskBytes.text(most.series.value)) to disk per write\(other), at \(names[loadResults.load])."
  }

  /// The slowest request in a time series, if it stands out and no pause of the machine coincides with it.
  private func stall(of label: String, in resultsByLoad: [LoadResults]) -> String? {
    let stalls = resultsByLoad.flatMap { loadResults in
      (participant(loadResults.load, label).flatMap { $0.fellBehind ? nil : $0 }?.lines ?? []).compactMap { line in
        Self.stall(in: line.fields).map {
          (load: loadResults.load, rep: line.fields.text("rep"), at: $0.at, wait: $0.wait)
        }
      }
    }
    guard let worst = stalls.max(by: { $0.wait < $1.wait }) else { return nil }
    return "\(label) stalled: a request took \(Metric.maximum.text(worst.wait)) while the machine was running "
      + "(\(names[worst.load]); repetition \(worst.rep.sanitized), at \(JSONLine.figure(worst.at)) s)."
  }

  private static func stall(in fields: [String: Any]) -> (at: Double, wait: Double)? {
    guard let pauses = fields["machine_pause_list"] as? [[String: Any]], let median = fields.number("p50_ns"),
      let intervals = fields["intervals"] as? [[String: Any]], !fields.text("event_list").contains("kill-leader")
    else { return nil }
    let length = intervals.dropFirst().first?.number("start_s") ?? .infinity
    return intervals.compactMap { interval -> (at: Double, wait: Double)? in
      guard let at = interval.number("start_s"), let wait = interval.number("max_ns"),
        wait >= max(stall_ns, 20 * median)
      else { return nil }
      // A pause before the interval can leave a backlog.
      let near = pauses.filter { pause in
        let (start, seconds) = (pause.number("at_s") ?? 0, (pause.number("length_ns") ?? 0) / 1e9)
        return start < at + length + wait / 1e9 && start + 2 * seconds > at - wait / 1e9
      }
      return near.reduce(0) { $0 + ($1.number("length_ns") ?? 0) } < wait / 2 ? (at, wait) : nil
    }.max { $0.wait < $1.wait }
  }

  /// `a: 0.4 % of the time, up to 12 ms; b: none`. Empty if pauses were not measured. They are listed by configuration
  /// because a server's own I/O can cause them.
  var pauseShares: String {
    configurations.compactMap { label in
      let lines = resultsByLoad.filter { $0.load["operation"].isEmpty || results.isSelection }
        .flatMap { participant($0.load, label)?.lines ?? [] }
      return pauseShare(of: lines).map { share in
        let longest = lines.compactMap { $0.fields.number("machine_pause_max_ns") }.max() ?? 0
        return "\(label): "
          + (longest > 0 ? "\(finePercent(share)) of the time, up to \(Metric.maximum.text(longest))" : "none")
      }
    }.joined(separator: "; ")
  }
}

/// The fraction of the measured time in which a CPU was paused. Nil if no result states it.
func pauseShare(of lines: [ResultLine]) -> Double? {
  let known = lines.compactMap { line in
    line.fields.number("machine_pause_share").map { (share: $0, seconds: line.fields.number("seconds") ?? 1) }
  }
  let seconds = known.reduce(0) { $0 + $1.seconds }
  return seconds > 0 ? known.reduce(0) { $0 + $1.share * $1.seconds } / seconds : nil
}

private func finePercent(_ share: Double) -> String {
  share < 1e-4 ? "under 0.01 %" : JSONLine.figure((share * 1e4).rounded() / 100) + " %"
}
