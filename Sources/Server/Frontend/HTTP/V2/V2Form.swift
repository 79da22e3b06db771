// The fields of a v2 request, parsed as Go does: first the form in the body, then the query.
import NeedletailMVCC
import NeedletailMessages

struct V2Form {
  private var fields: [(name: [UInt8], value: [UInt8])] = []

  /// Rejects malformed input with Go's error texts.
  init(body: UnsafeRawBufferPointer, query: [UInt8]) throws(V2Failure) {
    try read(Array(body))
    try read(query)
  }

  private mutating func read(_ text: [UInt8]) throws(V2Failure) {
    for part in text.split(separator: UInt8(ascii: "&")) {
      guard !part.contains(UInt8(ascii: ";")) else {
        throw V2Failure(.invalidForm, "invalid semicolon separator in query")
      }
      let sides = part.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
      let value = sides.count > 1 ? sides[1] : []
      fields.append((try V2Form.decoded(sides[0]), try V2Form.decoded(value)))
    }
  }

  private static func decoded(_ text: ArraySlice<UInt8>) throws(V2Failure) -> [UInt8] {
    let spaced = text.map { $0 == UInt8(ascii: "+") ? UInt8(ascii: " ") : $0 }
    var wrong: ArraySlice<UInt8> = []
    guard let found = unescaped(spaced, wrong: &wrong) else {
      throw V2Failure(.invalidForm, "invalid URL escape \"\(String(decoding: wrong, as: UTF8.self))\"")
    }
    return found
  }

  /// Nil if a "%" is not followed by two hex digits. `wrong` is then the invalid escape.
  static func unescaped(_ text: [UInt8], wrong: inout ArraySlice<UInt8>) -> [UInt8]? {
    var found: [UInt8] = []
    found.reserveCapacity(text.count)
    var at = 0
    while at < text.count {
      guard text[at] == UInt8(ascii: "%") else {
        found.append(text[at])
        at += 1
        continue
      }
      guard at + 2 < text.count, let high = Hex.value(text[at + 1]), let low = Hex.value(text[at + 2])
      else {
        wrong = text[at..<min(at + 3, text.count)]
        return nil
      }
      found.append(high << 4 | low)
      at += 3
    }
    return found
  }

  /// The first value with that name.
  func value(_ name: String) -> [UInt8]? { fields.first { $0.name.elementsEqual(name.utf8) }?.value }

  // MARK: - Values, parsed as by Go's strconv

  func number(_ name: String, _ code: V2Failure.Code) throws(V2Failure) -> UInt64? {
    guard let text = value(name) else { return nil }
    let isDigits = text.allSatisfy { $0 >= UInt8(ascii: "0") && $0 <= UInt8(ascii: "9") }
    guard isDigits, let number = UInt64(String(decoding: text, as: UTF8.self)) else {
      throw V2Failure(code, "invalid value for \"\(name)\"")
    }
    return number
  }

  func flag(_ name: String, isQuoted: Bool = true) throws(V2Failure) -> Bool? {
    guard let text = value(name) else { return nil }
    guard let isOn = Bool(goSyntax: String(decoding: text, as: UTF8.self)) else {
      throw V2Failure(.invalidField, "invalid value for \(isQuoted ? "\"\(name)\"" : name)")
    }
    return isOn
  }
}
