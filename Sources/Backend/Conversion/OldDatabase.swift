// A file of versions 1 to 3, open for reading its entries in order. `Conversion` and the commands use it.

import Glibc

/// Used by one thread. It excludes writers until it is closed or released.
package final class OldDatabase {
  package struct Tree: Sendable, Equatable {
    /// Empty for the slot of a dropped tree.
    package let name: String
    package let entries: UInt64
  }

  let path: String
  let lock: FileLock
  let checkpoint: OldCheckpoint
  /// The pages in use. Nil if damage is skipped.
  private let live: Bitmap?
  /// What `forEach` has skipped.
  package private(set) var losses: [Salvage.Loss] = []

  package var version: UInt32 { checkpoint.version }
  package var pageSize: Int { checkpoint.pageSize }
  package var words: [UInt64] { checkpoint.words }
  package var storeID: UInt64 { checkpoint.storeID }
  package var transaction: UInt64 { checkpoint.transaction }
  /// Indexed by tree number. The 49th is the container of the packed trees.
  package var trees: [Tree] { checkpoint.trees.map { Tree(name: $0.name, entries: $0.entries) } }
  /// The bytes of the trees' pages and runs. 0 if damage is skipped.
  package var bytesInUse: UInt64 { UInt64((live?.members ?? 0) * pageSize) }

  /// The version of the file if it is 1 to 3, and otherwise nil. It takes no lock.
  package static func version(ofFileAt path: String) -> UInt32? {
    guard let lock = try? openLock(path, access: O_RDONLY) else { return nil }
    defer { lock.release() }
    return OldMetaPage.first(in: lock.borrowedDescriptor).flatMap { $0.isOld ? $0.version : nil }
  }

  /// Nil unless `path` names a file of version 1 to 3. Waits for a conversion of the file, and then returns nil.
  ///
  /// With `skipsDamage`, only one valid meta page is needed, and `forEach` skips what is damaged. Throws
  /// `oldFileInUse`, `noValidMeta`, `corrupt` or `io`.
  package convenience init?(path: String, skipsDamage: Bool = false) throws(DatabaseError) {
    guard Self.version(ofFileAt: path) != nil else { return nil }
    try self.init(path: path, as: .reader, skipsDamage: skipsDamage)
    // The caller may keep the file indefinitely, so a writer must fail instead of waiting.
    lock.leaveGate()
  }

  /// Holds the gate too. Nil if the path no longer names an old file.
  init?(path: String, as mode: AccessMode, skipsDamage: Bool = false, waits: Bool = true) throws(DatabaseError) {
    let lock = try Self.openLock(path, access: mode.isReadOnly ? O_RDONLY : O_RDWR)
    do throws(DatabaseError) {
      // Look first, because a conversion may just have ended, and the new file's locks are not to be touched.
      guard OldMetaPage.first(in: lock.borrowedDescriptor)?.isOld == true,
        try lock.lockOldFile(path, as: mode, waits: waits),
        let checkpoint = try OldCheckpoint.last(in: lock.borrowedDescriptor, path: path, skipsDamage: skipsDamage)
      else {
        lock.release()
        return nil
      }
      live = skipsDamage ? nil : try checkpoint.readBitmap(lock.borrowedDescriptor, path: path)
      (self.path, self.lock, self.checkpoint) = (path, lock, checkpoint)
    } catch {
      lock.release()
      throw error
    }
  }

  private static func openLock(_ path: String, access: Int32) throws(DatabaseError) -> FileLock {
    guard !path.utf8.contains(0) else { throw .io(operation: "open \(path)", errno: EINVAL, offset: 0) }
    do { return try FileLock.open(path, access: access) } catch { throw DatabaseError(error, path: path) }
  }

  /// Idempotent.
  package func close() { lock.release() }

  deinit { close() }

  /// Calls `body` with the entries of one tree, or of each in turn, in key order. The bytes are valid during the call.
  /// Rethrows the errors of `body`. Unless damage is skipped, it throws `corrupt` or `io` at the first damaged page.
  package func forEach(
    inTree tree: Int? = nil,
    _ body: (_ tree: Int, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws -> Void
  ) throws {
    let walk = walk { (tree, page, entries, error) throws in
      guard self.live == nil else { throw error }
      self.losses.append(.init(page: page, tree: self.checkpoint.trees[tree].name, entries: entries, why: "\(error)"))
    }
    for i in checkpoint.trees.indices where tree == nil || tree == i {
      try walk.visit(tree: i) { try body($0, $1.key, $1.value) }
    }
  }

  func walk<Failure>(
    damage: @escaping (_ tree: Int, _ page: PageID, _ entries: UInt64, DatabaseError) throws(Failure) -> Void
  ) -> OldTreeWalk<Failure> {
    OldTreeWalk(lock.borrowedDescriptor, checkpoint, live: live, damage: damage)
  }

  /// Reads and verifies every page, as `Database.check` does. A page that cannot be read counts as a wrong checksum.
  package func check() -> CheckReport {
    var report = CheckReport()
    func note(_ page: PageID, _ reason: CorruptionReason, _ detail: String) {
      guard report.problems.count < CheckReport.problemsMax else { return }
      report.problems.append(.init(page: page, reason: reason, detail: detail))
    }
    let walk: OldTreeWalk<Never> = walk { _, page, _, error in
      if case .corrupt(let page, let reason) = error {
        note(page, reason, "")
      } else {
        note(page, .checksum, "\(error)")
      }
    }
    for (i, tree) in checkpoint.trees.enumerated() where !tree.name.isEmpty || tree.root != 0 {
      let found = walk.visit(tree: i) { _, _ in }
      report.trees.append(found)
    }
    report.pages = UInt64(checkpoint.pages)
    guard let live else { return report }
    report.freePages = UInt64(max(0, checkpoint.pages - checkpoint.reservedPages - live.members))
    // The pages under a damaged one are not reached either.
    for page in 0..<(report.isClean ? walk.reached.count : 0) where live.contains(page) && !walk.reached.contains(page)
    {
      note(PageID(page), .leakedPage, "marked as used")
    }
    return report
  }

  /// If the other meta page is corrupt, it may have been the newer one, and this checkpoint's pages may have been
  /// reused. Only a full check tells that from a torn write.
  func verifyIfFallback() throws(DatabaseError) {
    guard !checkpoint.otherMetaPage(lock.borrowedDescriptor).isIntact, let problem = check().problems.first else {
      return
    }
    throw .noValidMeta(
      path: path,
      detail: "one meta page is corrupt, and so is the checkpoint of the other: page \(problem.page): "
        + problem.reason.rawValue)
  }
}
