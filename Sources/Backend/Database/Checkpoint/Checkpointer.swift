// Writes and syncs a pinned checkpoint, concurrently with the writer. `Checkpoint.swift` describes the protocol.
//
// One `fdatasync` queues all dirty pages at the device, and a write-ahead log on the same disk waits behind them. A
// paced checkpoint syncs about 2 MiB at a time and pauses in between, so a log write waits for one step at most. Each
// step is durable by itself. No `fdatasync` follows, because it would also write everything that was published during
// the steps.

import Glibc
import NeedletailSystem

/// Unchecked Sendable: `lock` guards the variables.
final class Checkpointer: @unchecked Sendable {
  /// The checkpoint lock. It serializes checkpoints, and is always taken before the writer lock.
  let lock = Lock()
  let queue = CheckpointQueue()
  /// Its lock is taken after all others.
  let unsynced: Guarded<UnsyncedRegions>
  private let store: any PageStore
  private let geometry: PageGeometry
  /// The checksums of each meta slot's bitmap pages, by group.
  private var bitmapChecksums: [[UInt32]] = [[], []]
  private var observer: Database.SyncObserver?
  private var pause: Database.CheckpointPause?

  init(store: any PageStore, geometry: PageGeometry, regionBytes: Int) {
    (self.store, self.geometry) = (store, geometry)
    unsynced = Guarded(UnsyncedRegions(regionBytes: regionBytes))
  }

  func setObserver(_ observer: @escaping Database.SyncObserver) {
    lock.lock()
    defer { lock.unlock() }
    self.observer = observer
  }

  func setPause(_ pause: Database.CheckpointPause?) {
    lock.lock()
    defer { lock.unlock() }
    self.pause = pause
  }

  /// Adopts the checkpoint of another writer. Under `lock`.
  func reload(durable transaction: UInt64) {
    bitmapChecksums = [[], []]
    queue.note(durable: transaction)
  }

  /// Makes the checkpoint durable, and returns its meta page as written. Under `lock`. `isOvertaken` returns whether a
  /// newer snapshot has been published.
  func write(_ work: PendingCheckpoint, isOvertaken: () -> Bool) throws(DatabaseError) -> Meta {
    assert(work.slot == 0 || work.slot == 1)
    var meta = work.meta
    meta.bitmap = try writeBitmap(work)
    let begun_ns = monotonicNanoseconds()
    let isPaced = mutant(.metaBeforeData) ? false : try syncPages(of: meta)
    let pagesSynced_ns = monotonicNanoseconds()
    try Self.writeMeta(meta, slot: work.slot, store: store, pageSize: geometry.pageSize) {
      (page) throws(DatabaseError) in
      guard !mutant(.lastSyncMissing) else { return }
      // Sync only the meta page if newer pages may be dirty. Many of those are overwritten before the next checkpoint.
      if isOvertaken() || isPaced { try store.sync(page) } else { try store.sync() }
    }
    observer?(pagesSynced_ns - begun_ns, monotonicNanoseconds() - pagesSynced_ns)
    unsynced.withLock { $0.endCheckpoint() }
    return meta
  }

  /// Writes the changed groups. Returns the checksum of all groups.
  private func writeBitmap(_ work: PendingCheckpoint) throws(DatabaseError) -> UInt32 {
    let pageSize = geometry.pageSize
    let layout = work.meta.layout(pageSize: pageSize)
    let groups = layout.groups(pages: Int(work.meta.pages))
    // After opening, the first checkpoint of each slot writes all groups.
    bitmapChecksums[work.slot] += repeatElement(0, count: max(0, groups - bitmapChecksums[work.slot].count))
    let memory = UnsafeMutableRawPointer.allocate(byteCount: max(1, work.groups.count) * pageSize, alignment: 16)
    defer { memory.deallocate() }
    var runs: [PageRun] = []
    for (i, group) in work.groups.enumerated() {
      let page = memory + i * pageSize
      let id = layout.bitmapPage(group: group.group, area: work.slot)
      let header = MutablePageHeader(page)
      header.format(
        id: PageID(id), transaction: work.meta.transaction, level: 0, tree: 0, pageSize: pageSize)
      page.storeBytes(of: PageType.bitmap.rawValue, toByteOffset: 16, as: UInt8.self)
      if group.group >= layout.firstWide ?? .max { header.setWideGroup(group.group) }
      group.words.withUnsafeBytes { words in
        guard let source = words.baseAddress else { return }
        memcpy(page + headerSize, source, min(words.count, pageSize - headerSize))
      }
      header.seal(pageSize: pageSize)
      bitmapChecksums[work.slot][group.group] = PageHeader(page).crc
      runs.append(PageRun(offset: UInt64(id) << geometry.shift, bytes: .init(start: page, count: pageSize)))
    }
    if !mutant(.pacedBitmapNotSynced) {
      unsynced.withLock { for run in runs { $0.noteForCheckpoint(offset: run.offset, count: pageSize) } }
    }
    try store.write(runs)
    return Meta.bitmapChecksum(bitmapChecksums[work.slot].prefix(groups))
  }

  static func writeMeta(
    _ meta: Meta, slot: Int, store: any PageStore, pageSize: Int,
    then: (PageRun) throws(DatabaseError) -> Void = { _ in }
  ) throws(DatabaseError) {
    try meta.withPage(at: FileLayout.metaOffset(slot: slot, pageSize: pageSize), pageSize: pageSize) {
      (page) throws(DatabaseError) in
      try store.write([page])
      try then(page)
    }
  }

  // MARK: Pacing

  /// A checkpoint of at most this many steps is not paced. It delays the WAL only briefly, and one sync is cheaper than
  /// several.
  private static var unpacedStepsMax: Int { 4 }

  /// Syncs the pages of the checkpoint in flight. Returns true if it was paced, and so has left newer pages unsynced.
  private func syncPages(of meta: Meta) throws(DatabaseError) -> Bool {
    let ranges = pause == nil ? [] : rangesToSync(size: meta.pages << geometry.shift)
    guard let pause, ranges.count > Self.unpacedStepsMax else {
      try store.sync()
      return false
    }
    for range in ranges {
      let begun_ns = monotonicNanoseconds()
      // Stop at the first error. The kernel reports a writeback error only once, so a later step would succeed.
      do { try store.sync(range: range) } catch { if !mutant(.stepErrorIgnored) { throw error } }
      guard range == ranges.last || pause(monotonicNanoseconds() - begun_ns) else {
        try store.sync()
        return false
      }
    }
    return true
  }

  private func rangesToSync(size: UInt64) -> [Range<UInt64>] {
    unsynced.withLock { regions in
      // Sync the file's last byte too. The meta page records the file's size, and no other range is sure to make the
      // size durable.
      if !mutant(.pacedSizeNotSynced) { regions.noteForCheckpoint(offset: size - 1, count: 1) }
      return regions
    }.checkpointSteps(size: size)
  }
}
