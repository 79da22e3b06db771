// Latencies in round trips between the members. A setting that speeds up reads can slow writes, so the puts of a
// background load are shown beside the load that they accompany.
import BenchDrivers
import Foundation

extension Analysis {
  var hasRoundTrips: Bool { resultsByLoad.contains { $0.participants.contains { $0.roundTrip != nil } } }

  /// Whether the heading can state the delay.
  var hasOneDelay: Bool { Set(resultsByLoad.flatMap(\.participants).map(\.delay)).count == 1 }

  var networkWarnings: [String] {
    // The steps of a search count too, because they limit its result.
    let all = resultsByLoad.flatMap(\.participants)
    func labels(_ some: [ConfigurationResults]) -> String? {
      let names = some.map(\.label).distinct
      if names.isEmpty { return nil }
      return names.prefix(3).joined(separator: ", ") + (names.count > 3 ? " and \(names.count - 3) more" : "")
    }
    let placed = results.lines.filter { $0.fields["sites"] != nil && $0.fields["rtt"] != nil }
    let found = [
      labels(all.filter(\.isDepthBound)).map {
        "The load allowed too few requests in flight for the round trips of \($0). Raise its connections or their depth."
      },
      labels(all.filter { $0.lines.contains { $0.fields.flag("relay_late") == true } }).map {
        "The relay was late for \($0)\(worstRoundTrip). Use an idle machine, a lower load or a longer 'rtt'."
      },
      Set(placed.map { $0.fields.text("endpoint") }).count > 1
        ? "Each client is next to its member. For a client in another site, add the round trip between the sites."
        : nil,
    ]
    return found.compactMap { $0 }
  }

  /// `: a round trip of 1 ms took up to 1.3 ms`, for the link that was late by the largest factor.
  private var worstRoundTrip: String {
    let links = results.lines.flatMap { line -> [(asked: Double, measured: Double)] in
      guard let rtt = RoundTrips(line.fields.text("rtt")) else { return [] }
      return [(rtt.withinSite, "relay_site_rtt_ns"), (rtt.betweenSites, "relay_rtt_ns")].compactMap { asked, field in
        line.fields.number(field).flatMap { asked > 0 ? (Double(asked), $0) : nil }
      }
    }
    guard let worst = links.max(by: { $0.measured / $0.asked < $1.measured / $1.asked }) else { return "" }
    return ": a round trip of \(Metric.p50.text(worst.asked)) took up to \(Metric.p50.text(worst.measured))"
  }

  /// The background puts of a whole measurement, unless they missed their rate.
  func backgroundPuts(_ load: Load, _ label: String) -> ConfigurationResults? {
    let puts = resultsByLoad.first { $0.load.isBackground && $0.load["operation"] == "put" && $0.load.whole == load }
    return puts.flatMap { participant($0.load, label) }.flatMap { $0.fellBehind ? nil : $0 }
  }
}

func twoDecimals(_ value: Double) -> String { String(format: "%.2f", value) }
