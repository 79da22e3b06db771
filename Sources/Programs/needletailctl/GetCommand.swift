// get: reads a key or a range of keys.

import NeedletailClient

extension Command {
  static let get = Command(
    words: ["get"], usage: "KEY [END]", summary: "Gets the key or a range of keys",
    details: """
      Prints each key on one line and its value on the next.
      With END, the range is KEY <= key < END. 'get "" --prefix' returns all keys.
      """,
    flags: [
      Flag(.prefix, "get keys with matching prefix"),
      Flag(.fromKey, "get keys that are greater than or equal to the given key using byte compare"),
      Flag(.limit, value: "N", "maximum number of results; 0 is no limit"),
      Flag(.rev, value: "REVISION", "read the store at this revision"),
      Flag(.keysOnly, "get only the keys"),
      Flag(.countOnly, "get only the count"),
      Flag(.printValueOnly, "only write values when using the simple output format"),
      Flag(.sortBy, value: "TARGET", "sort target: CREATE, KEY, MODIFY, VALUE or VERSION"),
      Flag(.order, value: "ORDER", "sort order: ASCEND or DESCEND (default: ASCEND)"),
      GetCommand.consistency,
    ]
  ) { line throws(Failure) in try GetCommand.run(line) }
}

enum GetCommand {
  static func run(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line, protobuf: true)
    let request = try request(line)
    let output = KeyValueOutput(
      format: options.format, hex: options.hex, valueOnly: line.isOn(.printValueOnly),
      countOnly: request.countOnly)
    let client = options.makeClient()
    do {
      guard isStreamed(request, options.format), !options.isProtobuf else {
        let response = try client.range(request)
        return options.printsProtobuf(of: client) ? () : output.range(response)
      }
      try client.readRange(request) { pairs in
        var piece = RangeResponse()
        piece.kvs = pairs
        output.range(piece)
        return true
      }
    } catch {
      throw .client(error)
    }
  }

  /// Whether to print key-value pairs as they arrive. This applies to an unlimited range in key order, in the simple
  /// format. The other formats need the complete response.
  private static func isStreamed(_ request: RangeRequest, _ format: OutputFormat) -> Bool {
    guard format == .simple, !request.countOnly, request.limit == 0, request.sortTarget == .key else { return false }
    if case .key = request.keys { return false }
    return true
  }

  static func request(_ line: ParsedLine) throws(Failure) -> RangeRequest {
    var request = RangeRequest(try line.keyRange("get"))
    request.limit = try line.number(.limit) ?? 0
    request.revision = try line.number(.rev) ?? 0
    request.keysOnly = line.isOn(.keysOnly)
    request.countOnly = line.isOn(.countOnly)
    if request.keysOnly && request.countOnly {
      throw .arguments("`--keys-only` and `--count-only` cannot be set at the same time, choose one")
    }
    request.sortOrder = try sortOrder(line.text(.order) ?? "")
    request.sortTarget = try sortTarget(line.text(.sortBy) ?? "")
    request.serializable = try isSerializable(line)
    return request
  }

  static let consistency = Flag(.consistency, value: "l|s", "linearizable (l) or serializable (s) (default: l)")

  static func isSerializable(_ line: ParsedLine) throws(Failure) -> Bool {
    switch line.text(.consistency) ?? "l" {
    case "l": return false
    case "s": return true
    case let other: throw .feature("unknown consistency flag \"\(other)\"")
    }
  }

  private static func sortOrder(_ text: String) throws(Failure) -> SortOrder {
    switch text.uppercased() {
    case "": .none
    case "ASCEND": .ascend
    case "DESCEND": .descend
    default: throw .feature("bad sort order \(text)")
    }
  }

  private static func sortTarget(_ text: String) throws(Failure) -> SortTarget {
    switch text.uppercased() {
    case "", "KEY": .key
    case "CREATE": .create
    case "MODIFY": .mod
    case "VALUE": .value
    case "VERSION": .version
    default: throw .feature("bad sort target \(text)")
    }
  }
}
