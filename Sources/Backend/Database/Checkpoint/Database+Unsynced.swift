// Lets a commit without a sync outlive its process.
//
// After its pages, such a commit writes its roots into one of two unsynced meta pages. The kernel keeps all of that when
// the process dies, and the next open finds it (`UnsyncedCommit`). The two pages alternate, so a write that is cut off
// leaves the previous commit.
//
// The pages of an unsynced commit are pinned only while it is the newest. So every later commit, of any durability,
// writes an unsynced meta page too, until a checkpoint holds the last commit that depends on them.

/// Under the writer lock.
struct UnsyncedState {
  /// This writer's newest commit without a sync.
  var transaction: UInt64 = 0
  /// The page that the next commit writes.
  var slot = 0
  /// Kept between commits, so that they allocate nothing for the page.
  var trees: [(name: String, root: TreeRoot)] = []
  /// The pages of a recovered commit that its checkpoint lacks, until `settle` has saved them.
  var recovered: Bitmap?
}

extension Database {
  private var hasUnsyncedCommit: Bool { writer.unsynced.transaction > writer.checkpoints.durable }

  /// Writes the sealed pages of the open batch, and then its unsynced meta page if it needs one.
  @inline(__always) func writeSealed(_ durability: Durability?) throws(DatabaseError) {
    guard durability == .published || hasUnsyncedCommit && !mutant(.unsyncedCommitOvertaken) else {
      return try store.publish(sealed.runs)
    }
    try writeSealedWithMeta()
    if !mutant(.oneUnsyncedMeta) { writer.unsynced.slot ^= 1 }
    if durability == .published { writer.unsynced.transaction = batch.transaction }
  }

  private func writeSealedWithMeta() throws(DatabaseError) {
    var meta = Meta(
      checkpoint: writer.checkpoints.number, transaction: batch.transaction, pages: UInt64(space.pages),
      storeID: storeID)
    (meta.firstWide, meta.words) = (space.layout.firstWide, batch.words)
    swap(&meta.trees, &writer.unsynced.trees)
    defer { swap(&meta.trees, &writer.unsynced.trees) }
    meta.trees.removeAll(keepingCapacity: true)
    for i in batch.catalog.roots.indices { meta.trees.append((batch.catalog.names[i], batch.catalog.roots[i])) }
    try meta.withPage(at: unsyncedMetaOffset(writer.unsynced.slot), pageSize: geometry.pageSize) {
      (page) throws(DatabaseError) in
      sealed.runs.append(page)
      try store.publish(sealed.runs)
    }
  }

  /// Writes the pages of a recovered commit again, before its checkpoint. A write error that no living process has seen
  /// leaves a page in the cache as if it were on the disk.
  func rewriteRecoveredPages() throws(DatabaseError) {
    guard let pages = withWriter({ $0.unsynced.recovered }), !mutant(.recoveredPagesNotRewritten) else { return }
    var end = 0
    while let first = pages.first(from: end) {
      end = first + pages.runLength(from: first, limit: (1 << 20) / geometry.pageSize)
      let offset = offset(of: PageID(first))
      let copy = Array(
        UnsafeRawBufferPointer(start: store.base + Int(offset), count: (end - first) * geometry.pageSize))
      try copy.span.bytes.withUnsafeBytes { (bytes) throws(DatabaseError) in
        try store.write([PageRun(offset: offset, bytes: bytes)])
      }
    }
  }

  /// Latches the writer after a failed sync, and gives up the unsynced commits: the cache may hold pages of theirs that
  /// the disk will never get. Under the writer lock.
  func failSync(_ error: DatabaseError, _ writer: inout Writer) {
    writer.fail(error)
    guard writer.unsynced.transaction > writer.checkpoints.durable, !mutant(.unsyncedMetaKeptAfterFailure) else {
      return
    }
    [UInt8](repeating: 0, count: metaSize).withUnsafeBytes { zeros in
      try? store.write((0...1).map { PageRun(offset: UInt64(unsyncedMetaOffset($0)), bytes: zeros) })
    }
  }

  private func unsyncedMetaOffset(_ slot: Int) -> Int {
    FileLayout.unsyncedMetaOffset(slot: slot, pageSize: geometry.pageSize)
  }
}
