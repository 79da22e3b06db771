// Making what is published durable.
//
// A checkpoint pins the published snapshot S, and then:
//   1. writes the changed bitmap pages of the meta slot it will use — the slot that the durable checkpoint does not use
//   2. syncs the pages of S (published with plain writes) and the bitmap, at once or in steps (`Checkpoint+Pacing`)
//   3. writes that slot's meta page
//   4. syncs that page: from here on, S is what a crash leaves
// Until 4 returns, the old meta page names an old checkpoint none of whose pages were touched: its pages are kept
// by the reclamation rule (its epoch is pinned), its bitmap area is the other one. So steps 1 and 2 need no sync between
// them, and a crash anywhere finds one complete checkpoint.

import Glibc
import NeedletailThreads
import Synchronization

extension Database {
  /// Makes everything published so far durable. Costs the dirty pages and two syncs or more, which all who wait for them at once
  /// share; nothing if nothing changed.
  ///
  /// Throws `noSpace` (the last one stands, try again), `io` (and the database takes no more writes: what the disk holds is
  /// unknown), `latched`, `closed`.
  package func checkpoint() throws(DatabaseError) {
    try checkOutside()
    try makeDurable(transactionToSync())
  }

  /// The newest published transaction. Throws `closed` or `latched` if no checkpoint can follow.
  func transactionToSync() throws(DatabaseError) -> UInt64 {
    try withWriter { (writer) throws(DatabaseError) in
      if writer.isClosed { throw .closed }
      if let cause = writer.latch { throw .latched(cause: cause) }
      return readers.current.pointee.transaction.load(ordering: .relaxed)
    }
  }

  /// Receives the durations of a checkpoint's two syncs: that of its pages, and the final one of its meta page.
  package typealias SyncObserver = @Sendable (_ pages_ns: UInt64, _ final_ns: UInt64) -> Void

  /// Every later checkpoint calls `observer`, one at a time.
  package func observeSyncs(_ observer: @escaping SyncObserver) {
    checkpointLock.lock()
    defer { checkpointLock.unlock() }
    syncObserver = observer
  }

  /// Returns when `transaction`, which has been published, is durable. Throws as `checkpoint`.
  func makeDurable(_ transaction: UInt64) throws(DatabaseError) {
    guard queue.leads(transaction) else { return }
    defer { queue.end() }
    do throws(DatabaseError) { try checkpoint(force: false) } catch {
      // Who closed the database meanwhile has made it durable, or failed to.
      guard error == .closed, queue.isDurable(transaction) else { throw error }
    }
  }

  /// One of the caller's own. `force`: also where nothing changed.
  func checkpoint(force: Bool) throws(DatabaseError) {
    try checkOutside()
    checkpointLock.lock()
    defer { checkpointLock.unlock() }
    try settleLocked()
    if let work = try begin(force: force) { try finish(work) }
    try replaceOldFormat()
  }

  /// An earlier program takes the newest checkpoint whose format it knows: once the format is a later one, none may be left.
  func replaceOldFormat() throws(DatabaseError) {
    guard withWriter({ $0.hasOldFormat }), !mutant(.oldFormatLeft), let work = try begin(force: true) else { return }
    try finish(work)
  }

  /// The part of a checkpoint that writers wait for. Under the checkpoint lock, as `finish` is.
  func begin(force: Bool = false) throws(DatabaseError) -> Work? {
    try withWriter { (writer) throws(DatabaseError) in try pin(&writer, force: force) }
  }

  /// User words of the durable checkpoint: what a log may forget.
  package var durableWords: [UInt64] { withWriter { $0.durableWords } }
  /// Bytes published since the last checkpoint began.
  package var bytesSinceCheckpoint: UInt64 { withWriter { $0.bytesSinceCheckpoint } }

  struct Work {
    var meta: Meta
    var slot: Int
    var groups: [(group: Int, words: [UInt64])]
    /// Published since the checkpoint before.
    var bytes: UInt64
  }

  /// Step 0, under the writer lock, at a batch boundary: S and the bitmap as it is for S.
  func pin(_ writer: inout Writer, force: Bool) throws(DatabaseError) -> Work? {
    if writer.isClosed { throw .closed }
    if let cause = writer.latch { throw .latched(cause: cause) }
    let snapshot = readers.current
    let transaction = snapshot.pointee.transaction.load(ordering: .relaxed)
    guard force || transaction != writer.durable else { return nil }
    let slot = 1 - writer.durableSlot
    var meta = Meta(
      checkpoint: writer.checkpointNumber + 1, transaction: transaction, pages: UInt64(writer.free.pages),
      storeID: storeID)
    meta.firstWide = writer.free.layout.firstWide
    if meta.firstWide != nil { writer.version = max(writer.version, FormatVersion.wideGroups) }
    (meta.version, meta.isShared) = (writer.version, writer.isShared)
    meta.heldForEarlierReleases = writer.heldForEarlierReleases
    meta.words = snapshot.pointee.wordList
    meta.trees = Array(zip(writer.names.list, snapshot.pointee.rootList)).map { (name: $0.0, root: $0.1) }
    writer.inFlight = transaction
    unsynced.withLock { $0.beginCheckpoint() }
    defer { writer.bytesSinceCheckpoint = 0 }
    return Work(
      meta: meta, slot: slot, groups: writer.free.takeChangedGroups(area: slot), bytes: writer.bytesSinceCheckpoint)
  }

