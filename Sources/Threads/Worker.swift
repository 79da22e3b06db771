// A thread with an inbox: what a part needs that works by itself. Any thread tells it things; it takes them in turns,
// until it is stopped.
import Synchronization

/// Sendable: the inbox and the flag are made for it; the rest belongs to the thread, or to the one who starts and
/// stops.
@usableFromInline
package final class Worker<Message: Sendable>: @unchecked Sendable {
  private let name: String
  private let niceness: Int32
  @usableFromInline let inbox = Inbox<Message>()
  private let hasToEnd = Atomic<Bool>(false)
  private var thread: Thread?
  /// Everything that came before the stop is taken. The thread's own.
  private var isLast = false

  /// `name` and `niceness`: as of a `Thread`.
  package init(_ name: String, niceness: Int32 = 0) {
    self.name = name
    self.niceness = niceness
  }

  package func start(_ run: @escaping @Sendable () -> Void) throws(ThreadError) {
    thread = try Thread(name, niceness: niceness, run)
  }

  /// Has the thread end when it has taken what was posted before, and waits for that. Gives what came too late.
  @discardableResult
  package func stop() -> [Message] {
    hasToEnd.store(true, ordering: .releasing)
    inbox.wake()
    thread?.join()
    inbox.queue.leave()
    return inbox.takeAll()
  }

  // MARK: Any thread

  package var isStopping: Bool { hasToEnd.load(ordering: .acquiring) }

  /// Never waits.
  @inlinable
  package func post(_ message: Message) { inbox.post(message) }

  /// The same; false where memory is refused.
  @inlinable
  package func offer(_ message: Message) -> Bool { inbox.offer(message) }

  // MARK: The thread

  /// What was posted, oldest first: waits for it, or until `monotonicNanoseconds` is there. Maybe nothing. Nil at the
  /// end.
  @inlinable
  package func next(until_ns: UInt64 = .max) -> [Message]? { wait(until_ns: until_ns) ? inbox.takeAll() : nil }

  /// What was posted, without waiting. For an owner that has not started the thread.
  package func takeWaiting() -> [Message] { inbox.takeAll() }

  @usableFromInline
  func wait(until_ns: UInt64) -> Bool {
    assertOnThread()
    if isLast { return false }
    if !isStopping { inbox.wait(until_ns: until_ns) }
    // Asked before the messages are taken: those that came before the stop are among them.
    isLast = isStopping
    return true
  }

  /// Sleeps so long; messages wait. False when the thread is to end, which ends the sleep.
  package func pause(ns: UInt64) -> Bool {
    assertOnThread()
    let deadline_ns = monotonicNanoseconds() + ns
    while !isStopping {
      guard monotonicNanoseconds() < deadline_ns else { return true }
      inbox.sleep(until_ns: deadline_ns)
    }
    return false
  }

  /// For whatever the thread alone may touch. Nothing in release builds.
  @inlinable @inline(__always)
  package func assertOnThread() { inbox.queue.assertConsumer() }
}
