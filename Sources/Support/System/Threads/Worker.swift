// A thread with an inbox. Any thread posts messages, and the worker takes them in batches until it is stopped.
import Synchronization

/// Sendable: the inbox and the flag are thread-safe. The rest belongs to the thread, or to the caller of `start` and
/// `stop`.
@usableFromInline
package final class Worker<Message: Sendable>: @unchecked Sendable {
  private let name: String
  private let niceness: Int32
  @usableFromInline let inbox = Inbox<Message>()
  private let isStopRequested = Atomic<Bool>(false)
  private var thread: Thread?
  /// The batch with the last messages posted before the stop has been taken. Belongs to the thread.
  private var isLast = false

  /// For `name` and `niceness`, see `Thread`.
  package init(_ name: String, niceness: Int32 = 0) {
    self.name = name
    self.niceness = niceness
  }

  package func start(_ run: @escaping @Sendable () -> Void) throws(ThreadError) {
    thread = try Thread(name, niceness: niceness, run)
  }

  /// Stops the thread once it has taken the messages posted so far, and joins it. Returns the messages that arrived too
  /// late.
  @discardableResult
  package func stop() -> [Message] {
    isStopRequested.store(true, ordering: .releasing)
    inbox.wake()
    thread?.join()
    inbox.queue.leave()
    return inbox.takeAll()
  }

  // MARK: Any thread

  package var isStopping: Bool { isStopRequested.load(ordering: .acquiring) }

  /// Never blocks.
  @inlinable
  package func post(_ message: Message) { inbox.post(message) }

  /// Like `post`, but returns false if the allocation fails.
  @inlinable
  package func offer(_ message: Message) -> Bool { inbox.offer(message) }

  // MARK: The thread

  /// Waits for messages, at most until `monotonicNanoseconds` reaches `until_ns`, and returns them oldest first. The
  /// result may be empty. Nil once the worker has stopped.
  @inlinable
  package func next(until_ns: UInt64 = .max) -> [Message]? { wait(until_ns: until_ns) ? inbox.takeAll() : nil }

  /// The posted messages, without waiting. For an owner that has not started the thread.
  package func takeWaiting() -> [Message] { inbox.takeAll() }

  @usableFromInline
  func wait(until_ns: UInt64) -> Bool {
    assertOnThread()
    if isLast { return false }
    if !isStopping { inbox.wait(until_ns: until_ns) }
    // Read the flag before taking the messages, so that the batch includes all that were posted before the stop.
    isLast = isStopping
    return true
  }

  /// Sleeps for `ns` and leaves messages queued. Returns false early if the worker is stopping.
  package func pause(ns: UInt64) -> Bool {
    assertOnThread()
    let deadline_ns = monotonicNanoseconds() + ns
    while !isStopping {
      guard monotonicNanoseconds() < deadline_ns else { return true }
      inbox.sleep(until_ns: deadline_ns)
    }
    return false
  }

  /// Asserts that the caller is the worker's thread. Free in release builds.
  @inlinable @inline(__always)
  package func assertOnThread() { inbox.queue.assertConsumer() }
}
