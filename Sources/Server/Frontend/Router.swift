// A reactor's handler. It detects each connection's protocol from the first bytes, and passes the connection's events
// to that protocol's frontend.
import Glibc
import Logging
import NeedletailMember
import NeedletailServices
import NeedletailSystem
import NeedletailTransport

package struct Router: Handler {
  var calls: Calls
  var native: NativeFrontend
  var http: HTTPFrontend
  var grpc: GRPCFrontend
  private var tunnels = HTTPTunnels()
  private var deliveries = DeliveryQueue()
  private var sampler = ClientSampler()
  private(set) var departed = DepartedClients()
  private var choresDue_ns: UInt64 = 0

  /// Call this and `close` on the reactor's thread.
  package init(_ context: FrontendContext, reactor: Int, metrics: ThreadMetrics) throws(ReactorError) {
    var grpc = GRPCFrontend(context.http2, context.memory)
    do throws(ReactorError) { calls = try Calls(context, reactor: reactor, metrics: metrics) } catch {
      grpc.free()
      throw error
    }
    self.grpc = grpc
    native = NativeFrontend(context)
    http = HTTPFrontend(context)
  }

  /// Serves one reactor's connections until it is stopped. `started` receives the transport's name. The loop is started
  /// here because it is specialized for its handler, and can inline the handler's methods only in their module.
  package static func serve(
    _ context: FrontendContext, metrics: ThreadMetrics, kind: ReactorKind, group: ReactorGroup, index: Int,
    listeners: [Int32], limits: ReactorLimits, started: (String) -> Void
  ) throws(ReactorError) {
    var router = try Router(context, reactor: index, metrics: metrics)
    defer { router.close() }
    try Reactor.run(
      kind, group: group, index: index, listeners: listeners, limits: limits, handler: &router, started: started)
  }

  package mutating func close() {
    native.free()
    http.free()
    grpc.free()
    calls.free()
  }

  // MARK: - Batches

  package mutating func beginBatch() {
    calls.beginBatch()
    grpc.beginBatch(&calls)
  }

  package mutating func endBatch() {
    calls.endBatch()
    native.endBatch()
    grpc.endBatch(&calls)
  }

  package var wakeBy_ns: UInt64 {
    mutating get {
      guard deliveries.isEmpty, grpc.dueForHTTP.isEmpty else { return 0 }
      return min(
        min(calls.deadlines.lookBy_ns, calls.ranges.wakeBy_ns), http.wakeBy_ns,
        calls.disk.wakeBy_ns,
        min(calls.waiting.wakeBy_ns(calls.now_ns), calls.pacing.wakeBy_ns))
    }
  }

  package mutating func turn(_ table: inout ConnectionTable) {
    if !deliveries.isEmpty { deliver(&table) }
    if _slowPath(calls.disk.policy.isDue(calls.now_ns)) { calls.disk.updatePolicy(now_ns: calls.now_ns) }
    if _slowPath(!calls.waiting.isEmpty) { resumeReads(&table) }
    if _slowPath(!calls.disk.isEmpty) { resumeDiskReads(&table) }
    if _slowPath(calls.now_ns >= calls.ranges.wakeBy_ns) { resumeRanges(&table) }
    native.turn(&calls, &table)
    http.turn(&calls, &table)
    grpc.turn(&calls, &table)
    if _slowPath(!grpc.dueForHTTP.isEmpty) { tunnels.turn(&calls, &http, &grpc, &table) }
    if _slowPath(calls.now_ns >= choresDue_ns) { doChores(&table) }
  }

  @inline(never)
  private mutating func doChores(_ table: inout ConnectionTable) {
    choresDue_ns = calls.now_ns + 250_000_000
    calls.log.reportOmitted(now_ns: calls.now_ns)
    sampler.turn(calls.context, &table, hasSlowRequest: calls.log.takeHasSlowRequest(), now_ns: calls.now_ns)
    departed.age()
    assert(countsWaitingCalls(table))
  }

  // MARK: - Protocol dispatch

  package static var expectedMax: Int { getGroupLimit }

  package mutating func expect(_ arrivals: UnsafeBufferPointer<Arrival>) {
    native.expect(&calls, arrivals)
    grpc.previewed.find(&calls, arrivals)
  }

  package mutating func receive(_ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer) -> Int {
    // Tested separately, to keep the path of a native get short.
    if case .native = connection.pointee.payload { return native.receive(&calls, connection, bytes) }
    return receiveOther(connection, bytes)
  }

  @inline(never)
  private mutating func receiveOther(_ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer) -> Int {
    switch connection.pointee.payload {
    case .native: native.receive(&calls, connection, bytes)
    case .http: http.receive(&calls, connection, bytes)
    case .grpc: grpc.receive(&calls, connection, bytes)
    case .undecided: decide(connection, bytes)
    }
  }

  /// Detects the protocol from the first bytes. Consumes nothing until they suffice.
  @inline(never)
  private mutating func decide(_ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer) -> Int {
    guard let first = bytes.first else { return 0 }
    switch Preface.match(bytes) {
    case .incomplete:
      return 0
    case .matched(let version):
      guard connection.pointee.allowsProtocol(.native) else { return end(connection, bytes) }
      guard servesRPCs(connection) else {
        native.reject(connection, .unimplemented, "only HTTP is served here")
        return bytes.count
      }
      connection.pointee.keep(.native(nil))
      connection.pointee.greet()
      guard native.greet(connection, version: version) else { return bytes.count }
      let rest = UnsafeRawBufferPointer(rebasing: bytes[Preface.byteCount...])
      return Preface.byteCount + native.receive(&calls, connection, rest)
    case .mismatched:
      // Every HTTP method is in capital letters, and empty lines may precede it.
      guard (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(first) || "\r\n".utf8.contains(first) else {
        native.reject(connection, .invalidArgument, "neither the native protocol nor HTTP")
        return bytes.count
      }
      return decideHTTP(connection, bytes)
    }
  }

  private mutating func decideHTTP(_ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer) -> Int {
    switch HTTP2Preface.match(bytes) {
    case .incomplete: return 0
    case .matched:
      guard servesRPCs(connection), connection.pointee.allowsProtocol(.http2), let session = grpc.open(connection)
      else {
        return end(connection, bytes)
      }
      connection.pointee.keep(.grpc(session))
      return grpc.begin(&calls, session, bytes)
    case .mismatched:
      guard connection.pointee.allowsProtocol(.http1) else { return end(connection, bytes) }
      connection.pointee.keep(.http(nil))
      return http.receive(&calls, connection, bytes)
    }
  }

  private func end(_ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer) -> Int {
    connection.pointee.finish()
    return bytes.count
  }

  /// Whether the connection's listener serves gRPC and the native protocol.
  private func servesRPCs(_ connection: ConnectionPointer) -> Bool {
    switch calls.context.http.roles.role(of: connection) {
    case .everything, .calls: return true
    case .http, .metrics: return false
    }
  }

  // MARK: - Deferred responses

  package mutating func complete(_ connection: ConnectionPointer?, _ reply: UnsafeMutablePointer<Mail>) {
    let address = reply.pointee.address
    // Drop the response if the call has already failed with an expired deadline.
    if address.ticket != 0, !calls.deadlines.end(address.ticket) { return }
    guard let connection else {
      // The connection has closed. Its streams were recorded as finished at that time.
      if !address.isStreamed {
        calls.finish(address, status: reply.pointee.status, responseBytes: reply.body.count)
      }
      return
    }
    switch connection.pointee.payload {
    case .native: native.complete(&calls, connection, reply)
    case .http: http.complete(&calls, connection, reply)
    case .grpc: grpc.complete(&calls, connection, reply)
    case .undecided: assertionFailure("an answer to a connection that has asked nothing")
    }
  }

  package mutating func delivered(_ object: AnyObject, _ table: inout ConnectionTable) {
    guard let delivery = object as? StreamDelivery else { return }
    deliveries.append(delivery)
    for address in delivery.unreadStreams {
      guard let connection = table.find(slot: address.slot, generation: address.generation) else { continue }
      calls.log.writeUnreadWatch(of: connection.pointee.client.name, now_ns: calls.now_ns)
    }
  }

  /// Writes stream messages to their connections, within a time limit per turn. One change can produce tens of
  /// thousands of messages, which must not delay responses.
  private mutating func deliver(_ table: inout ConnectionTable) {
    let end_ns = monotonicNanoseconds() + DeliveryQueue.turn_ns
    while let (delivery, range) = deliveries.next() {
      let items = delivery.items[range]
      guard let stream = items.first?.stream else { continue }
      calls.server.delivered(eventCount: items.reduce(0) { $0 + $1.eventCount })
      if let connection = table.find(slot: stream.address.slot, generation: stream.address.generation) {
        table.touch(connection)
        connection.pointee.deferredResponses -= items.reduce(0) { $0 + $1.requestsConsumed }
        deliver(items, of: delivery, connection)
      }
      if monotonicNanoseconds() >= end_ns { return }
    }
  }

  private mutating func deliver(
    _ items: ArraySlice<StreamDelivery.Item>, of delivery: StreamDelivery, _ connection: ConnectionPointer
  ) {
    switch connection.pointee.payload {
    case .native: native.deliver(&calls, connection, items, of: delivery)
    case .http: http.deliver(&calls, connection, items, of: delivery)
    case .grpc: grpc.deliver(&calls, connection, items, of: delivery)
    case .undecided: assertionFailure("a message on a stream that nobody opened")
    }
  }

  package mutating func drained(_ connection: ConnectionPointer) {
    switch connection.pointee.payload {
    case .native: native.drained(&calls, connection)
    case .http: http.drained(&calls, connection)
    case .grpc: grpc.drained(&calls, connection)
    case .undecided: break
    }
  }

  // MARK: - Moves between reactors

  package mutating func detach(_ connection: ConnectionPointer) -> Bool {
    switch connection.pointee.payload {
    case .native: NativeStreams.of(connection)?.entries.isEmpty ?? true
    case .grpc(let session): grpc.detach(&calls, session)
    case .http, .undecided: false
    }
  }

  package mutating func attach(_ connection: ConnectionPointer) {
    grpc.session(connection)?.attach(connection, grpc.http2)
  }

  // MARK: - Shutdown and closing

  /// Parked calls have been failed already: see `Node.endWaitingCalls`.
  package mutating func stopping(_ connection: ConnectionPointer) -> Bool {
    calls.waiting.hurry(by: calls.now_ns + 200_000_000)
    for range in calls.ranges.waiting(on: connection) { abort(range, .stopped) }
    return switch connection.pointee.payload {
    case .native: native.stopping(&calls, connection)
    case .http: http.stopping(&calls, connection)
    case .grpc: grpc.stopping(&calls, connection)
    case .undecided: false
    }
  }

  package mutating func gracePeriodExpired(_ connection: ConnectionPointer) {
    switch connection.pointee.payload {
    case .native: native.gracePeriodExpired(&calls, connection)
    case .http: http.gracePeriodExpired(&calls, connection)
    case .grpc: grpc.gracePeriodExpired(&calls, connection)
    case .undecided: break
    }
  }

  package mutating func abandoned(_ connection: ConnectionPointer, _ reason: AbandonReason) {
    if reason == .left { calls.server.stopReading(forConnectionOf: calls.address(of: connection)) }
    switch connection.pointee.payload {
    case .native, .undecided: native.abandoned(&calls, connection, reason)
    case .http: http.abandoned(&calls, connection, reason)
    case .grpc: grpc.abandoned(&calls, connection, reason)
    }
  }

  package mutating func closed(_ connection: ConnectionPointer) {
    if connection.pointee.parkedCalls > 0 { calls.server.connectionClosed(calls.address(of: connection)) }
    if connection.pointee.deferredResponses > 0 {
      calls.disk.connectionClosed(connection)
      calls.waiting.connectionClosed(now_ns: calls.now_ns)
      calls.server.stopReading(forConnectionOf: calls.address(of: connection))
    }
    switch connection.pointee.payload {
    case .native:
      native.closed(&calls, connection)
      if connection.pointee.queuedCalls > 0 { departed.add(connection) }
    case .http: http.closed(&calls, connection)
    case .grpc:
      grpc.closed(&calls, connection)
      tunnels.closed(connection)
    case .undecided: break
    }
    sampler.noteClosed(connection)
  }

  // MARK: - Notices

  package mutating func notice(_ notice: ReactorNotice) {
    let logger = calls.context.logger
    switch notice {
    case .acceptFailed(let code):
      logger.error(
        "failed to accept connections", metadata: ["error": "\(ReactorError(call: "accept", code: code))"])
    case .connectionLimit(let limit):
      logger.warning("too many connections: rejecting new ones", metadata: ["limit": .number(limit)])
    case .cutOff(let count):
      logger.warning("closed connections with unfinished requests at shutdown", metadata: ["count": .number(count)])
    }
  }
}
