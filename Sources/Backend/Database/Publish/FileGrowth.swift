// Decides when and by how much the file grows.
//
// The file also grows for slack, although it has free pages. Scattered overwrites free a few pages in every region, and
// a checkpoint writes a whole region even if few of its pages are new. In a longer file, each region has time to become
// nearly empty before it is reused.

import NeedletailSystem
import Synchronization

/// Unchecked Sendable: any thread may use `isFull` and `shrinkLock`. The writer lock guards the rest.
final class FileGrowth: @unchecked Sendable {
  /// The least batch size, and the least bytes since the last checkpoint, that justify slack. Smaller amounts are
  /// written page by page (`DirtyFolios`).
  private static var batchBytesMin: UInt64 { 256 << 10 }
  private static var dirtyBytesMin: UInt64 { 2 << 20 }
  /// A database with less live data gets no slack, because it is cheap to write in full.
  private static var liveBytesMin: UInt64 { 32 << 20 }

  /// The free disk space below which no region is added: the most that the server's WAL takes by default.
  private static var diskBytesKept: UInt64 { 1_536 << 20 }

  /// Serializes shrinks. Taken before all other locks.
  let shrinkLock = Lock()
  private let store: any PageStore
  private let geometry: PageGeometry
  private let tables: ReadTables
  private let slack: Double
  private let hasFailed = Atomic(false)
  /// The checkpoint number at which the disk last had no space for slack.
  private var slackRejectedAt: UInt64?
  /// The checkpoint number at which the disk last had less than `diskBytesKept`.
  private var diskWasLowAt: UInt64?
  private var isShrinking = false

  init(store: any PageStore, geometry: PageGeometry, tables: ReadTables, slack: Double) {
    (self.store, self.geometry, self.tables, self.slack) = (store, geometry, tables, slack)
  }

  /// Whether the last attempt to grow the file failed.
  @inline(__always) var isFull: Bool { hasFailed.load(ordering: .relaxed) }

  /// The step on a disk that has no room for the usual one.
  var leastStep: UInt64 { min(64 << geometry.shift, 2 << 20) }

  /// Grows the file by at least `count` pages, in steps of 2 MiB, and returns its new page count. A large file grows by
  /// a 32nd of its size, up to 8 MiB. A file below 2 MiB grows to a power of two, unless `reservesAhead` is set.
  func grow(by count: Int) throws(DatabaseError) -> Int {
    let wanted = UInt64(count) << geometry.shift
    // Clearing 8 MiB takes milliseconds, during which a reader on the same CPU waits too.
    let generous = store.growsInMemory ? wanted : max(wanted, min(store.size / 32, 8 << 20))
    let (least, preferred) = (size(adding: wanted, step: leastStep), size(adding: generous, step: 2 << 20))
    do { return try grow(to: preferred, wanted: wanted) } catch .noSpace where least < preferred {
      // A deletion may need the last megabyte of the disk.
      return try grow(to: least, wanted: wanted)
    }
  }

  private func size(adding bytes: UInt64, step: UInt64) -> UInt64 {
    // Each new group takes two of the new pages for its bitmaps.
    let needed = store.size + bytes + UInt64(4 * geometry.pageSize)
    let unit = min(step, max(store.initialSize, 1 << (UInt64.bitWidth - (needed - 1).leadingZeroBitCount)))
    return (needed + unit - 1) / unit * unit
  }

  private func grow(to newSize: UInt64, wanted: UInt64) throws(DatabaseError) -> Int {
    assert(newSize > store.size + wanted)
    let fits = newSize <= store.capacity && newSize >> geometry.shift <= UInt64(dirtyBit)
    if fits { try tables.cover(fileSize: newSize) }
    hasFailed.store(true, ordering: .relaxed)
    guard fits else { throw .noSpace(bytes: wanted) }
    try store.grow(to: newSize)
    hasFailed.store(false, ordering: .relaxed)
    return Int(newSize >> geometry.shift)
  }

  /// Whether to grow before a batch allocates `count` pages.
  @inline(__always) func wantsSlack(for count: Int, _ writer: inout Database.Writer, _ space: inout FreeSpace) -> Bool {
    let (bytes, live) = (UInt64(count) << geometry.shift, space.livePages)
    guard bytes >= Self.batchBytesMin, bytes + writer.checkpoints.unsavedBytes >= Self.dirtyBytesMin,
      UInt64(live) << geometry.shift >= Self.liveBytesMin, slackRejectedAt != writer.checkpoints.number, !isFull,
      // Add no slack beyond a quarter of the memory, because free pages occupy the page cache too.
      store.size <= MemoryLimit.bytes / 4
    else { return false }
    guard !isShrinking || mutant(.slackWhileShrinking) else { return false }
    return Double(space.reusablePages) < Double(live) * slack && !space.regions.hasSpace(for: count)
  }

  /// Whether to add a region, because the batch's lasting pages and its others would otherwise mix. Like slack, this is
  /// optional. It leaves at most a tenth of the file free, so a small file gets none.
  @inline(__always)
  func wantsRegion(for count: Int, lasting: Int, _ writer: inout Database.Writer, _ space: inout FreeSpace) -> Bool {
    let checkpoint = writer.checkpoints.number
    guard space.reusablePages + space.regions.length - count <= space.pages / 10, !isFull, !isShrinking,
      slackRejectedAt != checkpoint, diskWasLowAt != checkpoint,
      !space.regions.canSeparate(lasting: lasting, others: count - lasting)
    else { return false }
    // The disk's last space is left to the WAL and to snapshots, which cannot use the file's free pages.
    if store.attainableSize() < min(store.capacity, store.size + Self.diskBytesKept) { diskWasLowAt = checkpoint }
    return diskWasLowAt != checkpoint
  }

  /// Grows the file by 2 MiB, and returns its new page count.
  func addRegion() throws(DatabaseError) -> Int { try grow(to: size(adding: 0, step: DirtyFolios.size), wanted: 0) }

  /// Records that growing for slack has failed. No more slack is added until the next checkpoint. Slack is optional, so
  /// the file does not count as full.
  func noteSlackRejected(checkpoint: UInt64) {
    hasFailed.store(false, ordering: .relaxed)
    slackRejectedAt = checkpoint
  }

  /// No slack is added during a shrink.
  func setShrinking(_ isShrinking: Bool) {
    assert(isShrinking != self.isShrinking)
    self.isShrinking = isShrinking
  }

  /// Forgets past failures, after another writer has had the file.
  func reset() {
    hasFailed.store(false, ordering: .relaxed)
    (slackRejectedAt, diskWasLowAt) = (nil, nil)
  }
}
