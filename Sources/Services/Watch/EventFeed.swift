// From the apply thread to the watch hub: the changes of each commit, while anybody watches.
//
// Nobody watches: the apply thread pays one load before a commit and one after it. When the first watcher comes, the
// hub turns the feed on and then looks at the published revision. The apply thread publishes and then looks at the
// feed. Both orders are sequentially consistent, so a commit whose changes were not captured is either in what the hub
// sees, or is told to the hub as a gap: it cannot fall between.
import NeedletailMVCC
import NeedletailMember
import Synchronization

/// What the hub must know of a commit.
enum FeedItem: Sendable {
  case block(EventBlock)
  /// Up to this revision something may have changed that no block tells.
  case gap(through: UInt64)
  /// Users may do what they could not, or the reverse; what comes behind is for those who may see it now.
  case rights
}

/// Sendable: atomics, and an inbox that is made for it.
package final class EventFeed: Sendable {
  let isOn = Atomic<Bool>(false)
  /// Bytes of blocks that the hub has not taken.
  private let waitingBytes = Atomic<Int>(0)
  private let waitingBytesMax: Int
  /// Changes of one commit that are captured at most.
  private let captureBytesMax: Int
  private let post: @Sendable (FeedItem) -> Void

  init(waitingBytesMax: Int, captureBytesMax: Int, post: @escaping @Sendable (FeedItem) -> Void) {
    self.waitingBytesMax = waitingBytesMax
    self.captureBytesMax = captureBytesMax
    self.post = post
  }

  // MARK: The apply thread

  /// Before a commit: has its changes captured, or not.
  package func prepare(_ applier: Applier) {
    guard isOn.load(ordering: .relaxed) else {
      guard applier.isCapturing else { return }
      applier.capture?.free()
      applier.capture = nil
      return
    }
    if !applier.isCapturing {
      applier.capture = EventCapture(bytesMax: captureBytesMax)
    } else {
      applier.capture?.removeAll()
    }
  }

  /// After the commit is published.
  package func published(_ applier: Applier) {
    let (after, through) = applier.revisions
    guard through > after else { return }
    guard applier.isCapturing else {
      atomicMemoryFence(ordering: .sequentiallyConsistent)
      if isOn.load(ordering: .relaxed) { post(.gap(through: through)) }
      return
    }
    // A hub that does not keep up must not fill the memory: it reads what it missed from the log.
    guard waitingBytes.load(ordering: .relaxed) <= waitingBytesMax,
      let block = applier.capture?.take(after: after, through: through)
    else {
      applier.capture?.removeAll()
      return post(.gap(through: through))
    }
    waitingBytes.wrappingAdd(block.byteCount, ordering: .relaxed)
    post(.block(block))
  }

  /// The store was replaced by one at this revision: watchers read what they missed from its history.
  package func skipped(through revision: UInt64) {
    atomicMemoryFence(ordering: .sequentiallyConsistent)
    if isOn.load(ordering: .relaxed) { post(.gap(through: revision)) }
  }

  /// A commit has changed what users may do. Before `published`.
  package func rightsChanged() { post(.rights) }

  // MARK: The hub

  func turnOn() {
    isOn.store(true, ordering: .sequentiallyConsistent)
    atomicMemoryFence(ordering: .sequentiallyConsistent)
  }

  func turnOff() { isOn.store(false, ordering: .relaxed) }

  func taken(_ block: EventBlock) { waitingBytes.wrappingSubtract(block.byteCount, ordering: .relaxed) }
}
