// A database: one file, any number of readers, one writer at a time.
//
// State is divided by who may touch it: the reader table by anyone (atomics), `writer` under the writer lock,
// `checkpointLock` serialises checkpoints and is always taken before the writer lock.

import CNeedletail
import Glibc
import NeedletailThreads
import Synchronization

// Unchecked Sendable: all mutable state is `writer`, reached only through `withWriter`, and the atomics of `readers`.
/// An ordered key-value store in one file, with any number of concurrent readers and one writer at a time.
public final class Database: @unchecked Sendable {
  /// What the writer lock guards.
  struct Writer {
    var free: FreeSpace
    var reclaimer = Reclaimer()
    var snapshots = SnapshotPool()
    /// As of the last `findPinnedEpochs`, ascending.
    var epochs: [UInt64] = []
    var names: TreeNames
    /// The durable checkpoint's epoch and meta slot, and the epoch of the one being written.
    var durable: UInt64
    var durableSlot: Int
    var checkpointNumber: UInt64
    var inFlight: UInt64?
    var durableWords: [UInt64]
    /// Format that the published state needs, that of the durable checkpoint, and whether the one before has an earlier one.
    var version: UInt32
    var durableVersion: UInt32
    var hasOldFormat = false
    var latch: String?
    /// The checkpoint that was found on opening, until `settle` has made it safe to write.
    var unsettled: Meta?
    var isClosed = false
    var isShrinking = false
    var slackRefusedAt: UInt64?
    /// The last transaction whose snapshot says that the store is mapped where it no longer is.
    var lastElsewhere: UInt64 = 0
    var bytesSinceCheckpoint: UInt64 = 0
    var statistics = DatabaseStatistics()
    /// The transaction of the checkpoint that the database was opened at.
    let recovered: UInt64
    /// Whether checkpoints have the shared format, and whether each meta page has it.
    var isShared: Bool
    var sharedSlots: [Bool]
    /// See `Database+Format`.
    var heldForEarlierReleases: UInt64?
    /// Set when a shared writer has settled.
    var exporter: Exporter?
  }

  let path: String
  let geometry: PageGeometry
  let store: any PageStore
  let readers: ReaderTable
  let storeID: UInt64
  package let sizes = DatabaseSizes()
  /// Nil where the options say not to verify reads.
  let verified: VerifiedPages?
  let hints: RecordHints?
  package let home = HomeProcess.mark()
  /// Set when opening is done.
  private(set) var savesAtClose = false
  let slack: Double
  let closeFailed: @Sendable (DatabaseError) -> Void
  /// Unchecked: looking for overlapping access would be done several times for each page.
  @exclusivity(unchecked) var writer: Writer
  let writerLock = Lock()
  let checkpointLock = Lock()
  let queue = CheckpointQueue()
  let asyncQueue = AsyncQueue()
  /// Of the bitmap pages of each meta slot, by group. Under the checkpoint lock.
  var bitmapChecksums: [[UInt32]] = [[], []]
  /// See `observeSyncs`. Under the checkpoint lock.
  var syncObserver: SyncObserver?
  /// See `paceCheckpoints`. Under the checkpoint lock.
  var checkpointPause: CheckpointPause?
  /// Taken after all others.
  let unsynced: Guarded<UnsyncedRegions>
  /// What `sealPages` has prepared. Kept between batches, so that a small one allocates nothing. Under the writer lock.
  @exclusivity(unchecked) var sealed = (numbers: [PageID](), runs: [PageRun]())
  /// Taken before all others.
  let shrinkLock = Lock()
  /// What `statistics` tells, apart from the readers.
  let noted = Guarded(DatabaseStatistics())
  /// Whether the file could not grow when it last had to.
  let isFull = Atomic(false)
  @exclusivity(unchecked) private(set) var batch: WriteBatch!

  // MARK: Opening

  /// Opens the database file at `path`. By default, a missing file is created.
  ///
  /// The file is locked: a conflicting open, from this process or another, throws `inUse`. `DatabaseOptions.shared`
  /// admits readers beside a writer. After a crash, the database opens at its last checkpoint, which is the state saved
  /// by the last `sync`, durable update or `close`.
  public static func open(
    _ path: String, _ options: DatabaseOptions = DatabaseOptions()
  ) throws(DatabaseError) -> Database {
    var options = options
    if options.immutable { options.readOnly = true }
    let (store, participant) = try openFile(path, options)
    do throws(DatabaseError) {
      return try Database(store, participant, path: path, options: options, savesAtClose: options.savesAtClose)
    } catch {
      participant?.abandon()
      store.close()
      throw error
    }
  }

