// What a replica's threads share: the events for its core, and its metrics.
import NeedletailSystem
import Synchronization

package final class ReplicaBoard: Sendable {
  package let isConnected = Atomic(false)
  package let copies = Atomic<UInt64>(0)
  /// See `ReplicaView.confirmed_ns`.
  package let confirmed_ns = Atomic<UInt64>(0)
  private let events = Guarded<[ReplicaEvent]>([])

  func post(_ event: ReplicaEvent) { events.withLock { $0.append(event) } }

  func takeEvents() -> [ReplicaEvent] {
    events.withLock { events in
      defer { events = [] }
      return events
    }
  }
}

extension MemberInbox {
  /// Queues an event of the apply thread or of the base copy's file. Only for a replica.
  package func report(_ event: ReplicaEvent) {
    status.replica?.post(event)
    wake()
  }
}
