// Finding a block of reader slots, and extending PATH-shm when the 256 blocks of layout 1 are taken.
//
// A writer of release 0.3.0 scans only those blocks. It must never run beside a reader that has an extra one:
//
//   reader                                     writer of 0.3.0
//   1 layout = 2                               1 lock byte 0 of the database
//   2 byte 0 is free, or `scansAllByte` held?  2 layout is 1? otherwise fail
//
// At least one of them sees the other. Readers of 0.3.0 that have already joined continue, because layout 2 only adds
// to layout 1. After all participants have left, the next one starts with layout 1 again.

import Glibc
import Synchronization

extension Participant {
  /// A byte of the database beyond the nonces. The kernel releases it together with byte 0.
  private static var scansAllByte: UInt64 { bytes.upperBound }

  /// Takes the writer's role by locking byte 0. A lock on `scansAllByte` tells readers that the holder of byte 0 scans
  /// the extra blocks. It is taken second, so that it is never held while a writer of 0.3.0 has byte 0.
  static func lockWriter(on databaseLock: FileLock) throws(FileLock.Failure) {
    try databaseLock.lock(byte: 0, .exclusive)
    try databaseLock.lock(byte: scansAllByte, .shared)
  }

  func unlockWriter() {
    databaseLock.unlock(byte: Self.scansAllByte)
    databaseLock.unlock(byte: 0)
  }

  /// The number of blocks to scan. It makes a system call once, when the layout has changed.
  var blockCount: Int {
    if isExtended.load(ordering: .relaxed) { return SharedMemory.blocks }
    // Check the file's size too, so that a corrupt layout word cannot lead a scan beyond the end of the file.
    guard memory[.layout].pointee.load(ordering: .acquiring) == SharedMemory.extendedLayout,
      !(0..<SharedMemory.extendedByteCount).contains(file.lock.fileSize)
    else { return SharedMemory.baseBlocks }
    isExtended.store(true, ordering: .relaxed)
    return SharedMemory.blocks
  }

  @inline(__always) func forEachPin(_ body: (_ slot: Int, _ transaction: UInt64) -> Void) {
    memory.forEachBlock(below: blockCount) { memory.forEachPin(inBlock: $0, body) }
  }

  /// Locks a block that is not among `owned`, and gives it disk space.
  func acquireBlock(besides owned: Set<Int>) throws(DatabaseError) -> Int {
    func take(_ block: Int) -> Bool { !owned.contains(block) && lock(block: block) }
    if let block = (0..<SharedMemory.baseBlocks).first(where: take) {
      do { try file.allocate(SharedMemory.headerBytes + (block + 1) * SharedMemory.blockBytes, of: memory) } catch {
        unlock(block: block)
        throw error
      }
      return block
    }
    try extend()
    // The kernel searches all of the file's locks for each attempt, so the blocks that look free come first.
    let extra = SharedMemory.baseBlocks..<SharedMemory.blocks
    guard let block = extra.first(where: { !memory.isMarked(block: $0) && take($0) }) ?? extra.first(where: take) else {
      throw .readersFull(maximum: SharedMemory.slotsMax)
    }
    return block
  }

  private func extend() throws(DatabaseError) {
    // Safety needs only the second check. The first keeps layout 1 while a writer of 0.3.0 runs, so that other programs
    // of that release can still join.
    try excludeEarlierWriter()
    try file.allocate(SharedMemory.extendedByteCount, of: memory)
    memory[.layout].pointee.store(SharedMemory.extendedLayout, ordering: .sequentiallyConsistent)
    try excludeEarlierWriter()
  }

  /// Throws `readersFull` if a writer of 0.3.0 holds byte 0. It waits briefly first, because the holder may be about to
  /// lock `scansAllByte` or to reject the layout.
  private func excludeEarlierWriter() throws(DatabaseError) {
    let byte = Self.scansAllByte
    for _ in 0..<100 {
      if !databaseLock.hasSharedWriter || databaseLock.isLocked(byte..<byte + 1) { return }
      usleep(1_000)
    }
    throw .readersFull(maximum: SharedMemory.baseSlots)
  }
}
