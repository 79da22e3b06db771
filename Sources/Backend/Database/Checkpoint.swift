// Making what is published durable, and finding it again.
//
// A checkpoint pins the published snapshot S, and then:
//   1. writes the changed bitmap pages of the meta slot it will use — the slot that the durable checkpoint does not use
//   2. fdatasync: pages of S (published with plain writes) and the bitmap are on disk
//   3. writes that slot's meta page
//   4. syncs that page: from here on, S is what a crash leaves
// Until 4 returns, the old meta page names an old checkpoint none of whose pages were touched: its pages are kept
// by the reclamation rule (its epoch is pinned), its bitmap area is the other one. So steps 1 and 2 need no sync between
// them, and a crash anywhere finds one complete checkpoint.

import CNeedletail
import Glibc
import NeedletailThreads
import Synchronization

extension Database {
  /// Makes everything published so far durable. Costs the dirty pages and two fdatasyncs, which all who wait for them at once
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
  private func pin(_ writer: inout Writer, force: Bool) throws(DatabaseError) -> Work? {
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
      if !mutant(.metaBeforeData) { try store.sync() }
      let pagesSynced_ns = monotonicNanoseconds()
      try Self.writeMeta(meta, slot: work.slot, store: store, pageSize: geometry.pageSize) {
        (page) throws(DatabaseError) in
        guard !mutant(.lastSyncMissing) else { return }
        // What a writer has published meanwhile is the next checkpoint's: much of it will be written over before that.
        let isOvertaken = readers.current.pointee.transaction.load(ordering: .relaxed) != work.meta.transaction
        if isOvertaken { try store.sync(page) } else { try store.sync() }
      }
      syncObserver?(pagesSynced_ns - begun_ns, monotonicNanoseconds() - pagesSynced_ns)
    } catch {
      withWriter { writer in
        if case .noSpace = error { return giveUp(work, &writer) }
        if !mutant(.failedCheckpointForgotten) { writer.latch = writer.latch ?? error.description }
      }
      throw error
    }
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

  // MARK: Creating

  private static let sizeAtCreation: UInt64 = 2 << 20

  /// Did a crash cut `format` short? Then no meta page is valid, the store is no longer than `format` makes it, and it
  /// holds zeros but for what `format` writes, all or part of it: the first meta page and the headers of
  /// bitmap pages. Anything else is somebody's data and stays.
  static func isUnfinished(_ store: any PageStore) -> Bool {
    guard store.size <= sizeAtCreation else { return false }
    let bytes = UnsafeRawBufferPointer(start: store.base, count: Int(store.size))
    guard store.size >= UInt64(metaSize) else { return bytes.allSatisfy { $0 == 0 } }
    guard Meta.isFragment(store.base) else { return false }
    var headers: [Int] = []
    for pageSize in [512, 1024, 2048, 4096, 8192, 16384, 32768, 65536] {
      let layout = FileLayout(pageSize: pageSize)
      let groupBytes = layout.groupPages * pageSize
      for group in 0...bytes.count / groupBytes {
        headers.append(layout.bitmapPage(group: group, area: 0) * pageSize)
      }
    }
    var position = metaSize
    for header in headers.sorted() where header >= position && header + headerSize <= bytes.count {
      guard isZero(bytes[position..<header]) else { return false }
      position = header + headerSize
    }
    return isZero(bytes[position...])
  }

  private static func isZero(_ bytes: Slice<UnsafeRawBufferPointer>) -> Bool {
    let bytes = UnsafeRawBufferPointer(rebasing: bytes)
    // An empty slice has an address too, perhaps behind the end of the file.
    guard let first = bytes.baseAddress, !bytes.isEmpty else { return true }
    return first.load(as: UInt8.self) == 0 && memcmp(first, first + 1, bytes.count - 1) == 0
  }

  /// Makes an empty store an empty database. The meta page comes last: until it is whole, `isUnfinished`.
  static func format(_ store: any PageStore, pageSize: Int) throws(DatabaseError) {
    let geometry = try PageGeometry(pageSize: pageSize)
    let stride = FileLayout.metaStride(pageSize: pageSize)
    if store.size > 0, !mutant(.sizeNotRestated) { try store.restateSize() }
    try store.grow(to: max(sizeAtCreation, UInt64(8 * stride)))
    let pages = store.size >> geometry.shift
    let meta = Meta(checkpoint: 1, transaction: 1, pages: pages, storeID: .random(in: 1...UInt64.max))
    let free = FreeSpace(geometry: geometry, pages: Int(pages))
    try writeEmptyBitmap(free, area: 0, store: store)
    try store.sync()
    try writeMeta(meta, slot: 0, store: store, pageSize: pageSize)
    try store.sync()
  }

