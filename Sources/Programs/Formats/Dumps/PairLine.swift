// A key-value pair as a JSON line: {"key": "...", "value": "..."}. Data that is not UTF-8 uses "key64" and "value64",
// in base64.

import NeedletailMessages

/// A parse error, with its 1-based byte position in the line.
package struct PairLineError: Error, Equatable, CustomStringConvertible {
  package let why: String
  package let column: Int
  package var description: String { "\(why) at byte \(column)" }
}

/// Parses lines into key and value buffers, which it reuses.
package struct PairLineReader: ~Copyable {
  private var keyBytes = OutBuffer()
  private var valueBytes = OutBuffer()
  private let ignoresUnknown: Bool

  package init(ignoresUnknown: Bool = false) { self.ignoresUnknown = ignoresUnknown }

  deinit {
    var (key, value) = (keyBytes, valueBytes)
    key.free()
    value.free()
  }

  /// The key and value of the last line. They are valid until the next `read`.
  package var key: UnsafeRawBufferPointer { keyBytes.bytes }
  package var value: UnsafeRawBufferPointer { valueBytes.bytes }

  /// Accepts only an object with one key and one value, in either order.
  package mutating func read(_ line: UnsafeRawBufferPointer) throws(PairLineError) {
    if let offset = line.invalidUTF8 { throw PairLineError(why: "line is not UTF-8", column: offset + 1) }
    var (reader, member, hasKey, hasValue) = (JSONReader(line), Int?.none, false, false)
    do {
      _ = try reader.readAll { (name, value) throws(JSONError) in
        member = name.start
        try name.withContent { (text) throws(JSONError) in
          if text.equals("key") || text.equals("key64") {
            try Self.decode(value, as: "key", isBase64: text.count == 5, seen: &hasKey, into: &keyBytes)
          } else if text.equals("value") || text.equals("value64") {
            try Self.decode(value, as: "value", isBase64: text.count == 7, seen: &hasValue, into: &valueBytes)
          } else if !ignoresUnknown {
            throw JSONError("unknown member \"\(name.string.prefix(64).description.escapingControls)\"")
          }
        }
        member = nil
      }
    } catch {
      let why = error == .truncated ? "the line ends within the object" : error.description
      throw PairLineError(why: why, column: (member ?? reader.at) + 1)
    }
    guard hasKey, hasValue else {
      throw PairLineError(why: "line has no \(hasKey ? "value" : "key")", column: reader.at + 1)
    }
  }

  private static func decode(
    _ value: JSONValue, as role: StaticString, isBase64: Bool, seen: inout Bool, into out: inout OutBuffer
  )
    throws(JSONError)
  {
    guard !exchange(&seen, with: true) else { throw JSONError("the \(role) is repeated") }
    guard value.kind == .string else { throw JSONError("the \(role) is not a string") }
    out.removeAll()
    guard isBase64 ? (try? value.appendBase64(to: &out)) != nil : value.appendContent(to: &out) else {
      throw JSONError("the \(role) " + (isBase64 ? "is not base64" : "has an unpaired surrogate"))
    }
  }

  /// Appends a pair as a line.
  package static func append(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, to out: inout OutBuffer) {
    if key.invalidUTF8 == nil, value.invalidUTF8 == nil {
      out.append("{\"key\": ")
      out.appendJSONString(key, escapingHTML: false)
      out.append(", \"value\": ")
      out.appendJSONString(value, escapingHTML: false)
      out.append("}\n")
    } else {
      out.append("{\"key64\": \"")
      Base64.encode(key, into: &out)
      out.append("\", \"value64\": \"")
      Base64.encode(value, into: &out)
      out.append("\"}\n")
    }
  }
}
