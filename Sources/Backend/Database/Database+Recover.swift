// Finding the last checkpoint of a file, and making it safe to write after it.

import NeedletailThreads
import Synchronization

extension Database {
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

  func settleLocked() throws(DatabaseError) {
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
      words: current.pointee.words, names: writer.names)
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