  private static func writeEmptyBitmap(
    _ free: FreeSpace, area: Int, store: any PageStore
  ) throws(DatabaseError) {
    let pageSize = free.geometry.pageSize
    let page = UnsafeMutableRawPointer.allocate(byteCount: pageSize, alignment: 64)
    defer { page.deallocate() }
    for group in 0..<free.groups {
      let id = free.layout.bitmapPage(group: group, area: area)
      memset(page, 0, pageSize)
      let header = MutablePageHeader(page)
      header.format(id: PageID(id), transaction: 1, level: 0, tree: 0, pageSize: pageSize)
      page.storeBytes(of: PageType.bitmap.rawValue, toByteOffset: 16, as: UInt8.self)
      header.seal(pageSize: pageSize)
      try store.write([PageRun(offset: UInt64(id) << free.geometry.shift, bytes: .init(start: page, count: pageSize))])
    }
  }

  // MARK: Opening

  struct Recovered {
    var meta: Meta
    var slot: Int
    var geometry: PageGeometry
    var free: FreeSpace
    /// The other meta page is no meta page: it may have named a newer checkpoint, after which pages of this one were reused.
    var isDoubtful = false
    /// Whether each meta page is valid and has the shared format.
    var sharedSlots = [false, false]
  }

  static func createOrRecover(
    _ store: any PageStore, _ participant: Participant?, path: String, options: DatabaseOptions
  ) throws(DatabaseError) -> Recovered {
    let isNew =
      participant?.isFirst != false && (mutant(.unfinishedCreationKept) ? store.size == 0 : isUnfinished(store))
    if isNew, options.mustExist { throw .notADatabase(path: path) }
    if isNew, !options.readOnly { try format(store, pageSize: options.pageSize) }
    guard let participant else { return try recover(store, path: path) }
    return try recover(store, path: path, as: participant, readOnly: options.readOnly)
  }

  /// Transactions are never used twice, also not by a life of the database whose last batches a crash undid: each open
  /// begins a range of its own.
  static let transactionsPerLife: UInt64 = 1 << 40

  /// How many times the file was opened for writing, this time included.
  package var lives: UInt64 { readers.current.pointee.transaction.load(ordering: .relaxed) / Self.transactionsPerLife }

  /// After `recover`, before any page can be reused. Throws `noSpace`, and is to be called again, where the disk is full
  /// and an overwrite needs room.
  func settle() throws(DatabaseError) {
    checkpointLock.lock()
    defer { checkpointLock.unlock() }
    try settleLocked()
  }

  private func settleLocked() throws(DatabaseError) {
    let found = try withWriter { (writer) throws(DatabaseError) -> (meta: Meta, slot: Int)? in
      guard let meta = writer.unsettled else { return nil }
      if writer.isClosed { throw .closed }
      if let cause = writer.latch { throw .latched(cause: cause) }
      if let participant = readers.participant { holdForEarlierReleases(participant, &writer) }
      return (meta, writer.durableSlot)
    }
    guard let found else { return }
    do throws(DatabaseError) { try confirm(found.meta, slot: found.slot) } catch {
      if case .noSpace = error { throw error }
      withWriter { $0.latch = $0.latch ?? error.description }
      throw error
    }
    let exported = readers.participant?.memory.exported.transaction ?? 0
    if !mutant(.transactionsUsedAgain) { try beginLife(after: max(found.meta.transaction, exported)) }
    try convertFormat()
    withWriter { writer in
      if let participant = readers.participant { beginExporting(participant, &writer) }
      writer.unsettled = nil
    }
  }

  /// After a process death the page cache may show a meta page that the disk does not have yet: writes it again, the same
  /// bytes, and syncs. The same holds for a size beyond the checkpoint's, which the next checkpoint will rely on.
  private func confirm(_ meta: Meta, slot: Int) throws(DatabaseError) {
    if store.size > meta.pages << geometry.shift, !mutant(.sizeNotRestated) { try store.restateSize() }
    if !mutant(.metaNotRewritten) {
      try Self.writeMeta(meta, slot: slot, store: store, pageSize: geometry.pageSize)
    }
    if !mutant(.opensWithoutSync) { try store.sync() }
  }

