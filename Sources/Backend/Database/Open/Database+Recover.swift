// Recovery: finds the file's last complete commit, and makes it safe to write after it.

import CNeedletail
import Glibc
import NeedletailSystem
import Synchronization

extension Database {
  struct Recovered {
    /// The last checkpoint, and its meta slot.
    var checkpoint: Meta
    var slot: Int
    var geometry: PageGeometry
    var free: FreeSpace
    /// Whether the other meta page is invalid. That page may have described a newer checkpoint, in which case the pages
    /// of `checkpoint` may have been reused.
    var isOtherMetaInvalid = false
    var unsynced: UnsyncedCommit?
    /// For `DatabaseOptions.warn`.
    var warning: String?

    /// The state that the database opens at. `free` belongs to it.
    var meta: Meta { unsynced?.meta ?? checkpoint }
  }

  static func createOrRecover(
    _ store: any PageStore, _ participant: Participant?, path: String, mode: AccessMode, options: DatabaseOptions
  ) throws(DatabaseError) -> Recovered {
    let isNew =
      participant?.isFirst != false && (mutant(.unfinishedCreationKept) ? store.size == 0 : isUnfinished(store))
    if isNew, options.mustExist { throw .notADatabase(path: path) }
    if isNew, !mode.isReadOnly { try format(store, pageSize: options.pageSize) }
    guard let participant else { return try recover(store, path: path) }
    return try recover(store, path: path, as: participant, follows: mode.follows)
  }

  /// A writer that may follow a crash begins a new range of transaction numbers, so that the numbers of lost batches are
  /// never reused. A writer that does not take turns always does, because `lives` counts the ranges.
  static let transactionsPerOpen: UInt64 = 1 << 40

  /// The number of times that the file has been opened for writing, including this one.
  package var lives: UInt64 { readers.current.pointee.transaction.load(ordering: .relaxed) / Self.transactionsPerOpen }

  /// Completes recovery, before any page can be reused. Throws `noSpace` if an overwrite needs space on a full disk,
  /// and must then be called again.
  func settle() throws(DatabaseError) {
    checkpointer.lock.lock()
    defer { checkpointer.lock.unlock() }
    try settleLocked()
  }

  /// `continuesRange`: the previous writer is known to have lost no batch.
  func settleLocked(continuesRange: Bool = false) throws(DatabaseError) {
    let found = try withWriter { (writer) throws(DatabaseError) -> (meta: Meta, slot: Int)? in
      guard let meta = writer.unsettled else { return nil }
      try writer.checkWritable()
      return (meta, writer.checkpoints.slot)
    }
    guard let found else { return }
    // Readers that want to join need not wait for the syncs that follow.
    readers.participant?.admitOthers()
    do throws(DatabaseError) { try confirm(found.meta, slot: found.slot) } catch {
      if case .noSpace = error { throw error }
      withWriter { $0.fail(error) }
      throw error
    }
    let exported = readers.participant?.memory.exported.transaction ?? 0
    let last = max(found.meta.transaction, withWriter { $0.checkpoints.recovered }, exported)
    let nextRange = (last / Self.transactionsPerOpen + 1) * Self.transactionsPerOpen
    if !mutant(.transactionsUsedAgain) { try beginTransactions(at: continuesRange ? last + 1 : nextRange) }
    withWriter { writer in
      if let participant = readers.participant { beginExporting(participant, &writer) }
      (writer.unsettled, writer.unsynced.recovered) = (nil, nil)
    }
  }

  /// Rewrites and syncs the recovered meta page, because after a process crash it may exist only in the page cache. If
  /// the file is longer than `meta` states, this also makes its size durable, because the next checkpoint relies on it.
  private func confirm(_ meta: Meta, slot: Int) throws(DatabaseError) {
    if store.size > meta.pages << geometry.shift, !mutant(.sizeNotRestated) { try store.restateSize() }
    try rewriteRecoveredPages()
    if !mutant(.metaNotRewritten) {
      try Checkpointer.writeMeta(meta, slot: slot, store: store, pageSize: geometry.pageSize)
    }
    if !mutant(.opensWithoutSync) { try store.sync() }
  }

