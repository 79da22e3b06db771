// The reader slots: a table of epochs, one cache-line pair each, where a reader says which snapshot it looks at.
//
// Why a reader never sees a page that was reused under it:
//
//   reader                                writer (before it reuses pages)
//   1 s = published                       1 published = new snapshot
//   2 slot = s.transaction                2 barrier
//   3 barrier                             3 read all slots, and the published transaction
//   4 published = s still? else again
//
// Suppose the writer's read of the slots missed a reader's store (2). Then, by the barriers, the reader's re-load (4)
// happens after the writer's publication (1): it sees the new snapshot, and retries with that one, which the writer counts
// as pinned while it is the published one. If the store was seen, the pages of s are kept. Either way what the reader
// goes on with is kept.
//
// The table grows, under a lock that the writer's read of the slots takes too: a slot that this did not find was taken after it,
// so that its reader sees the new snapshot from the start. Pins take no lock.
//
// The reader's barrier is a compiler fence when the kernel gives us membarrier(2): the writer's call then makes every
// running thread pass a full barrier, and threads not running have passed one. Where it is refused the reader
// pays for a real fence (60–90 ns in a pointer-chasing loop, hence the trouble).
//
// A process that reads what another one writes has its slots in shared memory, and pins through `SharedPin`.

import CNeedletail
import NeedletailThreads
import Synchronization

/// Unchecked Sendable: the slots are atomics, the rest is immutable.
final class ReaderTable: @unchecked Sendable {
  /// No transaction has this number.
  static var idle: UInt64 { 0 }
  /// Two cache lines: the adjacent-line prefetcher makes neighbours share.
  static let stride = 128

  /// At most so many readers.
  let capacity: Int
  let usesMembarrier: Bool
  let participant: Participant?
  let follower: Follower?
  private let slots = Guarded(Slots())
  let published: UnsafeMutablePointer<Atomic<UInt>>
  /// Beside the published pointer, whose line every reader has: 1 when the database closes.
  private var closing: UnsafeMutablePointer<Atomic<UInt>> { published + 1 }

  /// Slots never move: readers have their addresses.
  private struct Slots {
    var pieces: [UnsafeMutableRawPointer] = []
    var isTaken: [Bool] = []
    /// None is free before the first of these, none taken from the second on.
    var free = 0
    var end = 0

    func slot(_ i: Int) -> UnsafeMutablePointer<Atomic<UInt64>> {
      (pieces[i / ReaderTable.piece] + i % ReaderTable.piece * ReaderTable.stride)
        .assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    mutating func add(_ piece: UnsafeMutableRawPointer) {
      pieces.append(piece)
      isTaken += repeatElement(false, count: ReaderTable.piece)
    }
  }
  /// Slots are added so many at a time.
  static let piece = 32

  /// Idle slots. Nil if shared memory has none left.
  private func makePiece() -> UnsafeMutableRawPointer? {
    if let follower { return follower.claimBlock().map { UnsafeMutableRawPointer($0) } }
    let memory = UnsafeMutableRawPointer.allocate(byteCount: Self.stride * Self.piece, alignment: Self.stride)
    for i in 0..<Self.piece {
      (memory + i * Self.stride).initializeMemory(as: UInt64.self, repeating: Self.idle, count: 1)
    }
    return memory
  }

  init(capacity: Int, first: SnapshotPointer, membarrier: Bool, participant: Participant?, follower: Follower?) {
    self.capacity = follower == nil ? capacity : min(capacity, SharedMemory.slotsMax)
    (self.participant, self.follower) = (participant, follower)
    usesMembarrier = membarrier && nt_membarrier_register() == 0
    // A line of its own.
    published = UnsafeMutableRawPointer.allocate(byteCount: Self.stride, alignment: Self.stride)
      .bindMemory(to: Atomic<UInt>.self, capacity: 2)
    published.initialize(to: Atomic(UInt(bitPattern: first)))
    closing.initialize(to: Atomic(0))
  }

  deinit {
    published.deinitialize(count: 2)
    UnsafeMutableRawPointer(published).deallocate()
    if follower == nil { slots.withLock { slots in for piece in slots.pieces { piece.deallocate() } } }
  }

  /// A slot for a new reader; nil where there are as many as there may be.
  func take() -> (index: Int, slot: UnsafeMutablePointer<Atomic<UInt64>>)? {
    slots.withLock { slots in
      while slots.free < slots.end, slots.isTaken[slots.free] { slots.free += 1 }
      let index = slots.free
      guard index < capacity else { return nil }
      if index == slots.isTaken.count {
        guard let piece = makePiece() else { return nil }
        slots.add(piece)
      }
      follower?.participant.memory.noteUse(of: slots.slot(index))
      slots.isTaken[index] = true
      slots.end = max(slots.end, index + 1)
      return (index, slots.slot(index))
    }
  }

  func give(back index: Int) {
    slots.withLock { slots in
      slots.slot(index).pointee.store(Self.idle, ordering: .releasing)
      slots.isTaken[index] = false
      slots.free = min(slots.free, index)
      while slots.end > 0, !slots.isTaken[slots.end - 1] { slots.end -= 1 }
    }
  }

