// What has passed between this member and each other, for the metrics.
import NeedletailThreads
import Synchronization

package final class PeerFigures: Sendable {
  package let id: UInt64
  package let isActive = Atomic<Bool>(false)
  package let sentBytes = Atomic<UInt64>(0)
  package let receivedBytes = Atomic<UInt64>(0)
  /// Messages that could not be sent.
  package let failures = Atomic<UInt64>(0)
  package let disconnections = Atomic<UInt64>(0)
  /// The consensus thread records.
  package let roundTrips = LatencyHistogram(.roundTrip)

  package init(_ id: UInt64) { self.id = id }

  deinit { roundTrips.free() }
}

package final class PeerBoard: Sendable {
  private let known = Guarded<[PeerFigures]>([])

  package init() {}

  /// Of members that were removed, nothing is told any more.
  package var all: [PeerFigures] { known.withLock { $0 } }

  package subscript(id: UInt64) -> PeerFigures? { all.first { $0.id == id } }

  func keep(_ ids: [UInt64]) {
    known.withLock { known in known = ids.sorted().map { id in known.first { $0.id == id } ?? PeerFigures(id) } }
  }
}
