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
      Flag(.minModRev, value: "REVISION", "get only keys last modified at or after this revision"),
      Flag(.maxModRev, value: "REVISION", "get only keys last modified at or before this revision"),
      Flag(.minCreateRev, value: "REVISION", "get only keys created at or after this revision"),
      Flag(.maxCreateRev, value: "REVISION", "get only keys created at or before this revision"),
      Flag(.stream, "read the range in chunks with RangeStream; it must be sorted by key"),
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
    // The message is that of etcd's server.
    if line.isOn(.stream), request.sortTarget != .key {
      throw .message("RangeStream does not support custom sort orders")
    }
    let client = options.makeClient()
    do {
      guard !request.countOnly, line.isOn(.stream) || streamsByDefault(request, options) else {
        let response = try client.range(request)
        return options.printsProtobuf(of: client) ? () : output.range(response)
      }
      try stream(request, client, output, isProtobuf: options.isProtobuf)
    } catch {
      throw .client(error)
    }
  }

  /// An unlimited range in key order is streamed if its pairs can be printed as they arrive. With --max-recv-bytes
  /// it is not, so that the limit applies to the whole range.
  private static func streamsByDefault(_ request: RangeRequest, _ options: GlobalOptions) -> Bool {
    guard options.format != .table, !options.isProtobuf, options.limits.responseBytesMax == nil else { return false }
    if case .key = request.keys { return false }
    return request.limit == 0 && request.sortTarget == .key
  }

  /// Prints each chunk as it arrives. Only a table and protobuf need the complete response.
  private static func stream(
    _ request: RangeRequest, _ client: BlockingClient, _ output: KeyValueOutput, isProtobuf: Bool
  ) throws(ClientError) {
    var request = request
    // To a server, a negative limit is no limit. To `readRange`, it is one that has been reached.
    request.limit = max(request.limit, 0)
    let keeps = isProtobuf || output.format == .table
    var (kept, header, hasPrinted) = ([KeyValue](), ResponseHeader(), false)
    let summary = try client.readRange(request) { pairs in
      if keeps {
        kept += pairs
      } else {
        output.chunk(pairs, header: exchange(&hasPrinted, with: true) ? nil : header)
      }
      return true
    } begin: {
      header = $0
    }
    guard var response = summary else { return }
    response.kvs = kept
    if isProtobuf { return StandardOutput.write(response) }
    hasPrinted ? output.endOfChunks(response) : output.range(response)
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
    (request.minCreateRevision, request.maxCreateRevision) = try bounds(line, .minCreateRev, .maxCreateRev, "CreateRev")
    (request.minModRevision, request.maxModRevision) = try bounds(line, .minModRev, .maxModRev, "ModRev")
    return request
  }

  /// The bounds of a revision filter. A value below 1 is no bound. `name` is part of etcdctl's error message.
  private static func bounds(
    _ line: ParsedLine, _ lowerFlag: FlagName, _ upperFlag: FlagName, _ name: String
  ) throws(Failure) -> (Int64, Int64) {
    let lower = max(try line.number(lowerFlag) ?? 0, 0)
    let upper = max(try line.number(upperFlag) ?? 0, 0)
    guard upper == 0 || lower <= upper else { throw .feature("getMin\(name)(=\(lower)) > getMax\(name)(=\(upper))") }
    return (lower, upper)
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
