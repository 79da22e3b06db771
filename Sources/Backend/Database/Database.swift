// A database: one file, any number of readers, one writer at a time.
//
// The reader table consists of atomics, and any thread may use it. The locks are taken in this order:
//
//   the role              held for a whole update, which may stay open indefinitely
//   the checkpoint lock   held for a whole checkpoint (`Checkpointer`)
//   the writer lock       guards the committed state; an update holds it only to begin, grow the file, spill and end
//
// A sync needs the last two and never the role, so it does not wait for an open update.

import NeedletailSystem
import Synchronization

// Unchecked Sendable: the role guards `sealed` and `batch`, and the writer lock `writer`. `FreeSpace` has its own rule.
// The other parts synchronize themselves.
/// An ordered key-value store in one file, with any number of concurrent readers and one writer at a time.
public final class Database: @unchecked Sendable {
  let path: String
  let mode: AccessMode
  package let geometry: PageGeometry
  let store: any PageStore
  /// Nil unless the store is a file on a disk.
  let cache: PageCache?
  let readers: ReaderTable
  /// For `read`.
  let readerPool = ReaderPool { $0.assumingMemoryBound(to: ReaderState.self).deinitialize(count: 1).deallocate() }
  /// Nil unless the mode is `turnWriter`.
  let turns: WriterTurns?
  /// Nil in a reader, and in a sole writer without a `syncInterval`.
  let backgroundSync: BackgroundSync?
  /// Nil unless the store is a file, and the open follows its path.
  let pathWatch: PathWatch?
  let storeID: UInt64
  package let sizes = DatabaseSizes()
  let tables: ReadTables
  var verified: VerifiedPages? { tables.verified }
  package let home = HomeProcess.mark()
  /// Set when opening is done.
  private(set) var savesAtClose = false
  /// Set while opening, if this open has replaced a file of an older version.
  package internal(set) var conversion: ConversionReport?
  package let options: DatabaseOptions
  /// Unchecked, because the exclusivity check would run several times for each page.
  @exclusivity(unchecked) var writer: Writer
  @exclusivity(unchecked) var space: FreeSpace
  let role = Lock()
  let writerLock = Lock()
  let checkpointer: Checkpointer
  let growth: FileGrowth
  let asyncQueue = AsyncQueue()
  /// A queue of its own, because the thread of `asyncQueue` may be waiting for the role.
  let asyncSyncQueue = AsyncQueue()
  /// What `sealPages` has prepared. Kept between batches, so that a small one allocates nothing.
  @exclusivity(unchecked) var sealed = (numbers: [PageID](), runs: [PageRun]())
  /// The latest statistics, without those of the readers.
  let noted = Guarded(DatabaseStatistics())
  let batch: WriteBatch
  let dictionaries = DictionaryCache()
  /// Whether `migrate` has accepted the file's migrations.
  package let hasMigrated = Atomic(false)

  // MARK: Opening

  /// Opens the database in `store`, or creates one if the store is empty. After an error the caller must close the
  /// store, which may already be closed. Without `savesAtClose`, closing acts as a kill.
  package convenience init(
    store: any PageStore, path: String, options: DatabaseOptions, savesAtClose: Bool = false
  ) throws(DatabaseError) {
    let mode: AccessMode = options.readOnly ? .reader : .writer
    try self.init(store, nil, nil, path: path, mode: mode, options: options, savesAtClose: savesAtClose)
  }

