// One thread of a measurement, and its implementation over sockets.

protocol LoadThread {
  func run(seconds: Double, interval: Double?, seed: UInt64) throws -> LoadResult
  /// Runs the load without a result, and leaves no request in flight.
  func warmUp(seconds: Double, seed: UInt64) throws
}

struct ClientThread<Wire: ServerWire>: LoadThread {
  let client: LoadClient<Wire>
  /// Nil for a closed loop.
  let rate: Double?
  let waiting: Waiting
  /// Whether it waits for responses that are too late to count.
  var drains: Bool

  // A call through `LoadThread` hides the wire's type, so every request would otherwise look up its metadata.
  @specialized(where Wire == NativeWire) @specialized(where Wire == GRPCWire) @specialized(where Wire == RedisWire)
  func run(seconds: Double, interval: Double?, seed: UInt64) throws -> LoadResult {
    let (length, interval) = (UInt64(seconds * 1e9), interval.map { UInt64($0 * 1e9) })
    guard let rate else { return try ClosedLoop.run(client, .duration(nanoseconds: length), interval: interval) }
    var loop = OpenLoop(client, rate: rate, nanoseconds: length, seed: seed, interval: interval)
    loop.waiting = waiting
    let result = try loop.run()
    if drains { try loop.drain() }
    return result
  }

  func warmUp(seconds: Double, seed: UInt64) throws {
    var thread = self
    thread.drains = true
    _ = try thread.run(seconds: seconds, interval: nil, seed: seed)
  }
}