  /// Opens what `store` holds; an empty store becomes an empty database. On an error the store is the caller's to close,
  /// who may find it closed. With `savesAtClose` false, closing is as a crash: only checkpoints last.
  package convenience init(
    store: any PageStore, path: String, options: DatabaseOptions, savesAtClose: Bool = false
  ) throws(DatabaseError) {
    try self.init(store, nil, path: path, options: options, savesAtClose: savesAtClose)
  }

  private init(
    _ store: any PageStore, _ participant: Participant?, path: String, options: DatabaseOptions, savesAtClose: Bool
  ) throws(DatabaseError) {
    self.store = store
    self.path = path
    closeFailed = options.closeFailed
    slack = options.slack
    unsynced = Guarded(UnsyncedRegions(regionBytes: options.regionBytes))
    let opened = try Self.createOrRecover(store, participant, path: path, options: options)
    geometry = opened.geometry
    storeID = opened.meta.storeID
    let follows = participant != nil && options.readOnly
    let pagesMax = follows ? Follower.pagesMax(geometry) : min(store.capacity >> geometry.shift, UInt64(dirtyBit))
    verified = options.verifiesReads ? try VerifiedPages(pages: pagesMax, newest: opened.meta.transaction) : nil
    hints = options.guessesRecords ? RecordHints() : nil
    var snapshots = SnapshotPool()
    let first = snapshots.take()
    let names = TreeNames(opened.meta.trees.map { $0.name })
    Snapshot.fill(first, from: opened.meta, limit: PageID(opened.free.pages), names: names)
    first.pointee.base = store.base
    var follower: Follower?
    if follows, let participant, let file = store as? FilePageStore {
      follower = Follower(participant, store: file, path: path, geometry: geometry, verified: verified)
    }
    readers = ReaderTable(
      capacity: options.readersMax, first: first, membarrier: options.membarrier, participant: participant,
      follower: follower)
    writer = Writer(
      free: opened.free, snapshots: snapshots, names: names,
      durable: opened.meta.transaction, durableSlot: opened.slot, checkpointNumber: opened.meta.checkpoint,
      durableWords: opened.meta.words, version: opened.meta.version, durableVersion: opened.meta.version,
      recovered: opened.meta.transaction, isShared: participant != nil, sharedSlots: opened.sharedSlots,
      heldForEarlierReleases: participant == nil ? nil : opened.meta.heldForEarlierReleases)
    batch = WriteBatch(
      geometry: geometry, allocator: self, base: store.base, verified: verified, bytesMax: options.batchBytes)
    try start(from: opened, readOnly: options.readOnly)
    self.savesAtClose = savesAtClose && !options.readOnly
    _ = OpenDatabases.forkHandlers
    if self.savesAtClose { OpenDatabases.add(self) }
  }

  private func start(from opened: Recovered, readOnly: Bool) throws(DatabaseError) {
    if opened.isDoubtful, !readOnly, !mutant(.olderCheckpointTrusted) { try verifyDoubtful() }
    if let participant = readers.participant, participant.isFirst { exportCheckpoint(to: participant) }
    if readOnly {
      writer.latch = DatabaseError.readOnlyCause
      // Claims a block of slots, which makes this process visible to `SharingReport`.
      if readers.follower != nil { try makeReader().free() }
    } else {
      writer.unsettled = opened.meta
      // On a full disk reads go on, and the first write tries again.
      do throws(DatabaseError) { try settle() } catch {
        guard case .noSpace = error else { throw error }
      }
    }
    readers.participant?.admitOthers()
    noteStatistics(&writer)
  }

  /// Also inside an update, on its thread.
  func withWriter<R, E: Error>(_ body: (inout Writer) throws(E) -> R) throws(E) -> R {
    if writerLock.isMine { return try body(&writer) }
    writerLock.lock()
    defer { writerLock.unlock() }
    return try body(&writer)
  }

  // MARK: Reading