  /// A checkpoint that moves the transaction numbers on, into the slot that was not chosen.
  private func beginLife(after transaction: UInt64) throws(DatabaseError) {
    let work = try withWriter { (writer) throws(DatabaseError) -> Work? in
      let next = (transaction / Self.transactionsPerLife + 1) * Self.transactionsPerLife
      guard next < Meta.countersEnd - Self.transactionsPerLife,
        writer.checkpointNumber < Meta.countersEnd - Self.transactionsPerLife
      else {
        throw .noValidMeta(
          path: path, detail: "the file's counters are exhausted; reset them with needletail db compact")
      }
      if readers.current.pointee.transaction.load(ordering: .relaxed) < next {
        republish(&writer, transaction: next)
      }
      return try pin(&writer, force: true)
    }
    if let work { try finish(work) }
  }

  /// The published state again, under another number and for the file as long as it is now.
  func republish(_ writer: inout Writer, transaction: UInt64) {
    let current = readers.current
    let snapshot = writer.snapshots.take()
    Snapshot.fill(
      snapshot, transaction: transaction, limit: PageID(writer.free.pages), roots: current.pointee.rootList,
      words: current.pointee.wordList, names: writer.names)
    show(snapshot, &writer)
  }

  /// `exported`: the snapshot that readers in other processes may still be using.
  static func recover(
    _ store: any PageStore, path: String, exported: Descriptor.Summary? = nil
  ) throws(DatabaseError) -> Recovered {
    let (meta, slot, pageSize) = try chooseMeta(store, path: path)
    let geometry = try PageGeometry(pageSize: pageSize)
    let firstWide =
      exported.map { $0.firstWide(after: meta, pageSize: pageSize, fileSize: store.size) } ?? meta.firstWide
    var free = FreeSpace(geometry: geometry, pages: Int(meta.pages), firstWide: firstWide)
    try loadBitmap(&free, meta, area: slot, store: store)
    let isDoubtful = try isDoubtful(meta, slot: slot, store: store, free: free, path: path)
    free.extend(to: Int(min(store.size >> geometry.shift, UInt64(dirtyBit))))
    let sharedSlots = [0, FileLayout.metaStride(pageSize: pageSize)].map {
      (try? Meta(decoding: store.base + $0, fileSize: store.size))?.isShared == true
    }
    return Recovered(
      meta: meta, slot: slot, geometry: geometry, free: free, isDoubtful: isDoubtful, sharedSlots: sharedSlots)
  }

  /// Whether the other meta page is none, as a torn write leaves it. One that is whole and impossible is no crash's doing: it may
  /// be the newer one, so the file is refused.
  ///
  /// From the second checkpoint on both are written, so zeros are no page that was never written, and no crash leaves them: where
  /// that slot's bitmap is newer than this checkpoint, so was the page.
  private static func isDoubtful(
    _ meta: Meta, slot: Int, store: any PageStore, free: FreeSpace, path: String
  ) throws(DatabaseError) -> Bool {
    let pageSize = free.geometry.pageSize
    let page = store.base + (1 - slot) * FileLayout.metaStride(pageSize: pageSize)
    do throws(Meta.Problem) {
      _ = try Meta(decoding: page, fileSize: store.size)
      return false
    } catch {
      switch error {
      case .notOurs, .damaged("checksum"): break
      case .damaged(let what): throw .noValidMeta(path: path, detail: "meta page \(1 - slot): \(what)")
      case .version(let found): throw .unsupportedVersion(found: found, supported: FormatVersion.newest)
      }
    }
    guard isZero(UnsafeRawBufferPointer(start: page, count: metaSize)[...]) else { return true }
    guard meta.checkpoint > 1 else { return false }
    for group in 0..<free.groups {
      let id = free.layout.bitmapPage(group: group, area: 1 - slot)
      guard id < free.pages else { break }
      let header = PageHeader(store.base + id * pageSize)
      guard header.id == PageID(id), header.type == PageType.bitmap.rawValue, header.transaction > meta.transaction,
        header.checksum(pageSize: pageSize) == header.crc
      else { continue }
      throw .noValidMeta(
        path: path, detail: "the newest meta page is zeroed, and the previous checkpoint lacks later writes")
    }
    return true
  }

