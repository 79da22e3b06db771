// Message descriptors: the names, numbers and types of fields. The JSON gateway converts by them, and a test compares
// them with proto/*.proto.

/// A message's fields in the order of its declaration.
package struct MessageDescriptor: Sendable {
  package let name: String
  package let fields: [MessageField]
  /// The index in `fields`, by declared name and by camel-case name.
  let places: [String: Place]

  struct Place {
    let index: Int
    let isCamelCase: Bool
  }
}

package struct MessageField: Equatable, Sendable {
  package enum Kind: Equatable, Sendable {
    case bytes
    case string
    case bool
    case int64
    case uint64
    case uint32
    /// The values are indexes into the table's `messages` and `enums`.
    case message(Int)
    case enumeration(Int)
  }

  package let name: String
  package let number: Int
  package let kind: Kind
  package let isRepeated: Bool
  /// A oneof member, which is encoded even if it is zero.
  package let isOneof: Bool
}

package struct EnumDescriptor: Sendable {
  package let name: String
  /// Indexed by enumeration number.
  package let names: [String]
}

package struct MessageTable: Sendable {
  package private(set) var messages: [MessageDescriptor] = []
  package private(set) var enums: [EnumDescriptor] = []
  private var places: [String: Int] = [:]

  /// The messages of all services. Built on first use.
  package static let services = MessageTable(text)

  package func message(_ name: String) -> MessageDescriptor? { places[name].map { messages[$0] } }

  /// Parses lines of the form `Name: kind name number, …` and `enum Name: NAME NAME …`. A kind is a scalar type, a
  /// message or an enumeration, optionally preceded by `repeated` or `oneof`.
  package init(_ text: String) {
    let lines = text.split(separator: "\n").compactMap { line -> (name: Substring, rest: Substring)? in
      guard let colon = line.firstIndex(of: ":") else { return nil }
      return (line[..<colon], line[line.index(after: colon)...])
    }
    var enumPlaces: [String: Int] = [:]
    var bodies: [(name: String, rest: Substring)] = []
    for line in lines {
      let words = line.name.split(separator: " ")
      if words.count == 2, words[0] == "enum" {
        // Fields refer to an enumeration without its package.
        enumPlaces[String(words[1].split(separator: ".").last ?? "")] = enums.count
        enums.append(EnumDescriptor(name: String(words[1]), names: line.rest.split(separator: " ").map(String.init)))
      } else {
        let name = line.name.filter { $0 != " " }
        places[name] = bodies.count
        bodies.append((name, line.rest))
      }
    }
    for body in bodies { messages.append(MessageTable.shape(body.name, body.rest, places, enumPlaces)) }
  }

  private static func shape(
    _ name: String, _ text: Substring, _ messages: [String: Int], _ enums: [String: Int]
  ) -> MessageDescriptor {
    var fields: [MessageField] = []
    var places: [String: MessageDescriptor.Place] = [:]
    for part in text.split(separator: ",") {
      var words = part.split(separator: " ")[...]
      let isRepeated = words.first == "repeated"
      let isOneof = words.first == "oneof"
      if isRepeated || isOneof { words = words.dropFirst() }
      guard words.count == 3, let kindName = words.first, let numberText = words.last, let number = Int(numberText),
        let kind = kind(String(kindName), messages, enums)
      else { continue }
      let fieldName = String(words[words.startIndex + 1])
      places[camelCase(fieldName)] = MessageDescriptor.Place(index: fields.count, isCamelCase: true)
      places[fieldName] = MessageDescriptor.Place(index: fields.count, isCamelCase: false)
      fields.append(
        MessageField(name: fieldName, number: number, kind: kind, isRepeated: isRepeated, isOneof: isOneof))
    }
    return MessageDescriptor(name: name, fields: fields, places: places)
  }

  private static func kind(
    _ name: String, _ messages: [String: Int], _ enums: [String: Int]
  ) -> MessageField.Kind? {
    switch name {
    case "bytes": .bytes
    case "string": .string
    case "bool": .bool
    case "int64": .int64
    case "uint64": .uint64
    case "uint32": .uint32
    default: messages[name].map { .message($0) } ?? enums[name].map { .enumeration($0) }
    }
  }

  /// range_end → rangeEnd, as in protobuf's JSON mapping.
  package static func camelCase(_ name: String) -> String {
    var out = ""
    var raises = false
    for character in name {
      if character == "_" {
        raises = true
      } else {
        out += raises ? character.uppercased() : String(character)
        raises = false
      }
    }
    return out
  }
}
