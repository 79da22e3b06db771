// Latencies in round trips between the members. A setting that speeds up reads can slow writes, so the puts of a
// background load are shown beside the load that they accompany.
import BenchDrivers
import Foundation

extension Analysis {
  var hasRoundTrips: Bool { resultsByLoad.contains { $0.participants.contains { $0.roundTrip != nil } } }

  /// The background puts of a whole measurement, unless they missed their rate.
  func backgroundPuts(_ load: Load, _ label: String) -> ConfigurationResults? {
    let puts = resultsByLoad.first { $0.load.isBackground && $0.load["operation"] == "put" && $0.load.whole == load }
    return puts.flatMap { participant($0.load, label) }.flatMap { $0.fellBehind ? nil : $0 }
  }
}

func twoDecimals(_ value: Double) -> String { String(format: "%.2f", value) }
