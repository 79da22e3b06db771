// Numbers and text for people to read.
import Foundation
import NeedletailSystem

/// Fixed-width text for the tables on standard error.
package func padded(_ text: String, _ width: Int) -> String {
  let missing = abs(width) - text.count
  if missing <= 0 { return text }
  let blanks = String(repeating: " ", count: missing)
  return width < 0 ? text + blanks : blanks + text
}

/// Formats 1234567 as `1.23 M`.
package func readable(_ value: Double) -> String {
  switch abs(value) {
  case 1e6...: return JSONLine.figure((value / 1e4).rounded() / 100) + " M"
  case 1e3...: return JSONLine.figure((value / 1e2).rounded() / 10) + " k"
  default: return JSONLine.figure((value * 10).rounded() / 10)
  }
}

/// Formats 1572864 as `1.5 MiB`.
package func readable(bytes: Int) -> String {
  for (shift, unit) in [(30, "GiB"), (20, "MiB"), (10, "KiB")] where bytes >= 1 << shift {
    return JSONLine.figure((Double(bytes) / Double(1 << shift) * 10).rounded() / 10) + " " + unit
  }
  return bytes == 1 ? "1 byte" : "\(bytes) bytes"
}

/// Formats `40000` as `40,000`.
package func grouped(_ digits: String) -> String {
  guard digits.allSatisfy(\.isASCII), Int(digits) != nil else { return digits }
  var text = ""
  for (place, digit) in digits.reversed().enumerated() {
    if place > 0, place % 3 == 0, digit != "-" { text.append(",") }
    text.append(digit)
  }
  return String(text.reversed())
}

package func counted(_ count: String, _ thing: String) -> String {
  grouped(count) + " " + thing + (count == "1" ? "" : "s")
}

package func percent(_ share: Double) -> String { JSONLine.figure((share * 100).rounded()) + " %" }

extension String {
  /// The text on one line, without control characters or bidirectional formatting. Result files are untrusted.
  package var sanitized: String {
    var plain = UnicodeScalarView()
    for scalar in unicodeScalars {
      let turns = (0x202A...0x202E).contains(scalar.value) || (0x2066...0x2069).contains(scalar.value)
      if scalar.properties.isWhitespace {
        plain.append(" ")
      } else {
        plain.append(scalar.properties.generalCategory == .control || turns ? "\u{FFFD}" : scalar)
      }
    }
    return String(plain)
  }
}

extension ProgressLine {
  func show(state: @autoclosure () -> String) { show("\(title): \(state())") }
}
