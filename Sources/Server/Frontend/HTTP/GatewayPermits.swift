// Limits the gateway's concurrent calls to --max-concurrent-streams. etcd's gateway sends the calls of all its clients
// over one connection to its own server, so they wait when that connection is at its stream limit.
import NeedletailTransport
import Synchronization

/// A counting semaphore, shared by all reactors.
package final class GatewayPermits: Sendable {
  private let free: Atomic<Int>

  package init(_ count: Int) { free = Atomic(count) }

  func take() -> GatewayPermit? {
    var found = free.load(ordering: .relaxed)
    while found > 0 {
      let (isTaken, now) = free.weakCompareExchange(expected: found, desired: found - 1, ordering: .relaxed)
      if isTaken { return GatewayPermit(self) }
      found = now
    }
    return nil
  }

  fileprivate func giveBack() { free.wrappingAdd(1, ordering: .relaxed) }
}

/// A call's permit, which is returned on deinit.
final class GatewayPermit {
  private let places: GatewayPermits

  fileprivate init(_ places: GatewayPermits) { self.places = places }
  deinit { places.giveBack() }
}

/// A reactor's calls that wait for a permit, oldest first. Some may have ended meanwhile.
struct GatewayQueue {
  fileprivate var calls: ArraySlice<ReplyAddress> = []
  /// When to poll again. Other reactors return permits without notifying this one.
  fileprivate(set) var lookBy_ns = UInt64.max
  fileprivate static let pause_ns: UInt64 = 5_000_000
}

extension HTTPFrontend {
  /// Starts a call once enough of its request has arrived, or queues it for a permit.
  mutating func begin(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    calls.start(exchange.rpc)
    exchange.pending = CallPast(since_ns: exchange.startedAt_ns)
    // The request's body has taken so long.
    exchange.pending.add(.send, until: calls.now_ns)
    guard let places = calls.context.http.places else { return serve(&calls, connection, exchange) }
    if queue.calls.isEmpty, let place = places.take() {
      exchange.place = place
      return serve(&calls, connection, exchange)
    }
    exchange.phase = .queued
    exchange.pending.awaited = .queue
    connection.pointee.beginWait()
    queue.calls.append(address(&calls, connection, exchange))
    queue.lookBy_ns = min(queue.lookBy_ns, calls.now_ns + GatewayQueue.pause_ns)
  }

  mutating func turn(_ calls: inout Calls, _ table: inout ConnectionTable) {
    if _slowPath(calls.now_ns >= deadlines.lookBy_ns) { expireCalls(&calls, &table) }
    if _slowPath(leaderStreams != nil) { endLeaderStreams(&calls, &table) }
    guard !queue.calls.isEmpty, let places = calls.context.http.places else { return }
    while let address = queue.calls.first {
      if let connection = table.find(slot: address.slot, generation: address.generation),
        let exchange = HTTPConnection.of(connection)?.exchange, exchange.number == address.stream,
        case .queued = exchange.phase
      {
        guard let place = places.take() else { return queue.lookBy_ns = calls.now_ns + GatewayQueue.pause_ns }
        exchange.place = place
        leaveQueue(connection, exchange)
        serve(&calls, connection, exchange)
        if connection.pointee.isProducing { connection.pointee.pauseUntilDrained() }
        table.touch(connection)
      }
      queue.calls.removeFirst()
    }
    queue = GatewayQueue()
  }

  /// Ends the wait for a permit, and resumes the input that was held back.
  func leaveQueue(_ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    exchange.phase = .waiting
    connection.pointee.endWait()
    connection.pointee.release()
  }
}
