// A client stream as its sender sees it: the address, and how many of the sent bytes the client has read.
//
// The frontend that owns the connection shares it with the sending thread. The sender counts the bytes that it posts,
// and the frontend counts those that have left the connection's buffers. A sender that is too far ahead sets the paused
// flag and then checks the count again. The frontend updates the count and then checks the flag. At least one sees the
// other's write, so no wakeup is lost.
import NeedletailMessages
import Synchronization

package final class ResponseStream: Sendable {
  package let address: ReplyAddress
  /// The posted bytes that have left the connection's buffers.
  private let taken = Atomic<Int>(0)
  private let paused = Atomic<Bool>(false)

  package init(_ address: ReplyAddress) { self.address = address }

  /// The total since the stream opened.
  package var consumedBytes: Int { taken.load(ordering: .acquiring) }

  /// Asks the frontend to notify the sender when more bytes leave.
  package func pause() {
    paused.store(true, ordering: .sequentiallyConsistent)
    atomicMemoryFence(ordering: .sequentiallyConsistent)
  }

  package func resume() { paused.store(false, ordering: .relaxed) }

  /// Called by the frontend when `count` more bytes have left. True if the sender must be notified.
  package func take(_ count: Int) -> Bool {
    taken.wrappingAdd(count, ordering: .sequentiallyConsistent)
    atomicMemoryFence(ordering: .sequentiallyConsistent)
    return paused.load(ordering: .relaxed)
  }
}
