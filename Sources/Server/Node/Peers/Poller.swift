// The consensus thread's poller. It waits for signals from other threads and the WAL, and for the peer sockets.
import CNeedletail
import Glibc
import NeedletailMember
import NeedletailSystem

/// An eventfd that wakes the poller. It stays open for as long as any thread can send it.
final class Signal: Sendable {
  let descriptor: Int32

  init() throws(RecoveryError) {
    descriptor = nt_eventfd()
    guard descriptor >= 0 else { throw .system(operation: "create", path: "eventfd", code: -descriptor) }
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  func send() { nt_eventfd_signal(descriptor) }

  /// For a level-triggered wait, after the descriptor was reported readable.
  func clear() {
    var count: UInt64 = 0
    _ = read(descriptor, &count, 8)
  }
}

final class Poller {
  /// The tag of all signals. After a wakeup, the thread checks every possible source.
  static var signal: UInt64 { 0 }

  private let epoll = nt_epoll_create()
  private static var eventsMax: Int { 128 }
  private let events = UnsafeMutablePointer<epoll_event>.allocate(capacity: Poller.eventsMax)

  /// `signals` are eventfds. They are edge-triggered and never read: each signal ends the current wait or the next one.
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

  /// Registers a socket for reading, level-triggered. False if the kernel rejects it.
  func add(_ descriptor: Int32, tag: UInt64) -> Bool { nt_epoll_add(epoll, descriptor, EPOLLIN.rawValue, tag) == 0 }

  /// Sets whether the socket is also reported while it is writable.
  func set(_ descriptor: Int32, tag: UInt64, awaitsRoom: Bool) -> Bool {
    nt_epoll_modify(epoll, descriptor, EPOLLIN.rawValue | (awaitsRoom ? EPOLLOUT.rawValue : 0), tag) == 0
  }

  func remove(_ descriptor: Int32) { _ = nt_epoll_remove(epoll, descriptor) }

  /// Rounded up, so that the deadline has passed when the thread wakes.
  static func timeout_ms(until due_ns: UInt64?) -> Int32 {
    guard let due_ns else { return -1 }
    let now_ns = monotonicNanoseconds()
    return due_ns <= now_ns ? 0 : ClockOffset.timeout(ms: Int32(clamping: (due_ns - now_ns) / 1_000_000 + 1))
  }

  /// The ready events, valid until the next call. A negative timeout waits indefinitely.
  func wait(atMost_ms: Int32) -> UnsafeBufferPointer<epoll_event> {
    let count = nt_epoll_wait(epoll, events, Int32(Poller.eventsMax), atMost_ms)
    return UnsafeBufferPointer(start: events, count: max(0, Int(count)))
  }
}
