// Finding a block of reader slots, and extending PATH-shm when its first 256 blocks are taken.
//
// The extension moves nothing, so the participants that have already joined continue. After all have left, the next one
// starts with the short file again.

import Synchronization

extension Participant {
  /// The number of blocks to scan. It makes a system call once, when the file has been extended.
  var blockCount: Int {
    if isExtended.load(ordering: .relaxed) { return SharedMemory.blocks }
    // Check the file's size too, so that a corrupt flag cannot lead a scan beyond the end of the file.
    guard memory[.isExtended].pointee.load(ordering: .acquiring) != 0,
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
    try file.allocate(SharedMemory.extendedByteCount, of: memory)
    memory[.isExtended].pointee.store(1, ordering: .sequentiallyConsistent)
    // The kernel searches all of the file's locks for each attempt, so the blocks that look free come first.
    let extra = SharedMemory.baseBlocks..<SharedMemory.blocks
    guard let block = extra.first(where: { !memory.isMarked(block: $0) && take($0) }) ?? extra.first(where: take) else {
      throw .readersFull(maximum: SharedMemory.slotsMax)
    }
    return block
  }
}
