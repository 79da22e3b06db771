// How many calls the gateway has under way at a time, where --max-concurrent-streams says so. etcd's gateway makes the
// calls of all its clients over one connection to its own server, and has them wait where that has no stream left.
import NeedletailTransport
import Synchronization

/// One for all reactors.
package final class GatewayPlaces: Sendable {
  private let free: Atomic<Int>

  package init(_ count: Int) { free = Atomic(count) }

  func take() -> GatewayPlace? {
    var found = free.load(ordering: .relaxed)
    while found > 0 {
      let (isTaken, now) = free.weakCompareExchange(expected: found, desired: found - 1, ordering: .relaxed)
      if isTaken { return GatewayPlace(self) }
      found = now
    }
    return nil
  }

  fileprivate func giveBack() { free.wrappingAdd(1, ordering: .relaxed) }
}

/// A call's, for as long as it exists.
final class GatewayPlace {
  private let places: GatewayPlaces

  fileprivate init(_ places: GatewayPlaces) { self.places = places }
  deinit { places.giveBack() }
}

/// A reactor's calls that wait for a place, oldest first. Some may have gone meanwhile.
struct GatewayQueue {
  fileprivate var calls: ArraySlice<ReplyAddress> = []
  /// When to look again. Other reactors' calls end, too, and tell nobody.
  fileprivate(set) var lookBy_ns = UInt64.max
  fileprivate static let pause_ns: UInt64 = 5_000_000
}

extension HTTPFrontend {
  /// Begins a call whose request is there, as far as it must be, or has it wait for its place.
  mutating func begin(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    guard let places = calls.context.http.places else { return serve(&calls, connection, exchange) }
    if queue.calls.isEmpty, let place = places.take() {
      exchange.place = place
      return serve(&calls, connection, exchange)
    }
    exchange.phase = .queued
    connection.pointee.deferAnswer()
    queue.calls.append(address(&calls, connection, exchange, requestBytes: 0))
    queue.lookBy_ns = min(queue.lookBy_ns, calls.now_ns + GatewayQueue.pause_ns)
  }

  mutating func turn(_ calls: inout Calls, _ table: inout ConnectionTable) {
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

  /// What was held behind the request goes on.
  func leaveQueue(_ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    exchange.phase = .waiting
    connection.pointee.deferredAnswers -= 1
    connection.pointee.release()
  }
}
