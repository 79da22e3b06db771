// Passes established connections from other threads to the consensus thread. Those threads may outlive it, so a
// connection that arrives after `end` is closed without a wakeup.
import NeedletailMember
import NeedletailSystem
import Synchronization

final class PeerArrivals: Sendable {
  enum Arrival: Sendable {
    case dialed(PeerLine, Result<PeerConnection, PeerError>)
    case accepted(PeerConnection)
  }

  private let state = Guarded((list: [Arrival](), isOver: false))
  private let hasNews = Atomic(false)
  private let wake: @Sendable () -> Void

  init(wake: @escaping @Sendable () -> Void) { self.wake = wake }

  func post(_ arrival: Arrival) {
    state.withLock { state in
      guard !state.isOver else { return }
      state.list.append(arrival)
      hasNews.store(true, ordering: .releasing)
      // Wake under the lock, because the target is valid only until `end`.
      wake()
    }
  }

  func take() -> [Arrival] {
    guard hasNews.load(ordering: .acquiring) else { return [] }
    return state.withLock { state in
      hasNews.store(false, ordering: .relaxed)
      defer { state.list = [] }
      return state.list
    }
  }

  /// Closes the pending connections and all that arrive later.
  func end() { state.withLock { $0 = ([], true) } }
}