  /// With one meta page damaged, either its write was torn by a crash, and this checkpoint is the newest and whole;
  /// or the page went bad later, and this checkpoint's pages may have been used again. Every page of the tree knows its
  /// transaction and the bitmap its pages, so a walk over everything tells.
  func verifyDoubtful() throws(DatabaseError) {
    let report = try check()
    guard let problem = report.problems.first else { return }
    throw .noValidMeta(
      path: path,
      detail: "one meta page is corrupt, and so is the checkpoint of the other: page \(problem.page): "
        + problem.reason.rawValue)
  }

  private static func chooseMeta(_ store: any PageStore, path: String) throws(DatabaseError) -> (Meta, Int, Int) {
    try chooseMeta(fileSize: store.size, path: path) { store.base + $0 }
  }

  /// The valid meta page with the higher checkpoint number. The second one's place depends on the page size, which only
  /// the first one states; where the first is damaged every possible place is tried. `page`: the bytes at an offset, nil
  /// where the disk does not give them.
  static func chooseMeta(
    fileSize: UInt64, path: String, _ page: (Int) -> UnsafeRawPointer?
  ) throws(DatabaseError) -> (meta: Meta, slot: Int, pageSize: Int) {
    var candidates: [(meta: Meta, slot: Int, pageSize: Int)] = []
    var problems: [Meta.Problem] = []
    func look(at offset: Int, slot: Int) {
      guard UInt64(offset + metaSize) <= fileSize else { return }
      guard let page = page(offset) else { return problems.append(.damaged("it cannot be read")) }
      do throws(Meta.Problem) {
        let pageSize = try Meta.statedPageSize(page)
        guard slot * FileLayout.metaStride(pageSize: pageSize) == offset else { return }
        candidates.append((try Meta(decoding: page, fileSize: fileSize), slot, pageSize))
      } catch {
        problems.append(error)
      }
    }
    look(at: 0, slot: 0)
    for stride in [4096, 8192, 16384, 32768, 65536] { look(at: stride, slot: 1) }
    if let best = candidates.max(by: { $0.meta.checkpoint < $1.meta.checkpoint }) { return best }
    for case .version(let found) in problems {
      throw .unsupportedVersion(found: found, supported: FormatVersion.newest)
    }
    if problems.allSatisfy({ $0 == .notOurs }) { throw .notADatabase(path: path) }
    throw .noValidMeta(path: path, detail: problems.map { "\($0)" }.joined(separator: "; "))
  }

  /// Reads the area of the chosen meta page: pages marked there are live, all others free.
  private static func loadBitmap(
    _ free: inout FreeSpace, _ meta: Meta, area: Int, store: any PageStore
  ) throws(DatabaseError) {
    let pageSize = free.geometry.pageSize
    let groupPages = free.groupPages
    var checksums: [UInt32] = []
    for group in 0..<free.groups {
      let id = free.layout.bitmapPage(group: group, area: area)
      guard id < free.pages else { break }
      let page = store.base + id * pageSize
      let header = PageHeader(page)
      guard header.id == PageID(id) else { throw .corrupt(page: PageID(id), reason: .identity) }
      guard header.type == PageType.bitmap.rawValue else { throw .corrupt(page: PageID(id), reason: .kind) }
      guard header.checksum(pageSize: pageSize) == header.crc else {
        throw .corrupt(page: PageID(id), reason: .checksum)
      }
      guard header.transaction <= meta.transaction else { throw .corrupt(page: PageID(id), reason: .transaction) }
      checksums.append(header.crc)
      for i in 0..<groupPages / 64 {
        var word = page.u64(headerSize + 8 * i)
        while word != 0 {
          let bit = group * groupPages + i * 64 + word.trailingZeroBitCount
          guard free.markLive(bit) else { throw .corrupt(page: PageID(id), reason: .bounds) }
          word &= word - 1
        }
      }
    }
    guard meta.bitmap == 0 || meta.bitmap == Meta.bitmapChecksum(checksums) else {
      let first = free.layout.bitmapPage(group: 0, area: area)
      throw .corrupt(page: PageID(first), reason: .stale)
    }
  }
}
