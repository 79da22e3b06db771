// A closed loop: each response is followed by the next request in its slot.

/// How the closed loop ends.
enum LoadLimit {
  /// Every record once, in order.
  case everyRecord
  case duration(nanoseconds: UInt64)
  case until(Signal)
  /// Runs each connection's operations until the closure returns nil. Reads are summed into the checksum instead of
  /// being verified.
  case script((_ connection: Int) -> ServerOperation?)
}

struct ClosedLoop<Wire: ServerWire> {
  private let limit: LoadLimit
  private var result: LoadResult
  private var issued: UInt64 = 0
  private var inFlight = 0

  /// `interval` is the length of each interval of the time series, if one is recorded.
  static func run(_ client: LoadClient<Wire>, _ limit: LoadLimit, interval: UInt64? = nil) throws -> LoadResult {
    var loop = ClosedLoop(limit: limit, result: LoadResult(start: nanoseconds(), interval: interval))
    try loop.run(client)
    return loop.result
  }

  private mutating func run(_ client: LoadClient<Wire>) throws {
    client.now = result.start
    if case .script = limit { client.checksum = 0 }
    for number in 0..<client.connectionCount {
      for slot in 0..<client.depth {
        if let operation = next(client, number) { client.issue(operation, number, slot: slot, at: client.now) }
      }
      try client.flush(number)
    }
    while inFlight > 0 {
      let isActive = try client.wait(nanoseconds: 10_000_000_000) { number, slot, isSuccess in
        result.record(slot.operation.step, since: slot.since, now: client.now, isSuccess: isSuccess)
        if slot.isMiss { result.misses += 1 }
        inFlight -= 1
        return next(client, number)
      }
      guard isActive else { throw BenchError("no response for 10 s with \(inFlight) requests in flight") }
    }
    (result.nanoseconds, result.checksum) = (client.now &- result.start, client.checksum ?? 0)
  }

  /// The request for a free slot of a connection. Nil once the loop has reached its limit.
  @inline(__always)
  private mutating func next(_ client: LoadClient<Wire>, _ number: Int) -> ServerOperation? {
    var operation = client.source.next()
    switch limit {
    case .everyRecord:
      guard issued < client.source.records else { return nil }
      operation.id = issued
    case .duration(let length): guard client.now &- result.start < length else { return nil }
    case .until(let flag): guard !flag.isSet else { return nil }
    case .script(let script):
      guard let scripted = script(number) else { return nil }
      operation = scripted
    }
    guard client.admits(operation) else {
      result.reachedWriteLimit = true
      return nil
    }
    issued += 1
    inFlight += 1
    return operation
  }
}