  /// A reader slot. Throws `readersFull`, `closed`, `inUse` (in a forked child).
  package func makeReader() throws(DatabaseError) -> ReaderHandle {
    guard !readers.isClosing else { throw .closed }
    try checkHome()
    guard let (index, slot) = readers.take() else { throw .readersFull(maximum: readers.capacity) }
    return ReaderHandle(table: readers, index: index, slot: slot, geometry: geometry, verified: verified, hints: hints)
  }

  /// Runs `body` on a pinned snapshot, with a reader of its own.
  func withPin<R>(_ body: (SnapshotView) throws(DatabaseError) -> R) throws(DatabaseError) -> R {
    let reader = try makeReader()
    defer { reader.free() }
    let view = reader.pin()
    defer { if reader.unpinAsksClosing() { letGo() } }
    try view.checkOpen()
    return try body(view)
  }

  /// The tree of that name in the published snapshot. A tree keeps its id for as long as the database is open.
  package func tree(named name: String) -> TreeID? {
    if readers.follower != nil { return try? withPin { $0.tree(named: name) } }
    return withWriter { writer in
      let names = writer.names.list.prefix(namedTreesMax)
      return name.isEmpty ? nil : names.firstIndex { isSameName($0, name) }.map { TreeID(UInt8($0)) }
    }
  }

  // MARK: Writing

  /// Whether the disk, when it was full, had no room for pages that the file has.
  package var refusesOverwrites: Bool { store.refusesOverwrites }

  /// Runs `body` on a batch and publishes what it did, atomically; when `body` throws, nothing happened.
  ///
  /// Readers that pin after this returns see the batch. It is durable after the next `checkpoint`. One writer at a
  /// time: others wait. Throws what `body` throws, `noSpace` (the disk is full; nothing happened), `latched`, `io`, `inUse`
  /// inside another update of the thread and in a forked child.
  package func write<R>(_ body: (WriteBatch) throws -> R) throws -> R {
    try beginBatch()
    defer { endBatch() }
    do {
      let result = try body(batch)
      try commitBatch()
      return result
    } catch {
      abortBatch()
      throw error
    }
  }

  // The steps of `write` and `OpenWrite`. They are inlined because every put of the server runs them.

  /// Takes the writer lock and opens the batch. Unless it throws, `endBatch` must follow.
  @inline(__always) func beginBatch() throws(DatabaseError) {
    try checkOutside()
    writerLock.lock()
    while case .some = writer.unsettled {
      writerLock.unlock()
      try settle()
      writerLock.lock()
    }
    do throws(DatabaseError) { try checkWritable() } catch {
      noteStatistics(&writer)
      writerLock.unlock()
      throw error
    }
    if mayReclaim(&writer) { reclaim(&writer) }
    batch.open(after: readers.current, base: store.base, names: writer.names.list)
  }

  /// Publishes the batch. If it throws, `abortBatch` must follow.
  @inline(__always) func commitBatch() throws(DatabaseError) {
    if let failure = batch.failure { throw failure }
    // The process may have forked since `beginBatch`.
    try checkHome()
    if batch.isChanged { try publish() }
  }

  func abortBatch() {
    // What is still being written must not be given to others. A forked child has no thread that writes.
    if home.isHere { try? land() }
    for (first, run) in batch.scratch.overflows where !mutant(.abandonedValuesKept) {
      releaseRun(first, count: run.pages)
    }
    batch.abandon()
    for id in writer.free.letGoOfAll() where !mutant(.abandonedSpillsKept) { release(id, count: 1, &writer) }
  }

  @inline(__always) func endBatch() {
    batch.close(isPublished: readers.current.pointee.transaction.load(ordering: .relaxed) == batch.transaction)
    noteStatistics(&writer)
    writerLock.unlock()
  }

  /// An update cannot wait for itself, nor a child for its parent.
  package func checkOutside() throws(DatabaseError) {
    guard home.isHere, !writerLock.isMine else { throw .inUse(path: path) }
  }

  func checkHome() throws(DatabaseError) {
    guard home.isHere else { throw .inUse(path: path) }
  }

  private func checkWritable() throws(DatabaseError) {
    if writer.isClosed { throw .closed }
    if let cause = writer.latch { throw .latched(cause: cause) }
    if let exporter = writer.exporter { try tendReaders(exporter) }
  }

  // MARK: Space

