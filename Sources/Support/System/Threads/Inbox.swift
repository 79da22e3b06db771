// A thread's inbox. Any thread posts messages, and the owner takes all of them at once, in each sender's order.
// `MPSCQueue` explains why none is lost.
import Glibc

/// Sendable: the queue and the parker are thread-safe, and messages are Sendable.
@usableFromInline
package final class Inbox<Message: Sendable>: @unchecked Sendable {
  /// Allocated with malloc, so a message may need at most 16-byte alignment.
  @usableFromInline
  struct Node {
    /// The queue's link, which must come first.
    var link: UInt = 0
    @usableFromInline let message: Message

    @usableFromInline
    init(_ message: Message) { self.message = message }
  }

  @usableFromInline let queue = MPSCQueue()
  private let parker = Parker()

  package init() {}

  deinit {
    queue.leave()
    _ = takeAll()
    queue.free()
  }

  /// Any thread; never blocks.
  @inlinable
  package func post(_ message: Message) {
    guard offer(message) else { fatalError("out of memory for a message") }
  }

  /// Like `post`, but returns false if the allocation fails.
  @inlinable
  package func offer(_ message: Message) -> Bool {
    guard let memory = malloc(MemoryLayout<Node>.size) else { return false }
    memory.bindMemory(to: Node.self, capacity: 1).initialize(to: Node(message))
    if queue.push(memory) { wake() }
    return true
  }

  /// Ends the owner's wait, even if there are no messages.
  @usableFromInline
  package func wake() { parker.wake() }

  /// Owner only. Returns when there are messages, after `wake`, or when `monotonicNanoseconds` reaches `until_ns`.
  package func wait(until_ns: UInt64 = .max) {
    // A `sleep` may already have consumed the wakeup for the queued messages.
    if queue.isEmpty { parker.sleep(until_ns: until_ns) }
  }

  /// Owner only. Like `wait`, but only a new wakeup ends it early. Messages that are already queued stay queued.
  package func sleep(until_ns: UInt64) { parker.sleep(until_ns: until_ns) }

  /// Owner only. All messages posted so far, oldest first.
  @inlinable
  package func takeAll() -> [Message] {
    var messages: [Message] = []
    var next = queue.takeAll()
    while let memory = next {
      next = MPSCQueue.next(after: memory)
      messages.append(memory.assumingMemoryBound(to: Node.self).move().message)
      free(memory)
    }
    return messages
  }
}
