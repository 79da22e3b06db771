// Metrics of the traffic between this member and each peer.
import NeedletailSystem
import Synchronization

package final class PeerMetrics: Sendable {
  package let id: UInt64
  package let isActive = Atomic<Bool>(false)
  package let sentBytes = Atomic<UInt64>(0)
  package let receivedBytes = Atomic<UInt64>(0)
  /// Messages that could not be sent.
  package let failures = Atomic<UInt64>(0)
  package let disconnections = Atomic<UInt64>(0)
  /// Snapshots that this member holds open for the peer.
  package let snapshotsSending = Atomic<UInt64>(0)
  package let isReceivingSnapshot = Atomic<Bool>(false)
  /// The consensus thread records.
  package let roundTrips = LatencyHistogram(.roundTrip)

  package init(_ id: UInt64) { self.id = id }

  deinit { roundTrips.free() }
}

package final class PeerBoard: Sendable {
  private let known = Guarded<[PeerMetrics]>([])

  package init() {}

  /// Excludes removed members.
  package var all: [PeerMetrics] { known.withLock { $0 } }

  package subscript(id: UInt64) -> PeerMetrics? { all.first { $0.id == id } }

  func keep(_ ids: [UInt64]) {
    known.withLock { known in known = ids.sorted().map { id in known.first { $0.id == id } ?? PeerMetrics(id) } }
  }
}
