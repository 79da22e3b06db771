// The writer's half of the protocol between processes. `SharedPin` describes the protocol and has the readers' half.

import NeedletailSystem
import Synchronization

/// A snapshot with the state of the file at its publication.
struct Export {
  let snapshot: SnapshotPointer
  let transaction: UInt64
  let firstWide: Int?
  let usedEnd: Int

  /// `space` is `inout` only because borrowing it from `Database` would copy it.
  init(_ snapshot: SnapshotPointer, _ space: inout FreeSpace) {
    (self.snapshot, transaction) = (snapshot, snapshot.pointee.transaction.load(ordering: .relaxed))
    (firstWide, usedEnd) = (space.layout.firstWide, space.usedEnd)
  }
}

/// Used under the writer lock.
final class Exporter {
  private static var sweepInterval_ns: UInt64 { 1_000_000_000 }

  let participant: Participant
  private let follower: Follower?
  private let memory: SharedMemory
  /// `TreeNames.naming` of the last export, and the transaction that first exported those names.
  private var naming = (local: 0, exported: UInt64(0))
  /// The index of the pin that was reported last.
  private var reportedPin = 0
  private var nextSweep_ns: UInt64 = 0
  /// The group of 256 blocks whose idle readers the next sweep tests.
  private var sweptGroup = 0

  /// `follower` is set if this process takes turns. The sweep then skips the blocks of this process's readers.
  init(_ participant: Participant, follower: Follower? = nil) {
    (self.participant, self.follower) = (participant, follower)
    memory = participant.memory
  }

  /// Publishes a snapshot to other processes. Its pages must be in the file.
  func export(_ export: Export) {
    let (snapshot, transaction) = (export.snapshot, export.transaction)
    assert(transaction == snapshot.pointee.transaction.load(ordering: .relaxed))
    if naming.local != snapshot.pointee.naming { naming = (snapshot.pointee.naming, transaction) }
    let next = transaction << 1 | ~memory[.current].relaxed & 1
    memory.descriptor(of: next).fill(
      from: snapshot, naming: naming.exported, firstWide: export.firstWide, usedEnd: export.usedEnd)
    memory[.current].pointee.store(next, ordering: .releasing)
    // Orders the store before every later scan, and before the next filling of the other descriptor.
    atomicMemoryFence(ordering: .sequentiallyConsistent)
  }

  var exportedTransaction: UInt64 { memory[.current].relaxed >> 1 }

  /// True at most once a second.
  func isSweepDue() -> Bool {
    let now_ns = monotonicNanoseconds()
    guard now_ns >= nextSweep_ns else { return false }
    nextSweep_ns = now_ns + Self.sweepInterval_ns
    return true
  }

  /// Clears the blocks of readers that have died. Returns whether one of them had a pin.
  @discardableResult func sweep() -> Bool {
    guard let follower else { return sweep(except: []) }
    var hadPin = false
    follower.withOwnBlocks { hadPin = sweep(except: $0) }
    return hadPin
  }

  private func sweep(except own: Set<Int>) -> Bool {
    var hadPin = false
    defer { sweptGroup = (sweptGroup + 1) % (SharedMemory.blocks / SharedMemory.baseBlocks) }
    memory.forEachBlock(below: participant.blockCount) { block in
      // Test idle extra blocks only one group at a time. Thousands of lock attempts would stall the writer, and an idle
      // block holds no page back.
      var isDue = block < SharedMemory.baseBlocks || block / SharedMemory.baseBlocks == sweptGroup
      if !isDue { memory.forEachPin(inBlock: block) { _, _ in isDue = true } }
      guard isDue else { return }
      // Take the block's lock instead of testing it. Otherwise a new reader could claim the block before it is cleared.
      guard !own.contains(block), participant.lock(block: block) else { return }
      memory.forEachPin(inBlock: block) { _, _ in hadPin = true }
      memory.clear(block: block)
      participant.unlock(block: block)
    }
    return hadPin
  }

  /// Stores the page counts in shared memory, for the readers' statistics and for `SharingReport`. Many pins take turns,
  /// because every commit calls this.
  func report(livePages: Int, _ reclaimer: Reclaimer, pins: [SlotPin]) {
    memory[.livePages].relaxed = UInt64(livePages)
    memory[.pendingPages].relaxed = UInt64(reclaimer.pendingPages)
    for _ in 0..<min(pins.count, 32) {
      reportedPin = (reportedPin + 1) % pins.count
      let pin = pins[reportedPin]
      let report = memory.report(ofSlot: pin.slot)
      (report.relaxed, (report + 1).relaxed) = (pin.transaction, UInt64(reclaimer.pages(heldBy: pin.transaction)))
    }
  }
}
