// Connections that other threads have made ready for the consensus thread. Those threads may outlive it: what comes too late is
// closed, and wakes nobody.
import NeedletailMember
import NeedletailThreads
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
      // Under the lock: what is woken is there until `end`.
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

  /// Nobody takes any more.
  func end() { state.withLock { $0 = ([], true) } }
}
