// Queries Redis. Its quota is `maxmemory`: beyond it Redis rejects writes or evicts other keys.

struct RedisInspector: TargetInspector {
  let address: Address

  /// Scans the whole keyspace, in steps that do not block the server. `prefix` has no glob characters.
  func hasKeys(under prefix: String) throws -> Bool {
    let connection = try TargetConnection(address)
    var cursor = "0"
    repeat {
      try send(["SCAN", cursor, "MATCH", prefix + "*", "COUNT", "1000"], connection)
      _ = try length(of: "*", connection)
      cursor = try string(connection)
      if try length(of: "*", connection) > 0 { return true }
    } while cursor != "0"
    return false
  }

  func space() -> TargetSpace {
    let fields = (try? memoryFields()) ?? [:]
    var space = TargetSpace(usedBytes: max(0, fields["used_memory"] ?? 0), keepsHistory: false)
    if let limit = fields["maxmemory"] { space.quota = limit > 0 ? .bytes(limit) : .unlimited }
    return space
  }

  private func memoryFields() throws -> [String: Int] {
    let connection = try TargetConnection(address)
    try send(["INFO", "memory"], connection)
    var fields: [String: Int] = [:]
    for line in try string(connection).split(whereSeparator: \.isNewline) {
      let parts = line.split(separator: ":")
      if parts.count == 2 { fields[String(parts[0])] = Int(parts[1]) }
    }
    return fields
  }

  private func send(_ words: [String], _ connection: TargetConnection) throws {
    let request = "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
    try connection.send(Array(request.utf8))
  }

  /// Reads the header of an array (`*`) or a bulk string (`$`).
  private func length(of kind: Character, _ connection: TargetConnection) throws -> Int {
    let line = try connection.line()
    guard line.first == kind, let length = UInt32(line.dropFirst()) else { throw BenchError("redis: \(line)") }
    return Int(length)
  }

  private func string(_ connection: TargetConnection) throws -> String {
    String(decoding: try connection.bytes(try length(of: "$", connection) + 2).dropLast(2), as: UTF8.self)
  }
}
