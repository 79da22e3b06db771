// Recovers a commit that no checkpoint holds. `Database+Unsynced` describes how it was written.
//
// Nothing orders the writes of such a commit on their way to the disk. So it counts only if each page that the checkpoint
// lacks matches the checksum in its parent. That always holds after a kill, and may hold after a power failure. The pages
// that it shares with the checkpoint are intact, because the checkpoint has been pinned since before the commit.

struct UnsyncedCommit {
  let meta: Meta
  /// The pages that the commit reaches, and those among them that the checkpoint lacks.
  private(set) var live: Bitmap
  private(set) var added: Bitmap
  private let geometry: PageGeometry

  /// The newest complete commit after `checkpoint`, which reaches the pages in `checkpointed`. It reads only the pages in
  /// which the two differ, and writes nothing. `warn` is told if the newest one is incomplete.
  static func newest(
    after checkpoint: Meta, reaching checkpointed: Bitmap, _ geometry: PageGeometry, fileSize: UInt64,
    _ read: FileReader,
    warn: (String) -> Void
  ) -> UnsyncedCommit? {
    var metas: [Meta] = []
    for slot in 0...1 {
      let offset = FileLayout.unsyncedMetaOffset(slot: slot, pageSize: geometry.pageSize)
      // Transaction numbers are never used again, so any checkpoint of a later writer is newer than an older page.
      guard let page = try? read(UInt64(offset), metaSize).baseAddress,
        Meta.statedTransaction(page) > checkpoint.transaction || mutant(.olderUnsyncedCommitUsed),
        (try? Meta.statedPageSize(page)) == geometry.pageSize,
        let meta = try? Meta(decoding: page, fileSize: fileSize), meta.storeID == checkpoint.storeID
      else { continue }
      metas.append(meta)
    }
    for (i, meta) in metas.sorted(by: { $0.transaction > $1.transaction }).enumerated() {
      // If it builds on a later checkpoint, whose meta page is lost, it may have reused any page of this one.
      let sharesPages = meta.checkpoint <= checkpoint.checkpoint || mutant(.lostCheckpointIgnored)
      var commit = UnsyncedCommit(
        meta: meta, live: sharesPages ? checkpointed : Bitmap(), added: Bitmap(count: Int(meta.pages)),
        geometry: geometry)
      do throws(DatabaseError) {
        try commit.compare(with: checkpoint, read)
        return commit
      } catch {
        guard i == 0 else { continue }
        warn(
          "the latest unsynced commits are ignored, because they are incomplete, as after a power failure (\(error))")
      }
    }
    return nil
  }

  /// Turns `live` from the checkpoint's pages into the commit's. Throws unless the commit is complete.
  private mutating func compare(with checkpoint: Meta, _ read: FileReader) throws(DatabaseError) {
    live.grow(to: Int(max(meta.pages, checkpoint.pages)))
    let layout = meta.layout(pageSize: geometry.pageSize)
    var shared = Bitmap(count: live.count)
    var pending = Self.roots(of: meta)
    while let reference = pending.popLast() {
      let pages = try pages(of: reference, in: meta)
      guard !live.contains(pages.lowerBound) else {
        shared.insert(pages.lowerBound)
        continue
      }
      for page in pages {
        guard !added.contains(page), !live.contains(page), !layout.isReserved(page) else {
          throw .corrupt(page: PageID(page), reason: .sharedPage)
        }
        added.insert(page)
      }
      if case .run(let run) = reference, !mutant(.unsyncedValuesTrusted) { try run.verify(shift: geometry.shift, read) }
      pending += try children(of: reference, read)
    }
    // What lies below a corrupt page of the checkpoint stays in use, and `check` reports it.
    pending = mutant(.replacedPagesStayLive) ? [] : Self.roots(of: checkpoint)
    while let reference = pending.popLast() {
      guard let pages = try? pages(of: reference, in: checkpoint), live.contains(pages.lowerBound),
        !shared.contains(pages.lowerBound)
      else { continue }
      for page in pages.prefix(while: live.contains) { live.remove(page) }
      pending += (try? children(of: reference, read)) ?? []
    }
    for (index, word) in added.bits.enumerated() { live.insert(word, word: index) }
  }

  private enum Reference {
    case page(PageID, level: Int, checksum: UInt32)
    case run(OverflowReference)
  }

  private static func roots(of meta: Meta) -> [Reference] {
    meta.trees.map(\.root).filter { $0.page != 0 }.map { .page($0.page, level: Int($0.level), checksum: $0.checksum) }
  }

  private func pages(of reference: Reference, in meta: Meta) throws(DatabaseError) -> Range<Int> {
    switch reference {
    case .page(let id, _, _):
      guard id < meta.pages else { throw .corrupt(page: id, reason: .pageOutOfFile) }
      return Int(id)..<Int(id) + 1
    case .run(let run):
      let count = try run.checkedPages(shift: geometry.shift, limit: PageID(meta.pages))
      return Int(run.first)..<Int(run.first) + count
    }
  }

  /// Verifies a tree page, and returns what it refers to.
  private func children(of reference: Reference, _ read: FileReader) throws(DatabaseError) -> [Reference] {
    guard case .page(let id, let level, let checksum) = reference,
      let page = try read(UInt64(id) << geometry.shift, geometry.pageSize).baseAddress
    else { return [] }
    let expected = mutant(.unsyncedPagesTrusted) ? PageHeader(page).crc : checksum
    if let reason = geometry.fault(in: page, id: id, level: level, checksum: expected) {
      throw .corrupt(page: id, reason: reason)
    }
    let (leaf, branch) = (LeafPage(page), BranchPage(page))
    return level == 0
      ? (0..<leaf.count).compactMap { leaf.overflow(at: leaf.recordOffset($0, count: leaf.count)).map { .run($0) } }
      : (0...branch.count).map { .page(branch.child($0), level: level - 1, checksum: branch.checksum($0)) }
  }
}
