// The reader table: each reader publishes the transaction of its snapshot in a slot of two cache lines.
//
// A page is never reused while a reader can see it:
//
//   reader                                writer (before it reuses pages)
//   1 s = published                       1 published = new snapshot
//   2 slot = s.transaction                2 barrier
//   3 barrier                             3 read all slots, and the published transaction
//   4 published is still s? else retry
//
// If the writer's scan sees the reader's store (2), it keeps the pages of s. If the scan misses the store, the barriers
// order the reader's reload (4) after the publication (1). The reader then retries with the new snapshot, which counts
// as pinned while it is published.
//
// The table grows under a lock that the scan takes too. A slot that the scan did not find was therefore taken later,
// and its reader sees the new snapshot from the start. For the same reason, an empty table needs no barrier. Pins take
// no lock.
//
// With membarrier(2), the reader's barrier is only a compiler fence: the writer's call makes every running thread
// execute a full barrier, and descheduled threads already have. Without it the reader executes a real fence, which
// costs 60–90 ns in a pointer-chasing loop.
//
// Readers in another process have their slots in shared memory, and pin through `SharedPin`.

import CNeedletail
import Glibc
import NeedletailSystem
import Synchronization

/// Unchecked Sendable: the slots are atomics, and the rest does not change while there are readers.
final class ReaderTable: @unchecked Sendable {
  /// The value of a slot without a pin. No transaction has this number.
  static var idle: UInt64 { 0 }
  /// Two cache lines, because the adjacent-line prefetcher would cause false sharing.
  static let stride = 128

  /// The maximum number of readers.
  let capacity: Int
  let usesMembarrier: Bool
  let participant: Participant?
  let follower: Follower?
  /// For the reader that ends the last pin after a `close`. Nil once the database has been freed.
  unowned(unsafe) var database: Database?
  private let slots = Guarded(Slots())
  let published: UnsafeMutablePointer<Atomic<UInt>>
  /// 1 when the database is closing. It shares the cache line of `published`, which every reader loads anyway.
  private var closing: UnsafeMutablePointer<Atomic<UInt>> { published + 1 }

  /// Slots never move, because readers hold their addresses.
  private struct Slots {
    var pieces: [UnsafeMutableRawPointer] = []
    var isTaken: [Bool] = []
    /// All slots before `free` are taken, and all from `end` on are free.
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
  /// The number of slots that are added at a time.
  static let piece = 32

  /// Allocates `piece` idle slots. Returns nil if shared memory has none left.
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
    // A cache line of its own.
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

  /// Takes a slot for a new reader. Returns nil if the table is full.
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