  /// Nil unless the database is shared. The caller frees it.
  fileprivate func makeSharedPin(for slot: SharedWord) -> UnsafeMutablePointer<SharedPin>? {
    guard let participant else { return nil }
    let pin = UnsafeMutablePointer<SharedPin>.allocate(capacity: 1)
    pin.initialize(to: SharedPin(participant.memory, slot: slot, closing: closing, follower: follower))
    return pin
  }

  var current: SnapshotPointer {
    // The pointer is set at init and only ever replaced by another valid one.
    SnapshotPointer(bitPattern: published.pointee.load(ordering: .acquiring)).unsafelyUnwrapped
  }

  func publish(_ snapshot: SnapshotPointer) {
    published.pointee.store(UInt(bitPattern: snapshot), ordering: .releasing)
  }

  var isClosing: Bool {
    get { closing.pointee.load(ordering: .relaxed) != 0 }
    set { closing.pointee.store(newValue ? 1 : 0, ordering: .relaxed) }
  }

  /// Epochs of all pinned readers, unsorted. The writer's half of the argument above.
  func pinned() -> [UInt64] {
    var epochs: [UInt64] = []
    epochs.reserveCapacity(16)
    forEachPin { (_, epoch) in epochs.append(epoch) }
    return epochs
  }

  /// The same, with the readers' slots.
  func forEachPin(_ body: (_ slot: Int, _ epoch: UInt64) -> Void) {
    if usesMembarrier { _ = nt_membarrier() } else { atomicMemoryFence(ordering: .sequentiallyConsistent) }
    slots.withLock { slots in
      for i in 0..<(mutant(.scansFirstReaders) ? min(slots.end, Self.piece) : slots.end) {
        let epoch = slots.slot(i).pointee.load(ordering: .acquiring)
        if epoch != Self.idle { body(i, epoch) }
      }
    }
  }
}

/// One reader's slot: pin, look, unpin. Trivial, so that a reactor can hold it in its own state; used by one thread at a
/// time, and given back with `free()` before the database closes.
package struct ReaderHandle {
  private let slot: UnsafeMutablePointer<Atomic<UInt64>>
  private let published: UnsafeMutablePointer<Atomic<UInt>>
  private let shift: UInt64
  private let pageSize: Int
  private let index: Int
  private let table: Unmanaged<ReaderTable>
  private let usesMembarrier: Bool
  private let verified: VerifiedPages?
  private let hints: RecordHints?
  private let shared: UnsafeMutablePointer<SharedPin>?

  init(
    table: ReaderTable, index: Int, slot: UnsafeMutablePointer<Atomic<UInt64>>, geometry: PageGeometry,
    verified: VerifiedPages?, hints: RecordHints?
  ) {
    self.verified = verified
    self.hints = hints
    self.slot = slot
    published = table.published
    shift = geometry.shift
    pageSize = geometry.pageSize
    self.index = index
    self.table = .passRetained(table)
    usesMembarrier = table.usesMembarrier
    shared = table.makeSharedPin(for: slot)
  }

  /// Pins the published snapshot. Not nested: one pin at a time per handle.
  package func pin() -> SnapshotView { _fastPath(shared == nil) ? pinPublished() : pinShared() }

  /// Out of line, so that an unshared pin saves no registers for a call.
  @inline(never) private func pinShared() -> SnapshotView {
    guard let snapshot = shared?.pointee.pin() else { return pinPublished() }
    return view(of: snapshot)
  }

  @inline(__always) private func pinPublished() -> SnapshotView {
    while true {
      let bits = published.pointee.load(ordering: .acquiring)
      let snapshot = SnapshotPointer(bitPattern: bits).unsafelyUnwrapped
      let transaction = snapshot.pointee.transaction.load(ordering: .relaxed)
      slot.pointee.store(transaction, ordering: .relaxed)
      orderAfterSlot()
      // Same pointer and same number: not recycled in between (transactions are never used twice).
      if _fastPath(
        published.pointee.load(ordering: .acquiring) == bits
          && snapshot.pointee.transaction.load(ordering: .relaxed) == transaction)
      {
        return view(of: snapshot)
      }
    }
  }

  /// A snapshot that this has pinned.
  func view(of snapshot: SnapshotPointer) -> SnapshotView {
    SnapshotView(
      snapshot: snapshot, base: snapshot.pointee.base.unsafelyUnwrapped, shift: shift, pageSize: pageSize,
      verified: verified, hints: hints)
  }

  /// The view's pages may be reused from here on.
  package func unpin() { slot.pointee.store(ReaderTable.idle, ordering: .releasing) }

  /// `unpin`, and whether the database is closing: then its file may have waited for this (`Database.letGo`).
  package func unpinAsksClosing() -> Bool {
    unpin()
    orderAfterSlot()
    return (published + 1).pointee.load(ordering: .relaxed) != 0
  }

  /// The reader's half of the barrier.
  @inline(__always)
  private func orderAfterSlot() {
    if _fastPath(usesMembarrier) {
      nt_compiler_fence()
    } else {
      atomicMemoryFence(ordering: .sequentiallyConsistent)
    }
  }

  /// Gives the slot back. The handle must not be used again.
  package func free() {
    shared?.deinitialize(count: 1).deallocate()
    table._withUnsafeGuaranteedRef { $0.give(back: index) }
    table.release()
  }
}
