// Passes each commit's changes from the apply thread to the watch hub, while watchers exist.
//
// Without watchers, the apply thread pays one load before a commit and one after it. When the first watcher arrives,
// the hub enables the feed and then reads the published revision. The apply thread publishes and then checks the feed.
// Both sequences are sequentially consistent. A commit whose changes were not captured is therefore either in the
// revision that the hub reads, or reported to the hub as a gap.
import NeedletailMVCC
import NeedletailMember
import Synchronization

/// A notification about a commit, for the hub.
enum FeedItem: Sendable {
  case block(EventBlock)
  /// Revisions up to this one may have changes that no block contains.
  case gap(through: UInt64)
  /// A replica has installed a base copy at this revision.
  case baseCopy(at: UInt64)
  /// Permissions have changed. Later items may go only to watchers that the new permissions allow.
  case rights
}

/// Sendable: it holds only atomics and a thread-safe inbox.
package final class EventFeed: Sendable {
  let isOn = Atomic<Bool>(false)
  /// The size of the blocks that the hub has not yet consumed.
  private let waitingBytes = Atomic<Int>(0)
  private let waitingBytesMax: Int
  /// The most bytes that are captured for one commit.
  private let captureBytesMax: Int
  private let post: @Sendable (FeedItem) -> Void

  init(waitingBytesMax: Int, captureBytesMax: Int, post: @escaping @Sendable (FeedItem) -> Void) {
    self.waitingBytesMax = waitingBytesMax
    self.captureBytesMax = captureBytesMax
    self.post = post
  }

  // MARK: The apply thread

  /// Call before a commit. Enables or disables the capture of its changes.
  func prepare(_ applier: Applier) {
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

  /// Call after the commit is published.
  func published(_ commit: AppliedCommit, _ applier: Applier) {
    let (after, through) = commit.revisions
    guard through > after else { return }
    guard applier.isCapturing else {
      atomicMemoryFence(ordering: .sequentiallyConsistent)
      if isOn.load(ordering: .relaxed) { post(.gap(through: through)) }
      return
    }
    // A slow hub must not exhaust memory. It gets a gap, and reads the missed changes from the MVCC history.
    guard waitingBytes.load(ordering: .relaxed) <= waitingBytesMax,
      let block = applier.capture?.take(after: after, through: through)
    else {
      applier.capture?.removeAll()
      return post(.gap(through: through))
    }
    waitingBytes.wrappingAdd(block.byteCount, ordering: .relaxed)
    post(.block(block))
  }

  /// Reports that the store was replaced by one at this revision. Watchers read the missed changes from its history.
  func skipped(through revision: UInt64) {
    atomicMemoryFence(ordering: .sequentiallyConsistent)
    if isOn.load(ordering: .relaxed) { post(.gap(through: revision)) }
  }

  /// Reports a replica's base copy. It ends all watches, because it may replace their history at an equal revision.
  func installedBaseCopy(at revision: UInt64) { post(.baseCopy(at: revision)) }

  /// Reports that a commit changed permissions. Call before `published`.
  package func permissionsChanged() { post(.rights) }

  // MARK: The hub

  func turnOn() {
    isOn.store(true, ordering: .sequentiallyConsistent)
    atomicMemoryFence(ordering: .sequentiallyConsistent)
  }

  func turnOff() { isOn.store(false, ordering: .relaxed) }

  func taken(_ block: EventBlock) { waitingBytes.wrappingSubtract(block.byteCount, ordering: .relaxed) }
}
