// Reads the fields of a result line, which another program may have written.
import Foundation

extension [String: Any] {
  /// The field as display text; empty if it is missing or null.
  package func text(_ name: String) -> String {
    guard let value = self[name], !(value is NSNull) else { return "" }
    // Other programs write 8 as 8.0.
    if let number = value as? Double, let whole = Int(exactly: number), "\(value)".hasSuffix(".0") { return "\(whole)" }
    return "\(value)"
  }

  /// Also accepts a number that another tool has converted to a string.
  package func number(_ name: String) -> Double? {
    (self[name] as? NSNumber)?.doubleValue ?? (self[name] as? String).flatMap { Double($0) }
  }

  package func flag(_ name: String) -> Bool? { self[name] as? Bool ?? Bool(text(name)) }
}
