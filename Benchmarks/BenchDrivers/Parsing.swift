// One parser for each type of value, for flags and files alike.
import Foundation

/// Splits a comma-separated list such as `get, miss`.
package func list(_ text: String) -> [String] {
  text.split(separator: ",").map { $0.trimmingCharacters(in: .whitespaces) }.filter { !$0.isEmpty }
}

/// `1000000`, `1_000_000`, `16.1k` or `1M`.
package func parseNumber(_ text: String) -> UInt64? {
  scaled(text, ["k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9]).flatMap(whole).map { UInt64($0) }
}

package func parseCount(_ text: String, _ range: ClosedRange<Int>) -> Int? {
  parseNumber(text).flatMap { Int(exactly: $0) }.flatMap { range.contains($0) ? $0 : nil }
}

/// A positive size: `500k`, `500kB` or `64MiB`.
package func parseBytes(_ text: String) -> Int? {
  let units = [
    "B": 1, "k": 1e3, "K": 1e3, "kB": 1e3, "KB": 1e3, "M": 1e6, "MB": 1e6, "G": 1e9, "GB": 1e9, "KiB": 0x1p10,
    "Ki": 0x1p10,
    "MiB": 0x1p20, "Mi": 0x1p20, "GiB": 0x1p30, "Gi": 0x1p30,
  ]
  // 1.1KiB is rounded down; 1.5 bytes is an error.
  return scaled(text, units).flatMap { whole($0) ?? ($0 >= 100 ? Int(exactly: $0.rounded(.down)) : nil) }
    .flatMap { $0 > 0 ? $0 : nil }
}

/// A positive time in seconds: `0.5`, `100ms`, `90s`, `20m` or `2h`.
package func parseSeconds(_ text: String) -> Double? {
  (scaled(text, ["us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "min": 60, "h": 3600]) ?? Double(text)).flatMap {
    $0 > 0 && $0 < 1e9 ? $0 : nil
  }
}

package func parseBoolean(_ text: String) -> Bool? {
  ["yes": true, "true": true, "on": true, "no": false, "false": false, "off": false][text.lowercased()]
}

/// A decimal number with an optional unit.
private func scaled(_ text: String, _ units: [String: Double]) -> Double? {
  let digits = text.prefix { $0.isASCII && ($0.isNumber || $0 == "." || $0 == "_") }
  let unit = text[digits.endIndex...].trimmingCharacters(in: .whitespaces)
  guard let value = Double(digits.filter { $0 != "_" }), let scale = unit.isEmpty ? 1 : units[unit] else { return nil }
  return value * scale
}

/// Allows for rounding: 16.1 × 1000 is not an exact integer in floating point.
private func whole(_ value: Double) -> Int? {
  abs(value - value.rounded()) < 1e-6 ? Int(exactly: value.rounded()) : nil
}
