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
    while writer.unsettled != nil {
      writerLock.unlock()
      try settle()
      writerLock.lock()
    }
    do throws(DatabaseError) { try checkWritable() } catch {
      noteStatistics(&writer)
      writerLock.unlock()
      throw error
    }
    reclaim(&writer)
    let current = readers.current
    let transaction = current.pointee.transaction.load(ordering: .relaxed) + 1
    batch.open(
      transaction: transaction, limit: current.pointee.limit, base: store.base, roots: current.pointee.rootList,
      names: writer.names.list, words: current.pointee.wordList)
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
    batch.close()
    noteStatistics(&writer)
    writerLock.unlock()
  }

  /// An update cannot wait for itself, nor a child for its parent.
  package func checkOutside() throws(DatabaseError) {
    guard home.isHere, !writerLock.isMine else { throw .inUse(path: path) }
  }

  private func checkHome() throws(DatabaseError) {
    guard home.isHere else { throw .inUse(path: path) }
  }

  private func checkWritable() throws(DatabaseError) {
    if writer.isClosed { throw .closed }
    if let cause = writer.latch { throw .latched(cause: cause) }
    if let exporter = writer.exporter { try tendReaders(exporter) }
  }

  /// Frees what no pinned epoch holds any more.
  func reclaim(_ writer: inout Writer) {
    let epochs = pinnedEpochs(&writer)
    release(writer.reclaimer.reclaim(epochs: mutant(.reclaimsWithoutAsking) ? [] : epochs), &writer)
    writer.snapshots.recycle(epochs: epochs)
    if store.hasMoved, !isOldPlaceNeeded(writer) || mutant(.oldPlacesForgottenEarly) { store.forgetOldPlaces() }
  }

  /// Whether a snapshot that is published or pinned says that the store is mapped where it no longer is.
  private func isOldPlaceNeeded(_ writer: borrowing Writer) -> Bool {
    readers.current.pointee.base != store.base || readers.pinned().contains { $0 <= writer.lastElsewhere }
  }

  func release(_ pages: [FreedPage], _ writer: inout Writer) {
    for page in pages { release(page.first, count: Int(page.count), &writer) }
  }

  private func release(_ first: PageID, count: Int, _ writer: inout Writer) {
    writer.free.release(first, count: count)
    store.release(offset: offset(of: first), count: UInt64(count) << geometry.shift)
  }

  func pinnedEpochs(_ writer: inout Writer) -> [UInt64] {
    var epochs = readers.pinned()
    if !mutant(.durableNotPinned) { epochs.append(writer.durable) }
    if let inFlight = writer.inFlight, !mutant(.checkpointInFlightNotPinned) { epochs.append(inFlight) }
    epochs.append(readers.current.pointee.transaction.load(ordering: .relaxed))
    if let exporter = writer.exporter {
      exporter.scan()
      for pin in exporter.pins { epochs.append(pin.transaction) }
      if let held = writer.heldForEarlierReleases { epochs.append(held) }
    }
    epochs.sort()
    return epochs
  }

  /// Writes the batch's pages, and makes the new snapshot the published one.
  private func publish() throws(DatabaseError) {
    try land()
    if batch.hasSpilled { release(batch.takeFreedOwn(), &writer) }
    let (numbers, runs) = try sealPages()
    do throws(DatabaseError) { try store.publish(runs) } catch {
      // No snapshot names these pages: where the disk had no room for them, nothing happened.
      if case .noSpace = error { for id in numbers { release(id, count: 1, &writer) } } else { latch(error) }
      throw error
    }
    publishSnapshot()
    for id in numbers { writer.free.becameLive(id, count: 1) }
    for (first, run) in batch.scratch.overflows { writer.free.becameLive(first, count: run.pages) }
    for id in writer.free.letGoOfAll() { writer.free.becameLive(id, count: 1) }
    let epochs = pinnedEpochs(&writer)
    release(writer.reclaimer.add(batch.freed, epochs: epochs), &writer)
    writer.statistics.batches += 1
  }

  /// Returns when what a spill writes is in the file.
  private func land() throws(DatabaseError) {
    guard let flight = batch.scratch.flight, !mutant(.spillsNotAwaited) else { return }
    do throws(DatabaseError) { try flight.land() } catch {
      if case .noSpace = error {} else { latch(error) }
      throw error
    }
  }

  /// Gives the pages that the batch has in memory their places in the file. Returns the numbers of tree pages, and what is to be
  /// written.
  private func sealPages() throws(DatabaseError) -> ([PageID], [PageRun]) {
    let grows = batch.scratch.pages + writer.free.heldPages > batch.freedPages
    let numbers = try allocatePages(batch.scratch.liveCount, leaving: grows ? spare : 0)
    var runs: [PageRun] = []
    runs.reserveCapacity(numbers.count + batch.scratch.overflows.count)
    batch.scratch.seal(numbers: numbers) { id, page in
      runs.append(PageRun(offset: offset(of: id), bytes: .init(start: page, count: geometry.pageSize)))
    }
    for (first, run) in batch.scratch.overflows {
      runs.append(
        PageRun(offset: offset(of: first), bytes: .init(start: run.memory, count: run.pages * geometry.pageSize)))
    }
    runs.sort { $0.offset < $1.offset }
    // What we write needs no second look.
    if let verified {
      for id in numbers { verified.insert(id) }
      for (first, run) in batch.scratch.overflows {
        verified.insert(first)
        if run.pages > 1 { verified.remove(first + 1, count: run.pages - 1) }
      }
    }
    let bytes = runs.reduce(0) { $0 + UInt64($1.bytes.count) }
    writer.bytesSinceCheckpoint += bytes
    writer.statistics.bytesWritten += bytes
    return (numbers, runs)
  }

  private func publishSnapshot() {
    let new = writer.snapshots.take()
    let roots = batch.roots.map {
      TreeRoot(page: batch.scratch.numberAfterSeal($0.page), level: $0.level, live: $0.live)
    }
    if batch.hasNewNames { writer.names.update(batch.names) }
    writer.version = max(writer.version, batch.version)
    Snapshot.fill(
      new, transaction: batch.transaction, limit: PageID(writer.free.pages), roots: roots, words: batch.words,
      names: writer.names)
    show(new, &writer)
  }

  /// Makes a filled snapshot the published one.
  func show(_ snapshot: SnapshotPointer, _ writer: inout Writer) {
    let old = readers.current
    if old.pointee.base != store.base {
      writer.lastElsewhere = old.pointee.transaction.load(ordering: .relaxed)
    }
    snapshot.pointee.base = store.base
    readers.publish(snapshot)
    writer.snapshots.retire(old)
    // Other processes keep reading the last state after this one has closed.
    if let exporter = writer.exporter, !writer.isClosed {
      exporter.export(snapshot, of: &writer)
    }
  }

  private func offset(of id: PageID) -> UInt64 { UInt64(id) << geometry.shift }

  /// Stops all further writing. What an error left on disk is unknown; only opening anew finds out.
  private func latch(_ error: DatabaseError) { writer.latch = writer.latch ?? error.description }

  // MARK: Space

  private func allocatePages(_ count: Int, leaving spare: Int) throws(DatabaseError) -> [PageID] {
    try addSlack(for: count)
    while true {
      if count + spare <= writer.free.available, let numbers = writer.free.allocate(count) { return numbers }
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
    let (numbers, runs) = try sealPages()
    for id in numbers { writer.free.hold(id, count: 1) }
    for (first, run) in batch.scratch.overflows { writer.free.hold(first, count: run.pages) }
    batch.depart(PageFlight(runs, to: store), limit: PageID(writer.free.pages), base: store.base)
  }
}