  /// The part that goes on beside writers.
  func finish(_ work: Work) throws(DatabaseError) {
    var meta = work.meta
    do throws(DatabaseError) {
      meta.bitmap = try writeBitmap(work)
      let begun_ns = monotonicNanoseconds()
      let isPaced = mutant(.metaBeforeData) ? false : try syncPages(of: meta)
      let pagesSynced_ns = monotonicNanoseconds()
      try Self.writeMeta(meta, slot: work.slot, store: store, pageSize: geometry.pageSize) {
        (page) throws(DatabaseError) in
        guard !mutant(.lastSyncMissing) else { return }
        // What a writer has published meanwhile is the next checkpoint's: much of it will be written over before that.
        let isOvertaken = readers.current.pointee.transaction.load(ordering: .relaxed) != work.meta.transaction
        if isOvertaken || isPaced { try store.sync(page) } else { try store.sync() }
      }
      syncObserver?(pagesSynced_ns - begun_ns, monotonicNanoseconds() - pagesSynced_ns)
    } catch {
      withWriter { writer in
        if case .noSpace = error { return giveUp(work, &writer) }
        if !mutant(.failedCheckpointForgotten) { writer.latch = writer.latch ?? error.description }
      }
      throw error
    }
    unsynced.withLock { $0.endCheckpoint() }
    withWriter { writer in
      writer.hasOldFormat = writer.durableVersion < work.meta.version
      writer.durableVersion = work.meta.version
      writer.durable = work.meta.transaction
      writer.durableSlot = work.slot
      writer.sharedSlots[work.slot] = meta.isShared
      // If `settle` fails after this checkpoint, it must continue from this one.
      if writer.unsettled != nil { writer.unsettled = meta }
      writer.durableWords = work.meta.words
      writer.checkpointNumber = work.meta.checkpoint
      writer.inFlight = nil
      writer.statistics.checkpoints += 1
      noteStatistics(&writer)
    }
    queue.note(durable: work.meta.transaction)
  }

  /// The disk had no room for a write: the slot is as a crash would have left it, and the next checkpoint writes it whole.
  private func giveUp(_ work: Work, _ writer: inout Writer) {
    writer.free.noteChanged(work.groups.map(\.group), area: work.slot)
    writer.bytesSinceCheckpoint += work.bytes
    writer.inFlight = nil
  }

  /// Writes the groups that changed; returns the checksum of all.
  private func writeBitmap(_ work: Work) throws(DatabaseError) -> UInt32 {
    let pageSize = geometry.pageSize
    let layout = work.meta.layout(pageSize: pageSize)
    let groups = layout.groups(pages: Int(work.meta.pages))
    // The first checkpoint of each slot after opening writes all of them.
    bitmapChecksums[work.slot] += repeatElement(0, count: max(0, groups - bitmapChecksums[work.slot].count))
    let memory = UnsafeMutableRawPointer.allocate(byteCount: max(1, work.groups.count) * pageSize, alignment: 64)
    defer { memory.deallocate() }
    var runs: [PageRun] = []
    for (i, group) in work.groups.enumerated() {
      let page = memory + i * pageSize
      let id = layout.bitmapPage(group: group.group, area: work.slot)
      let header = MutablePageHeader(page)
      header.format(
        id: PageID(id), transaction: work.meta.transaction, level: 0, tree: 0, pageSize: pageSize)
      page.storeBytes(of: PageType.bitmap.rawValue, toByteOffset: 16, as: UInt8.self)
      if group.group >= layout.firstWide ?? .max { header.setGarbage(group.group) }
      let words = mutant(.bitmapOfTheMoment) ? withWriter { $0.free.words(of: group.group) } : group.words
      words.withUnsafeBytes { words in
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
    let page = UnsafeMutableRawPointer.allocate(byteCount: metaSize, alignment: 64)
    defer { page.deallocate() }
    meta.encode(into: page, pageSize: pageSize)
    let offset = UInt64(slot * FileLayout.metaStride(pageSize: pageSize))
    let run = PageRun(offset: offset, bytes: .init(start: page, count: metaSize))
    try store.write([run])
    try then(run)
  }
}