  /// Into `sealed.numbers`.
  func allocatePages(_ count: Int, leaving spare: Int) throws(DatabaseError) {
    try addSlack(for: count)
    while true {
      if count + spare <= writer.free.available, writer.free.allocate(count, into: &sealed.numbers) { return }
      if writer.free.allowAll() { continue }
      try grow(by: count + spare - writer.free.reusablePages)
    }
  }

  /// Grows the file by at least `count` pages, in steps of 2 MiB or a 32nd of the file, at most 8 MiB more than asked.
  /// If dead readers held pages, it frees those instead, and the caller must try again.
  func grow(by count: Int) throws(DatabaseError) {
    try checkHome()
    try land()
    if reclaimFromDeparted(&writer) { return }
    let step: UInt64 = 2 << 20
    let size = store.size
    let wanted = UInt64(count) << geometry.shift
    let generous = max(wanted, min(size / 32, 8 << 20))
    // A group's bitmap pages come out of the new pages: two for each group begun.
    let newSize = (size + generous + UInt64(4 * geometry.pageSize) + step - 1) / step * step
    isFull.store(true, ordering: .relaxed)
    guard newSize <= store.capacity, newSize >> geometry.shift <= UInt64(dirtyBit) else {
      throw .noSpace(bytes: wanted)
    }
    do throws(DatabaseError) { try store.grow(to: newSize) } catch {
      // A full disk leaves the file as it was, and so does a lack of addresses; other failures leave nobody knows what.
      switch error {
      case .noSpace, .reservation: break
      default: latch(error)
      }
      throw error
    }
    writer.free.extend(to: Int(newSize >> geometry.shift))
    isFull.store(false, ordering: .relaxed)
  }

  // Readers hold the database: none is left. Also where opening failed after everything was set up.
  deinit { free() }
}

// What the open batch calls, under the writer lock.
extension Database {
  func allocateRun(_ count: Int) throws(DatabaseError) -> PageID {
    if count > writer.free.layout.runMax { widen() }
    defer { writer.free.narrow() }
    while true {
      if count + spare <= writer.free.available, let first = writer.free.allocateRun(count) { return first }
      if writer.free.allowAll() { continue }
      try grow(by: count + count / 8 + max(8, spare))
      batch.raiseLimit(to: PageID(writer.free.pages), base: store.base)
    }
  }

  /// Wide groups begin behind the whole file. A checkpoint may still have bitmap pages in an end that a shrink has given
  /// up but not yet cut, so this takes the end back.
  private func widen() {
    if writer.free.layout.firstWide == nil, !mutant(.widensIntoForgottenEnd) {
      writer.free.extend(to: Int(min(store.size >> geometry.shift, UInt64(dirtyBit))))
      batch.raiseLimit(to: PageID(writer.free.pages), base: store.base)
    }
    writer.free.widen()
  }

  func releaseRun(_ first: PageID, count: Int) { release(first, count: count, &writer) }

  /// Whether the published snapshot reaches the page, or the batch has spilled it; and the batch has not replaced it.
  func isLive(_ id: PageID) -> Bool { writer.free.isLive(id) || isHeld(id) }

  /// Whether the batch has spilled it, and not replaced it.
  func isHeld(_ id: PageID) -> Bool { writer.free.isHeld(id) }

  /// The batch replaces these pages; false, and nothing is done, where one of them is not live.
  func retire(_ first: PageID, count: Int) -> Bool {
    isHeld(first) ? writer.free.letGo(first, count: count) : writer.free.retire(first, count: count)
  }

  /// The batch does not replace them after all.
  func revive(_ first: PageID, count: Int, isHeld: Bool) {
    if isHeld { writer.free.hold(first, count: count) } else { writer.free.becameLive(first, count: count) }
  }

  /// Empties the batch's memory. The pages go where they would at publication, and are used from there as published ones are. No snapshot, meta page or
  /// bitmap knows them: after a crash, or when the batch fails, they are free.
  func spill() throws(DatabaseError) {
    try checkHome()
    try land()
    release(batch.takeFreedOwn(), &writer)
    try sealPages()
    for id in sealed.numbers { writer.free.hold(id, count: 1) }
    for (first, run) in batch.scratch.overflows { writer.free.hold(first, count: run.pages) }
    batch.depart(PageFlight(sealed.runs, to: store), limit: PageID(writer.free.pages), base: store.base)
  }
}