  /// Records this writer's first transaction with a checkpoint into the other slot. That checkpoint also clears the mark
  /// of a clean close.
  private func beginTransactions(at next: UInt64) throws(DatabaseError) {
    let work = try withWriter { (writer) throws(DatabaseError) -> PendingCheckpoint? in
      guard next < Meta.countersEnd - Self.transactionsPerOpen,
        writer.checkpoints.number < Meta.countersEnd - Self.transactionsPerOpen
      else {
        throw .noValidMeta(
          path: path, detail: "the file's counters are exhausted; reset them with needletail db compact")
      }
      if writer.newestTransaction < next { republish(&writer, transaction: next) }
      return try pin(&writer, force: true)
    }
    if let work { try finish(work) }
  }

  /// Publishes the current state again, with a new transaction number and the current file size.
  func republish(_ writer: inout Writer, transaction: UInt64) {
    let current = writer.newest
    let snapshot = writer.snapshots.take()
    Snapshot.fill(
      snapshot, transaction: transaction, limit: PageID(space.pages), roots: current.pointee.rootList,
      words: current.pointee.words, names: writer.names)
    show(snapshot, &writer)
  }

  /// Throws unless the file has a checkpoint that opens, or is new and may be formatted. No process may be writing it.
  static func validate(_ descriptor: Int32, path: String, mayFormat: Bool) throws(DatabaseError) {
    let size = Int(nt_file_size(descriptor))
    if size <= 0, mayFormat { return }
    guard size > 0 else { throw .notADatabase(path: path) }
    guard let base = mmap(nil, size, PROT_READ, MAP_SHARED, descriptor, 0), base != MAP_FAILED else {
      throw .reservation(bytes: UInt64(size), errno: errno)
    }
    defer { munmap(base, size) }
    let file = TemporaryMapping(base: base, size: UInt64(size))
    if !mayFormat || !isUnfinished(file) { _ = try recover(file, path: path) }
  }

  private struct TemporaryMapping: MappedFile {
    let base: UnsafeRawPointer
    let size: UInt64
  }

  /// Loads the last checkpoint, and a complete commit after it. `exported`: the snapshot that readers in other processes may still be using.
  static func recover(
    _ store: any MappedFile, path: String, exported: Descriptor.Summary? = nil
  ) throws(DatabaseError) -> Recovered {
    let (meta, slot, pageSize) = try chooseMeta(store, path: path)
    let geometry = try PageGeometry(pageSize: pageSize)
    func emptySpace(after meta: Meta) -> FreeSpace {
      let firstWide =
        exported.map { $0.firstWide(after: meta, pageSize: pageSize, fileSize: store.size) } ?? meta.firstWide
      return FreeSpace(geometry: geometry, pages: 0, firstWide: firstWide)
    }
    var free = emptySpace(after: meta)
    try loadBitmap(&free, meta, area: slot, store.read)
    let isOtherMetaInvalid = try isOtherMetaInvalid(meta, slot: slot, store: store, free: free, path: path)
    var warning: String?
    let unsynced = UnsyncedCommit.newest(after: meta, reaching: free.live, geometry, fileSize: store.size, store.read) {
      warning = "\(path): \($0)"
    }
    if let unsynced {
      free = emptySpace(after: unsynced.meta)
      guard free.extend(to: Int(unsynced.meta.pages), liveWord: unsynced.live.word) else {
        throw .noValidMeta(path: path, detail: "the last commit's layout does not match the pages of its checkpoint")
      }
    }
    free.extend(to: Int(min(store.size >> geometry.shift, UInt64(dirtyBit))))
    return Recovered(
      checkpoint: meta, slot: slot, geometry: geometry, free: free, isOtherMetaInvalid: isOtherMetaInvalid,
      unsynced: unsynced, warning: warning)
  }

