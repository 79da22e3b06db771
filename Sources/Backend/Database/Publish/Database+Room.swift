// How much more a database can hold on its disk, for a caller that must know before it commits itself to a write.

import CNeedletail
import Glibc

/// In pages.
package struct DatabaseRoom: Equatable, Sendable {
  /// Inside the file. They may be scattered: see `Database.freeRuns`.
  package var free: Int
  /// What the file can grow by.
  package var growth: Int

  package init(free: Int, growth: Int) { (self.free, self.growth) = (free, growth) }
}

/// Any thread may call these.
extension Database {
  /// The size that the disk allows the file now. Takes a few system calls, and no lock.
  package func attainableSize() -> UInt64 { min(store.attainableSize(), UInt64(dirtyBit) << geometry.shift) }

  package func room(attainableSize: UInt64) -> DatabaseRoom {
    let (most, file) = (attainableSize - attainableSize % growth.leastStep, sizes.fileBytes)
    return DatabaseRoom(
      free: rejectsOverwrites ? 0 : Int(sizes.reusableBytes >> geometry.shift),
      growth: Int((most - min(most, file)) >> geometry.shift))
  }

  /// Frees the replaced pages that no reader needs, which takes a checkpoint. Returns false if there are none.
  package func freeReplacedPages() throws(DatabaseError) -> Bool {
    guard noted.withLock({ $0.pendingBytes }) > 0 else { return false }
    try checkpoint()
    try withRole { (writer) throws(DatabaseError) in
      try writer.checkWritable()
      reclaim(&writer)
      publishStatistics(&writer)
    }
    return true
  }

  /// The number of runs of free and replaced pages, by their length. O(pages), and may wait for a commit.
  package func freeRuns() -> [Int: Int] { withWriter { $0.published }.freeRuns() }
}

extension FilePageStore {
  func attainableSize() -> UInt64 {
    // The size comes first, so that concurrent growth is not counted twice.
    let size = UInt64(max(0, nt_file_size(descriptor)))
    var (disk, limit) = (statvfs(), rlimit(rlim_cur: .max, rlim_max: .max))
    getrlimit(__rlimit_resource_t(RLIMIT_FSIZE.rawValue), &limit)
    let most = min(capacity, UInt64(limit.rlim_cur))
    // A file system without a limit reports no blocks.
    guard fstatvfs(descriptor, &disk) == 0, disk.f_blocks > 0, disk.f_frsize > 0 else { return most }
    var blocks = UInt64(disk.f_bavail)
    if fileSystem == .ext4, geteuid() == 0 {
      // Root may use the reserved blocks, except for those that ext4 keeps for its own metadata.
      blocks = max(blocks, UInt64(disk.f_bfree - min(disk.f_bfree, disk.f_blocks / 40, 4096)))
    }
    return min(most, size + min(blocks, most / UInt64(disk.f_frsize)) * UInt64(disk.f_frsize))
  }
}
