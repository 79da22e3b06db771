// Builds one line of JSON. Its fields keep the order in which they were added.
import Foundation
import NeedletailSystem

package struct JSONLine {
  package private(set) var text = ""

  package init() {}

  package mutating func add(_ name: String, _ value: String) {
    begin(name)
    text += value.jsonQuoted
  }

  package mutating func add(_ name: String, _ value: Int) {
    begin(name)
    text += String(value)
  }

  package mutating func add(_ name: String, _ value: Bool) {
    begin(name)
    text += String(value)
  }

  package mutating func add(_ name: String, _ list: [JSONLine]) {
    begin(name)
    text += "[" + list.map(\.line).joined(separator: ",") + "]"
  }

  /// Rounds to four significant digits or to an integer. More digits would overstate the precision.
  package mutating func add(_ name: String, figure value: Double) {
    begin(name)
    text += Self.figure(value)
  }

  package mutating func add(_ name: String, hex value: UInt64) { add(name, zeroPadded(value, to: 16, radix: 16)) }

  package mutating func add(_ name: String, _ fields: JSONLine) {
    begin(name)
    text += fields.line
  }

  package mutating func add(_ name: String, texts: [String]) {
    begin(name)
    text += "[" + texts.map(\.jsonQuoted).joined(separator: ",") + "]"
  }

  package mutating func append(_ other: JSONLine) {
    text += (text.isEmpty || other.text.isEmpty ? "" : ",") + other.text
  }

  /// The fields as a reader of the line gets them.
  package var parsed: [String: Any] {
    (try? JSONSerialization.jsonObject(with: Data(line.utf8))) as? [String: Any] ?? [:]
  }

  package var line: String { "{" + text + "}" }

  private mutating func begin(_ name: String) {
    if !text.isEmpty { text += "," }
    text += name.jsonQuoted + ":"
  }

  package static func figure(_ value: Double) -> String {
    guard value.isFinite else { return "null" }
    var scale = 1.0
    while abs(value) * scale < 1000, scale < 1e6 { scale *= 10 }
    let rounded = (value * scale).rounded() / scale
    return rounded == rounded.rounded() && abs(rounded) < 1e15 ? String(Int(rounded)) : String(rounded)
  }
}