  /// Whether the other meta page is invalid, as a torn write could leave it. Throws if it has a correct checksum and
  /// impossible contents: no crash causes that, and the page may be the newer one.
  ///
  /// From the second checkpoint on, both meta pages have been written, and no crash zeroes one. So this also throws if
  /// the other meta page is zeroed and its bitmap is newer than `meta`, which proves that the zeroed page was newer
  /// too.
  private static func isOtherMetaInvalid(
    _ meta: Meta, slot: Int, store: any MappedFile, free: FreeSpace, path: String
  ) throws(DatabaseError) -> Bool {
    let pageSize = free.geometry.pageSize
    let page = store.base + FileLayout.metaOffset(slot: 1 - slot, pageSize: pageSize)
    do throws(Meta.Problem) {
      _ = try Meta(decoding: page, fileSize: store.size)
      return false
    } catch {
      switch error {
      case .noMagic, .damaged("checksum"): break
      case .damaged(let what): throw .noValidMeta(path: path, detail: "meta page \(1 - slot): \(what)")
      case .version(let found): throw .unsupportedVersion(found: found, supported: formatVersion)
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

  /// Checks the recovered checkpoint in full, for a file whose other meta page is corrupt. If a crash tore that page's
  /// write, the recovered checkpoint is the newest and is intact. If the page decayed later, the recovered checkpoint's
  /// pages may have been reused. The check distinguishes the two cases, because each tree page records its transaction
  /// and the bitmap lists the pages in use.
  func verifyFallbackCheckpoint() throws(DatabaseError) {
    let report = checkWhole()
    guard let problem = report.problems.first else { return }
    throw .noValidMeta(
      path: path,
      detail: "one meta page is corrupt, and so is the checkpoint of the other: page \(problem.page): "
        + problem.reason.rawValue)
  }

  private static func chooseMeta(_ store: any MappedFile, path: String) throws(DatabaseError) -> (Meta, Int, Int) {
    try chooseMeta(fileSize: store.size, path: path) { store.base + $0 }
  }

  /// Returns the valid meta page with the higher checkpoint number. The second page's offset depends on the page size.
  /// The first page may be corrupt, so every possible offset is tried. `page` returns the bytes at an offset, or nil
  /// after a read error.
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
        guard FileLayout.metaOffset(slot: slot, pageSize: pageSize) == offset else { return }
        candidates.append((try Meta(decoding: page, fileSize: fileSize), slot, pageSize))
      } catch {
        problems.append(error)
      }
    }
    for offset in FileLayout.metaOffsets { look(at: offset, slot: offset == 0 ? 0 : 1) }
    if let best = candidates.max(by: { $0.meta.checkpoint < $1.meta.checkpoint }) { return best }
    for case .version(let found) in problems {
      throw .unsupportedVersion(found: found, supported: formatVersion)
    }
    if problems.allSatisfy({ $0 == .noMagic }) { throw .notADatabase(path: path) }
    throw .noValidMeta(path: path, detail: problems.map { "\($0)" }.joined(separator: "; "))
  }

  /// Loads the bitmap of the chosen meta page. Marked pages are live, and all others are free.
  static func loadBitmap(_ free: inout FreeSpace, _ meta: Meta, area: Int, _ read: FileReader) throws(DatabaseError) {
    let pageSize = free.geometry.pageSize
    let (pages, groupPages) = (Int(meta.pages), free.groupPages)
    var checksums: [UInt32] = []
    for group in 0..<free.layout.groups(pages: pages) {
      let id = free.layout.bitmapPage(group: group, area: area)
      guard id < pages, let page = try read(UInt64(id * pageSize), pageSize).baseAddress else { break }
      let header = PageHeader(page)
      guard header.id == PageID(id) else { throw .corrupt(page: PageID(id), reason: .identity) }
      guard header.type == PageType.bitmap.rawValue else { throw .corrupt(page: PageID(id), reason: .kind) }
      guard header.checksum(pageSize: pageSize) == header.crc else {
        throw .corrupt(page: PageID(id), reason: .checksum)
      }
      guard header.transaction <= meta.transaction else { throw .corrupt(page: PageID(id), reason: .transaction) }
      checksums.append(header.crc)
      let (first, end) = (group * groupPages, (group + 1) * groupPages)
      func word(_ index: Int) -> UInt64 { page.u64(headerSize + 8 * (index - first / 64)) }
      guard free.extend(to: min(pages, end), liveWord: word),
        ((free.pages + 63) / 64..<end / 64).allSatisfy({ word($0) == 0 })
      else { throw .corrupt(page: PageID(id), reason: .bounds) }
    }
    free.extend(to: pages)
    guard meta.bitmap == 0 || meta.bitmap == Meta.bitmapChecksum(checksums) else {
      let first = free.layout.bitmapPage(group: 0, area: area)
      throw .corrupt(page: PageID(first), reason: .stale)
    }
  }
}
