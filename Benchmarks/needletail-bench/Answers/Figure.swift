// What can be asked about a load. Times are in nanoseconds, whatever unit a line has.
import ArgumentParser
import Foundation

enum Figure: Hashable {
  case rate, cpu, maximum
  case percentile(Double)

  static let p50 = percentile(50)
  static let p99 = percentile(99)

  /// `rate`, `cpu`, or a percentile: `99.9`, `p99.9` or `p999`.
  init?(name: String) {
    let name = name.lowercased()
    if let figure = [Figure.rate, .cpu].first(where: { $0.key.lowercased() == name }) {
      self = figure
      return
    }
    var digits = String(name.trimmingPrefix("p"))
    if digits != name, digits.hasPrefix("999"), !digits.contains(".") { digits = "99." + digits.dropFirst(2) }
    guard let value = Double(digits), (1...99.9999).contains(value) else { return nil }
    self = .percentile(value)
  }

  /// The distinct figures of a comma-separated option.
  static func list(_ text: String, _ option: String, _ expected: String, allowing: (Figure) -> Bool) throws -> [Figure]
  {
    var seen: Set<Figure> = []
    return try text.components(separatedBy: ",").map { name in
      guard let figure = Figure(name: name.trimmingCharacters(in: .whitespaces)), allowing(figure) else {
        throw ValidationError("invalid value '\(name)' for \(option): expected \(expected)")
      }
      return figure
    }.filter { seen.insert($0).inserted }
  }

  /// As in result fields and in the page's address: `p999`.
  var key: String {
    switch self {
    case .rate: "rate"
    case .cpu: "CPU"
    case .maximum: "max"
    case .percentile(let value): "p" + Self.digits(value).replacing("99.9", with: "999")
    }
  }

  /// What one line states. Nil if it has no usable value: a clock can be too coarse to measure any time.
  func value(_ line: [String: Any]) -> Double? {
    let found =
      switch self {
      case .rate: line.number("ops_per_s") ?? line.number("requests_per_s") ?? line.number("events_per_s")
      case .cpu: (line.number("server_cpu_us_per_request") ?? line.number("server_cpu_us_per_event")).map { $0 * 1e3 }
      case .maximum, .percentile: line.number(key + "_ns") ?? line.number(key + "_us").map { $0 * 1e3 }
      }
    return found.flatMap { (1e-9...1e18).contains($0) ? $0 : nil }
  }

  /// Whether ten of the line's requests were slower. Old engine lines have no count, but always had enough for p99.
  func hasEnoughSamples(_ line: [String: Any]) -> Bool {
    guard case .percentile = self, let slower else { return true }
    return (line.number("samples") ?? line.number("requests") ?? 1000) * slower >= 10 - 1e-6
  }

  /// More is better.
  var isRate: Bool { self == .rate }

  var isLatency: Bool { slower != nil }

  /// The fraction of all requests that is slower.
  var slower: Double? {
    switch self {
    case .percentile(let value): (100 - value) / 100
    case .maximum: 0
    case .rate, .cpu: nil
    }
  }

  /// `99.9` for p99.9.
  var share: String { Self.digits(100 - 100 * (slower ?? 0)) }

  var name: String {
    switch self {
    case .rate: "rate"
    case .cpu: "server CPU per request"
    case .maximum: "maximum"
    case .p50: "median"
    case .percentile: "123".contains(share.suffix(1)) ? "p" + share : share + "th percentile"
    }
  }

  var unit: String { isRate ? "1/s" : "ns" }

  func text(_ value: Double) -> String {
    isRate ? readable(value) + "/s" : duration(UInt64(max(0, min(value, 1e18)).rounded()))
  }

  static func digits(_ value: Double) -> String { String(format: "%g", (value * 1e4).rounded() / 1e4) }
}

func percent(_ share: Double) -> String { JSONLine.figure((share * 100).rounded()) + " %" }

/// A ratio as people say it: `2.7×`.
func times(_ ratio: Double) -> String {
  let digits = ratio >= 9.95 ? 1.0 : ratio >= 1.95 ? 10 : ratio >= 0.095 ? 100 : ratio >= 0.0095 ? 1e3 : 1e4
  return ratio.isFinite ? grouped(JSONLine.figure((ratio * digits).rounded() / digits)) + "×" : "–"
}
