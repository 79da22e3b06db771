// Names the connections with the most recent traffic after a slow request or a slow commit. The requests that cause a stall
// are often fast themselves, so the log of slow requests has only their victims.
import Logging
import NeedletailServices
import NeedletailSystem
import NeedletailTransport
import Synchronization

/// The three connections with the most bytes, the busiest first.
struct BusyClients {
  private(set) var list: [(activity: ClientActivity, traffic: Traffic)] = []

  mutating func add(_ activity: @autoclosure () -> ClientActivity, _ traffic: Traffic) {
    guard traffic.byteCount > (list.count == 3 ? list[2].traffic.byteCount : 0) else { return }
    if list.count == 3 { list.removeLast() }
    list.insert((activity(), traffic), at: list.count { $0.traffic.byteCount >= traffic.byteCount })
  }

  mutating func add(_ others: BusyClients) { for (activity, traffic) in others.list { add(activity, traffic) } }

  var fields: Logger.Metadata {
    var fields: Logger.Metadata = [:]
    for (i, (activity, traffic)) in list.enumerated() {
      let prefix = "client\(i + 1)_"
      fields.merge(activity.name.fields(prefix: prefix)) { $1 }
      fields[prefix + "received_bytes"] = .number(traffic.receivedBytes)
      fields[prefix + "sent_bytes"] = .number(traffic.sentBytes)
      if !activity.key.isEmpty { fields[prefix + "key"] = "\(activity.key)" }
    }
    return fields
  }
}

/// Collects one list from all reactors. They notice a new survey by themselves, within a second.
final class ClientSurveys: Sendable {
  private struct State {
    var missingReactors = 0
    var clients = BusyClients()
    var nextAllowed_ns: UInt64 = 0
  }

  private let reactors: Int
  private let state = Guarded(State())
  let number = Atomic<UInt64>(0)

  init(reactors: Int) { self.reactors = reactors }

  /// Does nothing during a survey, and for 10 s after it.
  func begin(now_ns: UInt64) {
    state.withLock {
      guard $0.missingReactors == 0, now_ns >= $0.nextAllowed_ns else { return }
      $0.missingReactors = reactors
      number.wrappingAdd(1, ordering: .relaxed)
    }
  }

  /// Each reactor calls it once for each survey. The last one gets the result.
  func respond(_ clients: BusyClients, now_ns: UInt64) -> BusyClients? {
    state.withLock {
      $0.clients.add(clients)
      $0.missingReactors -= 1
      guard $0.missingReactors == 0 else { return nil }
      $0.nextAllowed_ns = now_ns + 10_000_000_000
      return exchange(&$0.clients, with: BusyClients())
    }
  }
}

/// One reactor's part. Marks every 5 s make each survey cover the last 5 to 10 s.
struct ClientSampler {
  private var nextMark_ns: UInt64 = 0
  /// Of the connections that have closed in the last period, and in this one.
  private var closed = (older: BusyClients(), newer: BusyClients())
  private var survey: UInt64 = 0
  private var slowApplies: UInt64 = 0

  mutating func noteClosed(_ connection: ConnectionPointer) {
    closed.newer.add(connection.pointee.client, connection.pointee.recentTraffic)
  }

  mutating func turn(_ context: FrontendContext, _ table: inout ConnectionTable, hasSlowRequest: Bool, now_ns: UInt64) {
    let (surveys, applies) = (context.surveys, context.server.status.slowApplies.load(ordering: .relaxed))
    if exchange(&slowApplies, with: applies) != applies || hasSlowRequest { surveys.begin(now_ns: now_ns) }
    let latest = surveys.number.load(ordering: .relaxed)
    if exchange(&survey, with: latest) != latest, let all = surveys.respond(busiest(&table), now_ns: now_ns),
      !all.list.isEmpty
    {
      context.logger.warning("busiest clients", metadata: all.fields)
    }
    guard now_ns >= nextMark_ns else { return }
    (nextMark_ns, closed) = (now_ns + 5_000_000_000, (closed.newer, BusyClients()))
    var slot = 0
    while let connection = table.occupied(from: &slot) { connection.pointee.markTraffic() }
  }

  private func busiest(_ table: inout ConnectionTable) -> BusyClients {
    var (clients, slot) = (closed.older, 0)
    clients.add(closed.newer)
    while let connection = table.occupied(from: &slot) {
      clients.add(connection.pointee.client, connection.pointee.recentTraffic)
    }
    return clients
  }
}
