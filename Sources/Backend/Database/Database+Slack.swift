// Growing the file although it has free pages. Scattered overwrites free a few pages in every region, and a checkpoint writes a
// region whole however few of its pages are new. A longer file gives each region time to become nearly empty before its turn comes.

import Synchronization

extension Database {
  /// Smaller batches, and fewer bytes between two checkpoints, are written page by page (`DirtyFolios`).
  private static var batchBytesMin: UInt64 { 256 << 10 }
  private static var dirtyBytesMin: UInt64 { 2 << 20 }
  /// A smaller database is written whole in no time.
  private static var liveBytesMin: UInt64 { 32 << 20 }

  /// Before a batch takes `count` pages. Where the disk has no room, those that are free will do until the next checkpoint.
  func addSlack(for count: Int) throws(DatabaseError) {
    guard wantsSlack(for: count) else { return }
    do throws(DatabaseError) { try grow(by: count) } catch {
      if writer.latch != nil || mutant(.slackIsNeeded) { throw error }
      isFull.store(false, ordering: .relaxed)
      writer.slackRefusedAt = writer.checkpointNumber
    }
  }

  private func wantsSlack(for count: Int) -> Bool {
    let (bytes, live) = (UInt64(count) << geometry.shift, writer.free.livePages)
    guard bytes >= Self.batchBytesMin, bytes + writer.bytesSinceCheckpoint >= Self.dirtyBytesMin,
      UInt64(live) << geometry.shift >= Self.liveBytesMin, writer.slackRefusedAt != writer.checkpointNumber,
      !isFull.load(ordering: .relaxed),
      // Free pages take the page cache's room like others.
      store.size <= MemoryLimit.bytes / 4
    else { return false }
    guard !writer.isShrinking || mutant(.slackWhileShrinking) else { return false }
    return Double(writer.free.reusablePages) < Double(live) * slack && !writer.free.hasRoomTogether(for: count)
  }
}
