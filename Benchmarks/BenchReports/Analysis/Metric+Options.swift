import ArgumentParser
import BenchDrivers
import Foundation

extension Metric {
  /// Parses a comma-separated option into distinct metrics.
  static func list(_ text: String, _ option: String, _ expected: String, allowing: (Metric) -> Bool) throws -> [Metric]
  {
    var seen: Set<Metric> = []
    return try text.components(separatedBy: ",").map { name in
      guard let figure = Metric(name: name.trimmingCharacters(in: .whitespaces)), allowing(figure) else {
        throw ValidationError("invalid value '\(name)' for \(option): expected \(expected)")
      }
      return figure
    }.filter { seen.insert($0).inserted }
  }
}
