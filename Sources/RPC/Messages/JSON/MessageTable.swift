// Message descriptors: the names, numbers and types of fields. The JSON gateway converts by them, and a test compares
// them with proto/*.proto. They last as long as the process, so that reactors share them without counting references.

/// A message's fields in the order of its declaration.
package struct MessageDescriptor: @unchecked Sendable {
  /// Room for something about each field.
  typealias ByField<Element> = InlineArray<16, Element>

  package let fields: UnsafeBufferPointer<MessageField>
  let hasMessages: Bool

  @inline(__always) func index(of number: Int) -> Int? {
    // Most fields are numbered in order.
    if number <= fields.count, fields[number &- 1].number == number { return number &- 1 }
    return fields.firstIndex { $0.number == number }
  }

  func field(named name: UnsafeRawBufferPointer) -> (index: Int, isCamelCase: Bool)? {
    for (index, field) in fields.enumerated() {
      if name.count == field.declared.count, name.hasPrefix(field.declared) { return (index, false) }
      if name.count == field.camelCase.count, name.hasPrefix(field.camelCase) { return (index, true) }
    }
    return nil
  }
}

package struct MessageField {
  package enum Kind: Equatable {
    case bytes, string, bool, int64, uint64, uint32
    case message(UnsafePointer<MessageDescriptor>)
    case enumeration(UnsafePointer<EnumDescriptor>)

    fileprivate var isMessage: Bool { if case .message = self { true } else { false } }
  }

  package let number: Int
  package let kind: Kind
  package let isRepeated: Bool
  /// A oneof member, which is encoded even if it is zero.
  package let isOneof: Bool
  /// Its wire type is a varint.
  let isNumber: Bool
  /// An integer of 64 bits.
  let isWide: Bool
  /// A message that is present is never a default value, even if it is empty.
  let omitsDefault: Bool
  fileprivate let declared: UnsafeRawBufferPointer
  fileprivate let camelCase: UnsafeRawBufferPointer
  /// The JSON before a value, such as `,"keys":["`, and after it.
  let opening: JSONPiece
  let closing: JSONPiece
  /// What replaces the end of a list before its next value.
  let separator: JSONPiece

  package var name: String { String(decoding: declared, as: UTF8.self) }
}

/// A short text with enough padding for a copy of 32 bytes, which needs no call.
struct JSONPiece {
  private let start: UnsafeRawPointer
  private let count: Int

  fileprivate init(_ text: String) {
    precondition(text.utf8.count <= 32)
    (start, count) = (
      UnsafeRawPointer(lasting(Array(text.padded(to: 33).utf8)).baseAddress.unsafelyUnwrapped), text.utf8.count
    )
  }

  @inline(__always) func put(at end: inout UnsafeMutableRawPointer, skipping: Int = 0) {
    end.copyMemory(from: start + skipping, byteCount: 32)
    end += count &- skipping
  }
}

package struct EnumDescriptor: Sendable {
  package let name: String
  /// Indexed by enumeration number.
  package let names: [String]
}

package struct MessageTable: @unchecked Sendable {
  private var kinds: [Substring: MessageField.Kind] = [
    "bytes": .bytes, "string": .string, "bool": .bool, "int64": .int64, "uint64": .uint64, "uint32": .uint32,
  ]

  /// The messages of all services. Built on first use.
  package static let services = MessageTable()

  package func message(_ name: String) -> MessageDescriptor? {
    if case .message(let shape) = kinds[name[...]] { shape.pointee } else { nil }
  }

  /// Parses lines of the form `Name: kind name number, …` and `enum Name: NAME NAME …`. A kind is a scalar type, a
  /// message or an enumeration, optionally preceded by `repeated` or `oneof`.
  private init() {
    var messages: [(shape: UnsafeMutablePointer<MessageDescriptor>, fields: Substring)] = []
    for line in Self.text.split(separator: "\n") {
      let name = line.prefix { $0 != ":" }
      let rest = line[name.endIndex...].dropFirst()
      if name.hasPrefix("enum ") {
        let shape = EnumDescriptor(name: String(name.dropFirst(5)), names: rest.split(separator: " ").map(String.init))
        // Fields refer to an enumeration without its package.
        kinds[name.drop { $0 != "." }.dropFirst()] = lasting([shape]).baseAddress.map { .enumeration($0) }
      } else {
        let shape = UnsafeMutablePointer<MessageDescriptor>.allocate(capacity: 1)
        kinds[name] = .message(shape)
        messages.append((shape, rest))
      }
    }
    for (shape, text) in messages {
      let fields = text.split(separator: ",").map { field($0.split(separator: " ")) }
      precondition(fields.count <= MessageDescriptor.ByField<Int>.count)
      shape.initialize(
        to: MessageDescriptor(fields: lasting(fields), hasMessages: fields.contains(where: \.kind.isMessage)))
    }
  }

  private func field(_ words: [Substring]) -> MessageField {
    let name = words[words.count - 2]
    guard let number = Int(words[words.count - 1]), let kind = kinds[words[words.count - 3]] else {
      preconditionFailure("invalid field \(words)")
    }
    let (isRepeated, isOneof, isWide) = (words[0] == "repeated", words[0] == "oneof", kind == .int64 || kind == .uint64)
    let quote = isWide || kind == .bytes ? "\"" : ""
    return MessageField(
      number: number, kind: kind, isRepeated: isRepeated, isOneof: isOneof,
      isNumber: !kind.isMessage && kind != .bytes && kind != .string, isWide: isWide,
      omitsDefault: !kind.isMessage && !isRepeated && !isOneof,
      declared: .init(lasting(Array(name.utf8))), camelCase: .init(lasting(Array(Self.camelCase(String(name)).utf8))),
      opening: JSONPiece(",\"\(name)\":" + (isRepeated ? "[" : "") + quote),
      closing: JSONPiece(quote + (isRepeated ? "]" : "")),
      separator: JSONPiece("," + quote))
  }

  /// range_end → rangeEnd, as in protobuf's JSON mapping.
  package static func camelCase(_ name: String) -> String {
    name.split(separator: "_").enumerated().map { $0 == 0 ? String($1) : $1.prefix(1).uppercased() + $1.dropFirst() }
      .joined()
  }
}