  /// `Database+Open.swift` has the steps before and after this one.
  init(
    _ store: any PageStore, _ participant: Participant?, _ pathWatch: PathWatch?, path: String, mode: AccessMode,
    options: DatabaseOptions,
    savesAtClose: Bool
  ) throws(DatabaseError) {
    assert(mode.isShared == (participant != nil))
    (self.store, self.pathWatch) = (store, pathWatch)
    cache = (store as? FilePageStore)?.cache
    (self.path, self.mode, self.options) = (path, mode, options)
    // Opening makes many small allocations, and its bitmaps grow with the file. Under `ulimit -v`, the mapping of the
    // file has just needed more room than that.
    if MemoryLimit.data != nil { try Allocation.checkRoom(3 * Allocation.smallAllocations + Int(store.size >> 12)) }
    let opened = try Self.createOrRecover(store, participant, path: path, mode: mode, options: options)
    geometry = opened.geometry
    storeID = opened.meta.storeID
    checkpointer = Checkpointer(store: store, geometry: opened.geometry, regionBytes: options.regionBytes)
    let bytesMax = mode.isReadOnly ? store.size : store.capacity
    let pagesMax = mode.follows ? Follower.pagesMax(geometry) : min(bytesMax >> geometry.shift, UInt64(dirtyBit))
    let tables = try ReadTables(
      geometry, fileSize: store.size, pagesMax: pagesMax, newest: opened.meta.transaction, options)
    self.tables = tables
    growth = FileGrowth(store: store, geometry: opened.geometry, tables: tables, slack: options.slack)
    var snapshots = SnapshotPool()
    let first = snapshots.take()
    let names = TreeNames(opened.meta.trees.map { $0.name })
    Snapshot.fill(first, from: opened.meta, limit: PageID(opened.free.pages), names: names)
    first.pointee.base = store.base
    var (follower, turns): (Follower?, WriterTurns?)
    if mode.follows, let participant, let file = store as? FilePageStore {
      // The writer and the readers remap the file under different locks, so each has its own mapping.
      let mapped = mode == .turnWriter ? try file.readOnlyMapping(path: path, options) : file
      follower = Follower(participant, store: mapped, path: path, geometry: geometry, tables: tables)
      if mode == .turnWriter { turns = WriterTurns(participant, file) }
    }
    self.turns = turns
    backgroundSync = mode.isReadOnly ? nil : BackgroundSync(interval: options.syncInterval, turns?.lock)
    // With turns, readers pin through shared memory with a real fence, so `membarrier` is of no use.
    readers = ReaderTable(
      capacity: options.readersMax, first: first, membarrier: options.membarrier && mode != .turnWriter,
      participant: participant, follower: follower)
    space = opened.free
    writer = Writer(
      newest: first, published: PublishedPages(opened.free), snapshots: snapshots, names: names,
      checkpoints: CheckpointState(opened), unsynced: UnsyncedState(recovered: opened.unsynced?.added))
    batch = WriteBatch(geometry: geometry, base: store.base, verified: tables.verified, cache: cache, options: options)
    batch.attach(to: self)
    readers.database = self
    backgroundSync?.attach(self)
    try start(from: opened)
    self.savesAtClose = savesAtClose && !mode.isReadOnly
    _ = OpenDatabases.forkHandlers
    if self.savesAtClose { OpenDatabases.add(self) }
  }

  // MARK: Locks

  /// Runs `body` under the writer lock, which this thread may already hold.
  func withWriter<R, E: Error>(_ body: (inout Writer) throws(E) -> R) throws(E) -> R {
    try writerLock.holding { () throws(E) in try body(&writer) }
  }

  /// As `withWriter`, but first waits for an update of another thread. `body` may use `space`.
  func withRole<R, E: Error>(_ body: (inout Writer) throws(E) -> R) throws(E) -> R {
    try role.holding { () throws(E) in try withWriter(body) }
  }

  /// Runs `body` while no other thread updates or checkpoints.
  func withAllLocks<R, E: Error>(_ body: () throws(E) -> R) throws(E) -> R {
    try role.holding { () throws(E) in
      Forks.delay()
      defer { Forks.allow() }
      return try checkpointer.lock.holding { () throws(E) in try writerLock.holding(body) }
    }
  }

  /// Throws `insideUpdate` or `forked`.
  package func checkOutsideUpdate() throws(DatabaseError) {
    try checkHome()
    guard !role.isMine else { throw .insideUpdate }
  }

  func checkHome() throws(DatabaseError) {
    guard home.isHere else { throw .forked }
  }

  // MARK: Reading

  /// Takes a reader slot. Throws `readersFull`, `noSpace`, `closed`, or `forked`.
  package func makeReader(checks: LeafChecks = .entries) throws(DatabaseError) -> ReaderHandle {
    guard !readers.isClosing else { throw .closed }
    try checkHome()
    guard let (index, slot) = readers.take() else {
      throw readers.follower?.claimFailure ?? .readersFull(maximum: readers.capacity)
    }
    return ReaderHandle(
      table: readers, index: index, slot: slot, geometry: geometry, tables: tables, checks: checks, cache: cache,
      pathWatch: pathWatch)
  }

  package var isOnDisk: Bool { cache != nil }

  /// Whether the file is larger than memory, or was not cached at the open and has not been warmed. Takes no lock.
  package var expectsMisses: Bool { cache?.expectsMisses == true }

  /// Starts reading the whole file into the page cache, if it fits in half of the memory.
  package func startWarming() { cache?.startWarming() }

  /// Runs `body` on a pinned snapshot, using a temporary reader slot.
  func withPin<R>(_ body: (SnapshotView) throws(DatabaseError) -> R) throws(DatabaseError) -> R {
    let reader = try makeReader()
    defer { reader.free() }
    let view = reader.pinAtPath()
    try view.checkOpen()
    return try body(view)
  }

  /// The tree of that name in the published snapshot. A tree keeps its id for as long as the database is open.
  package func tree(named name: String) -> TreeID? {
    if mode.follows { return try? withPin { $0.tree(named: name) } }
    return withWriter { TreeNames.tree(named: name, in: $0.names.list) }
  }

  // Also runs if opening fails after all properties have been initialized.
  deinit { free() }
}
