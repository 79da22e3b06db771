// Queries Redis. Its quota is `maxmemory`: beyond it Redis rejects writes or evicts other keys.

struct RedisInspector: TargetInspector {
  let server: RunningServer

  /// Scans the whole keyspace, in steps that do not block the server.
  func keys(under prefix: String, limit: Int) throws -> [[UInt8]] {
    let channel = try connect()
    defer { withExtendedLifetime(channel) {} }
    let pattern = prefix.map { "*?[]\\".contains($0) ? "\\\($0)" : "\($0)" }.joined() + "*"
    var (cursor, keys) = ("0", Set<[UInt8]>())
    repeat {
      let parts = try RedisWire.elements(call(["SCAN", cursor, "MATCH", pattern, "COUNT", "1000"], channel))
      guard parts.count == 2 else { throw BenchError("the response to SCAN has \(parts.count) elements") }
      cursor = String(decoding: parts[0], as: UTF8.self)
      keys.formUnion(try RedisWire.elements(parts[1]).map(Array.init))
    } while cursor != "0" && keys.count < limit
    return Array(keys.sorted { $0.lexicographicallyPrecedes($1) }.prefix(limit))
  }

  func space() -> TargetSpace {
    let fields = (try? memoryFields()) ?? [:]
    var space = TargetSpace(usedBytes: max(0, fields["used_memory"] ?? 0), keepsHistory: false)
    if let limit = fields["maxmemory"] { space.quota = limit > 0 ? .bytes(limit) : .unlimited }
    return space
  }

  private func memoryFields() throws -> [String: Int] {
    let channel = try connect()
    defer { withExtendedLifetime(channel) {} }
    var fields: [String: Int] = [:]
    for line in String(decoding: try call(["INFO", "memory"], channel), as: UTF8.self).split(
      whereSeparator: \.isNewline)
    {
      let parts = line.split(separator: ":")
      if parts.count == 2 { fields[String(parts[0])] = Int(parts[1]) }
    }
    return fields
  }

  private func connect() throws -> Channel {
    let access = try server.access()
    return try ServerConnection<RedisWire>(access, access.addresses[0], depth: 1).channel
  }

  /// The response is valid until the channel's next call.
  private func call(_ words: [String], _ channel: Channel) throws -> UnsafeRawBufferPointer {
    channel.output.append(RedisWire.command(words))
    while true {
      try channel.expectMore()
      guard let response = try RedisWire.reply(channel.unparsed) else { continue }
      channel.consume(response.byteCount)
      guard response.status == 0 else { throw response.failure }
      return response.body
    }
  }
}
