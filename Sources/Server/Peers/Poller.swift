// What the consensus thread waits for: signals of other threads and of the log, and the sockets of other members.
import CNeedletail
import Glibc
import NeedletailMember

/// An eventfd that wakes the poller. It stays open for as long as any thread can send it.
final class Signal: Sendable {
  let descriptor: Int32

  init() throws(RecoveryError) {
    descriptor = nt_eventfd()
    guard descriptor >= 0 else { throw .system(operation: "create", path: "eventfd", code: -descriptor) }
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  func send() { nt_eventfd_signal(descriptor) }
}

final class Poller {
  /// The tag of all signals: whoever is woken looks at all that they may mean.
  static var signal: UInt64 { 0 }

  private let epoll = nt_epoll_create()
  private static var eventsMax: Int { 128 }
  private let events = UnsafeMutablePointer<epoll_event>.allocate(capacity: Poller.eventsMax)

  /// `signals`: eventfds. They are never read: each signal ends the wait that is under way, or the next one.
  init(signals: [Int32]) throws(RecoveryError) {
    guard epoll >= 0 else { throw .system(operation: "create", path: "epoll", code: -epoll) }
    for descriptor in signals where descriptor >= 0 {
      let code = nt_epoll_add(epoll, descriptor, EPOLLIN.rawValue | EPOLLET.rawValue, Poller.signal)
      guard code == 0 else { throw .system(operation: "watch", path: "eventfd", code: -code) }
    }
  }

  deinit {
    if epoll >= 0 { close(epoll) }
    events.deallocate()
  }

  /// A socket is told of for as long as it has anything to read. False where the kernel refuses.
  func add(_ descriptor: Int32, tag: UInt64) -> Bool { nt_epoll_add(epoll, descriptor, EPOLLIN.rawValue, tag) == 0 }

  /// Whether it is told of, too, while it has room to write.
  func set(_ descriptor: Int32, tag: UInt64, awaitsRoom: Bool) -> Bool {
    nt_epoll_modify(epoll, descriptor, EPOLLIN.rawValue | (awaitsRoom ? EPOLLOUT.rawValue : 0), tag) == 0
  }

  func remove(_ descriptor: Int32) { _ = nt_epoll_remove(epoll, descriptor) }

  /// What is ready, until the next call. A limit below 0 is none.
  func wait(atMost_ms: Int32) -> UnsafeBufferPointer<epoll_event> {
    let count = nt_epoll_wait(epoll, events, Int32(Poller.eventsMax), atMost_ms)
    return UnsafeBufferPointer(start: events, count: max(0, Int(count)))
  }
}