  /// Nil unless another process writes. The caller frees it.
  fileprivate func makeSharedPin(for slot: SharedWord) -> UnsafeMutablePointer<SharedPin>? {
    guard let participant, let follower else { return nil }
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

  /// The epochs of all pinned readers, unsorted.
  func pinned() -> [UInt64] {
    var epochs: [UInt64] = []
    epochs.reserveCapacity(16)
    forEachPin { (_, epoch) in epochs.append(epoch) }
    return epochs
  }

  func forEachPin(_ body: (_ slot: Int, _ epoch: UInt64) -> Void) {
    var none: [UInt64] = []
    forEachChange(since: &none, needsBarrier: true) { slot, _, epoch in body(slot, epoch) }
  }

  /// The writer's half of the protocol above. Calls `body` for each slot that differs from `seen`, and updates `seen`.
  @inline(__always)
  func forEachChange(
    since seen: inout [UInt64], needsBarrier: Bool, _ body: (_ slot: Int, _ old: UInt64, _ new: UInt64) -> Void
  ) {
    slots.withLock { slots in
      if needsBarrier, slots.end > 0 {
        if usesMembarrier { _ = nt_membarrier() } else { atomicMemoryFence(ordering: .sequentiallyConsistent) }
      }
      let end = mutant(.scansFirstReaders) ? min(slots.end, Self.piece) : slots.end
      if seen.count < end { seen += repeatElement(Self.idle, count: end - seen.count) }
      seen.withUnsafeMutableBufferPointer { seen in
        for first in Swift.stride(from: 0, to: seen.count, by: Self.piece) {
          var slot = slots.slot(first)
          for i in first..<min(seen.count, first &+ Self.piece) {
            let epoch = slot.pointee.load(ordering: .acquiring)
            if _slowPath(epoch != seen[i]) { body(i, exchange(&seen[i], with: epoch), epoch) }
            slot += Self.stride / 8
          }
        }
      }
      // The slots from `end` on are free, and so were idle.
      if seen.count > end { seen.removeLast(seen.count - end) }
    }
  }
}

/// One reader's slot. A trivial type, so that a reactor can store it inline. One thread at a time may use it, and
/// `free()` must be called before the database is freed.
package struct ReaderHandle {
  private let slot: UnsafeMutablePointer<Atomic<UInt64>>
  private let published: UnsafeMutablePointer<Atomic<UInt>>
  private let shift: UInt64
  private let pageSize: Int
  private let index: Int
  private let table: Unmanaged<ReaderTable>
  private let usesMembarrier: Bool
  private let verified: VerifiedPages?
  private let meter: MissMeter
  private let fingers: Fingers
  private let shared: UnsafeMutablePointer<SharedPin>?
  private let pathWatch: Unmanaged<PathWatch>?

  init(
    table: ReaderTable, index: Int, slot: UnsafeMutablePointer<Atomic<UInt64>>, geometry: PageGeometry,
    tables: ReadTables, checks: LeafChecks, cache: PageCache?, pathWatch: PathWatch?
  ) {
    (verified, meter, fingers) = (tables.verified?.with(checks), MissMeter(cache), Fingers())
    self.slot = slot
    published = table.published
    shift = geometry.shift
    pageSize = geometry.pageSize
    self.index = index
    self.table = .passRetained(table)
    usesMembarrier = table.usesMembarrier
    shared = table.makeSharedPin(for: slot)
    self.pathWatch = pathWatch.map { .passUnretained($0) }
  }

  /// Pins the published snapshot. Not nested: one pin at a time per handle.
  @inline(__always) package func pin() -> SnapshotView { _fastPath(shared == nil) ? pinPublished() : pinShared() }

  /// As `pin`, for an embedding program: the snapshot carries `replaced` if the path now names another file that opens.
  /// The caller reads the clock, so that this saves no registers for that call.
  @inline(__always) package func pinAtPath(second: Int = time(nil)) -> SnapshotView {
    _slowPath(pathWatch?._withUnsafeGuaranteedRef { $0.isDue(at: second) } == true) ? lookAndPin() : pin()
  }

  @inline(never) private func lookAndPin() -> SnapshotView {
    let table = table.takeUnretainedValue()
    guard !table.isClosing, table.database?.home.isHere == true, let watch = pathWatch?.takeUnretainedValue(),
      watch.isReplaced()
    else { return pin() }
    return view(of: watch.failure)
  }

  /// Out of line, so that an unshared pin saves no registers for a call.
  @inline(never) private func pinShared() -> SnapshotView {
    let snapshot = shared.unsafelyUnwrapped.pointee.pin()
    fingers.enter(snapshot.pointee.transaction.load(ordering: .relaxed))
    return view(of: snapshot)
  }

  @inline(__always) private func pinPublished() -> SnapshotView {
    while true {
      let bits = published.pointee.load(ordering: .acquiring)
      let snapshot = SnapshotPointer(bitPattern: bits).unsafelyUnwrapped
      let transaction = snapshot.pointee.transaction.load(ordering: .relaxed)
      slot.pointee.store(transaction, ordering: .relaxed)
      orderAfterSlot()
      // Transaction numbers are never reused, so the same pointer and number prove that it was not recycled.
      if _fastPath(
        published.pointee.load(ordering: .acquiring) == bits
          && snapshot.pointee.transaction.load(ordering: .relaxed) == transaction)
      {
        fingers.enter(transaction)
        return view(of: snapshot)
      }
    }
  }

  /// `snapshot` must be pinned by this handle.
  func view(of snapshot: SnapshotPointer) -> SnapshotView {
    SnapshotView(
      snapshot: snapshot, base: snapshot.pointee.base.unsafelyUnwrapped, shift: shift, pageSize: pageSize,
      verified: verified, meter: meter, fingers: fingers)
  }

  /// Ends the pin, after which the view's pages may be reused. The last pin of a closed database closes the file
  /// (`Database+Close.swift`). Returns whether the database is closed.
  @discardableResult package func unpin() -> Bool {
    slot.pointee.store(ReaderTable.idle, ordering: .releasing)
    orderAfterSlot()
    if _fastPath((published + 1).pointee.load(ordering: .relaxed) == 0) { return false }
    Self.closeFileIfUnpinned(table)
    return true
  }

  @inline(never) private static func closeFileIfUnpinned(_ table: Unmanaged<ReaderTable>) {
    table.takeUnretainedValue().database?.closeFileIfUnpinned()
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

  /// Ends the pin, if there is one, and releases the slot. The handle must not be used again.
  package func free() {
    unpin()
    meter.free()
    fingers.free()
    shared?.deinitialize(count: 1).deallocate()
    table._withUnsafeGuaranteedRef { $0.give(back: index) }
    table.release()
  }
}
