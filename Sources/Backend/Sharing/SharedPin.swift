// Pinning the snapshot that another process has exported.
//
//   reader                                      writer
//   1 load current; slot = its transaction      1 write the pages; fill the other descriptor
//   2 fence                                     2 store current
//   3 copy the descriptor, unless it is cached  3 fence
//   4 current unchanged? otherwise retry        4 scan the slots; reuse what no snapshot needs
//
// Either the scan sees the slot, or step 4 of the reader sees the new `current`. Unlike within a process
// (`ReaderTable`), the reader needs a real fence: `membarrier` would not reach it.
// Tests/Unit/Backend/Sharing checks a model of this protocol.

import Synchronization

/// The state of a follower's reader, in addition to its slot. Used by one thread at a time.
struct SharedPin: ~Copyable {
  private let memory: SharedMemory
  private let slot: SharedWord
  private let closing: UnsafeMutablePointer<Atomic<UInt>>
  private let follower: Unmanaged<Follower>
  /// The reader's own copy of a descriptor, so that threads share no cache and need no lock.
  private let snapshot = SnapshotPointer.allocate(capacity: 1)
  /// The value of `current` that `snapshot` belongs to, or 0.
  private var cached: UInt64 = 0

  init(_ memory: SharedMemory, slot: SharedWord, closing: UnsafeMutablePointer<Atomic<UInt>>, follower: Follower) {
    (self.memory, self.slot, self.closing) = (memory, slot, closing)
    self.follower = .passUnretained(follower)
    snapshot.initialize(to: Snapshot())
  }

  deinit { snapshot.deinitialize(count: 1).deallocate() }

  @inline(never) mutating func pin() -> SnapshotPointer {
    while true {
      let current = memory[.current].pointee.load(ordering: .acquiring)
      slot.relaxed = current >> 1
      atomicMemoryFence(ordering: .sequentiallyConsistent)
      // `current` is 0 after `Participant.detach` and in a forked child.
      if _slowPath(closing.pointee.load(ordering: .relaxed) != 0 || current >> 1 == 0) { return fail(.closed) }
      if _fastPath(current == cached) {
        if _fastPath(isStill(current)) { return snapshot }
      } else if refresh(current) {
        return snapshot
      }
    }
  }

  @inline(__always) private func isStill(_ current: UInt64) -> Bool {
    memory[.current].pointee.load(ordering: .acquiring) == current
  }

  /// False if the writer has exported again meanwhile.
  @inline(never) private mutating func refresh(_ current: UInt64) -> Bool {
    cached = 0
    let isValid = memory.descriptor(of: current).copy(to: snapshot)
    atomicMemoryFence(ordering: .acquiring)
    guard isStill(current) else {
      // The labels may be torn.
      snapshot.pointee.naming = 0
      return false
    }
    snapshot.pointee.transaction.store(current >> 1, ordering: .relaxed)
    let snapshot = snapshot
    if let error = follower._withUnsafeGuaranteedRef({ isValid ? $0.adopt(snapshot) : $0.corruption }) {
      fail(error)
    } else {
      cached = current
    }
    return true
  }

  /// A snapshot without trees that carries the error. It needs no pin.
  @discardableResult @inline(never) private mutating func fail(_ error: DatabaseError) -> SnapshotPointer {
    slot.pointee.store(ReaderTable.idle, ordering: .releasing)
    cached = 0
    Snapshot.fail(snapshot, with: error)
    return snapshot
  }
}