extension Snapshot {
  /// Field by field: a reader that comes late may look at the transaction of a recycled snapshot meanwhile (see
  /// `ReaderTable`), so nobody may claim the whole of it.
  static func fill(
    _ snapshot: SnapshotPointer, transaction: UInt64, limit: PageID, roots: [TreeRoot], words: [UInt64],
    names: TreeNames
  ) {
    snapshot.pointee.limit = limit
    snapshot.pointee.treeCount = roots.count
    for i in 0..<treesMax { snapshot.pointee.roots[i] = i < roots.count ? roots[i] : .empty }
    for i in 0..<wordsMax { snapshot.pointee.words[i] = i < words.count ? words[i] : 0 }
    if snapshot.pointee.naming != names.naming {
      for (i, name) in names.list.enumerated() { snapshot.pointee.labels[i] = TreeLabel(name) ?? .none }
      snapshot.pointee.naming = names.naming
    }
    snapshot.pointee.transaction.store(transaction, ordering: .relaxed)
  }

  static func fill(_ snapshot: SnapshotPointer, from meta: Meta, limit: PageID, names: TreeNames) {
    fill(
      snapshot, transaction: meta.transaction, limit: limit, roots: meta.trees.map { $0.root }, words: meta.words,
      names: names)
  }

  var rootList: [TreeRoot] { (0..<treeCount).map { roots[$0] } }
  var wordList: [UInt64] { (0..<wordsMax).map { words[$0] } }
}
