// Finds the end of a JSON value and validates its syntax, so that later readers can rely on both. The scanner does not
// recurse, and nesting depth is bounded.

package struct JSONScanner {
  package enum Outcome: Equatable {
    /// A complete value ends at this offset, which counts leading whitespace.
    case value(end: Int)
    /// The input is only whitespace.
    case nothing
    /// The bytes end within a value.
    case incomplete
    case malformed(JSONError)
  }

  /// A nested transaction takes three levels, so this is far more than any valid request needs.
  package static let depthMax = 1_000

  /// The end offset is recorded for objects and arrays of at least this size.
  static let longBytes = 256

  struct LongContainer {
    let start: Int
    var end: Int
  }

  private struct Open {
    let isObject: Bool
    let start: Int
    /// The index of its entry in `long`.
    let index: Int
  }

  private let bytes: UnsafeRawBufferPointer
  private var at = 0
  private var open: [Open] = []
  /// Sorted by start. A reader skips these containers without scanning them again, so deep nesting stays linear in the
  /// input size.
  private(set) var long: [LongContainer] = []

  init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

  package static func scan(_ bytes: UnsafeRawBufferPointer) -> Outcome {
    var scanner = JSONScanner(bytes)
    return scanner.scan()
  }

  mutating func scan() -> Outcome {
    skipSpace()
    guard at < bytes.count else { return .nothing }
    do throws(Stop) {
      try values()
      return .value(end: at)
    } catch {
      switch error {
      case .incomplete: return .incomplete
      case .malformed(let error): return .malformed(error)
      }
    }
  }

  private enum Stop: Error {
    case incomplete
    case malformed(JSONError)
  }

  private func unexpected(_ context: String) -> Stop {
    at < bytes.count ? .malformed(.unexpected(bytes[at], context)) : .incomplete
  }

  private mutating func skipSpace() {
    while at < bytes.count, JSONScanner.isSpace(bytes[at]) { at += 1 }
  }

  static func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x0a || byte == 0x0d || byte == 0x09 }

  /// Scans one value, including all nested values.
  private mutating func values() throws(Stop) {
    while true {
      // Before a value.
      skipSpace()
      guard at < bytes.count else { throw .incomplete }
      if try beginsContainer() { continue }
      // After a value: close the containers that end here, or continue with the next element.
      while true {
        guard let isObject = open.last?.isObject else { return }
        skipSpace()
        guard at < bytes.count else { throw .incomplete }
        let byte = bytes[at]
        if byte == UInt8(ascii: ",") {
          at += 1
          if isObject { try name() }
          break
        }
        guard byte == (isObject ? UInt8(ascii: "}") : UInt8(ascii: "]")) else {
          throw unexpected(isObject ? "after object key:value pair" : "after array element")
        }
        at += 1
        close()
      }
    }
  }

  /// Consumes a scalar or an empty container and returns false, or opens a container and returns true.
  private mutating func beginsContainer() throws(Stop) -> Bool {
    let byte = bytes[at]
    switch byte {
    case UInt8(ascii: "{"), UInt8(ascii: "["):
      let isObject = byte == UInt8(ascii: "{")
      guard open.count < JSONScanner.depthMax else { throw .malformed(.tooDeep) }
      let start = at
      at += 1
      skipSpace()
      guard at < bytes.count else { throw .incomplete }
      if bytes[at] == (isObject ? UInt8(ascii: "}") : UInt8(ascii: "]")) {
        at += 1
        return false
      }
      open.append(Open(isObject: isObject, start: start, index: long.count))
      long.append(LongContainer(start: start, end: bytes.count))
      if isObject { try name() }
      return true
    case UInt8(ascii: "\""): try string()
    case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"): try number()
    case UInt8(ascii: "t"): try literal("true")
    case UInt8(ascii: "f"): try literal("false")
    case UInt8(ascii: "n"): try literal("null")
    default: throw unexpected("looking for beginning of value")
    }
    return false
  }

  /// A short container's entry is the last in `long`: its children are shorter still, and were already removed.
  private mutating func close() {
    let container = open.removeLast()
    if at - container.start < JSONScanner.longBytes {
      long.removeLast()
    } else {
      long[container.index].end = at
    }
  }

  private mutating func name() throws(Stop) {
    skipSpace()
    guard at < bytes.count, bytes[at] == UInt8(ascii: "\"") else {
      throw unexpected("looking for beginning of object key string")
    }
    try string()
    skipSpace()
    guard at < bytes.count, bytes[at] == UInt8(ascii: ":") else { throw unexpected("after object key") }
    at += 1
  }

  private mutating func string() throws(Stop) {
    at += 1
    while at < bytes.count {
      let byte = bytes[at]
      if byte == UInt8(ascii: "\"") {
        at += 1
        return
      }
      guard byte >= 0x20 else { throw unexpected("in string literal") }
      at += 1
      if byte == UInt8(ascii: "\\") { try escape() }
    }
    throw .incomplete
  }

  private mutating func escape() throws(Stop) {
    guard at < bytes.count else { throw .incomplete }
    switch bytes[at] {
    case UInt8(ascii: "b"), UInt8(ascii: "f"), UInt8(ascii: "n"), UInt8(ascii: "r"), UInt8(ascii: "t"),
      UInt8(ascii: "\\"), UInt8(ascii: "/"), UInt8(ascii: "\""):
      at += 1
    case UInt8(ascii: "u"):
      at += 1
      for _ in 0..<4 {
        guard at < bytes.count, JSONText.hexValue(bytes[at]) != nil else {
          throw unexpected("in \\u hexadecimal character escape")
        }
        at += 1
      }
    default: throw unexpected("in string escape code")
    }
  }

  private func isDigit(_ index: Int) -> Bool {
    index < bytes.count && bytes[index] >= UInt8(ascii: "0") && bytes[index] <= UInt8(ascii: "9")
  }

  private mutating func digits(_ context: String) throws(Stop) {
    guard isDigit(at) else { throw unexpected(context) }
    while isDigit(at) { at += 1 }
  }

  private mutating func number() throws(Stop) {
    if bytes[at] == UInt8(ascii: "-") { at += 1 }
    if at < bytes.count, bytes[at] == UInt8(ascii: "0") { at += 1 } else { try digits("in numeric literal") }
    if at < bytes.count, bytes[at] == UInt8(ascii: ".") {
      at += 1
      try digits("after decimal point in numeric literal")
    }
    if at < bytes.count, bytes[at] | 0x20 == UInt8(ascii: "e") {
      at += 1
      if at < bytes.count, bytes[at] == UInt8(ascii: "+") || bytes[at] == UInt8(ascii: "-") { at += 1 }
      try digits("in exponent of numeric literal")
    }
  }

  private mutating func literal(_ text: StaticString) throws(Stop) {
    for i in 0..<text.utf8CodeUnitCount {
      let wanted = text.utf8Start[i]
      guard at < bytes.count, bytes[at] == wanted else {
        throw unexpected("in literal \(text) (expecting '\(Unicode.Scalar(wanted))')")
      }
      at += 1
    }
  }
}
