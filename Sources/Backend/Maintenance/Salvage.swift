// Recovers the readable entries of a corrupt file. It reads with system calls, so that a disk error does not raise a
// signal. Each page is verified as on a first read, and an invalid one is skipped with its subtree. The file is not
// opened as a database, because its free space is irrelevant.

import Glibc

/// Used by one thread.
package final class Salvage {
  /// A skipped subtree or entry, with the entry count that its parent records.
  package struct Loss: Sendable, Equatable {
    /// 0 for the values of a compressed tree that cannot be decoded.
    package var page: UInt32
    package var tree: String
    package var entries: UInt64
    package var why: String
  }

  package let pageSize: Int
  package let words: [UInt64]
  package let trees: [String]
  package private(set) var losses: [Loss] = []

  private let meta: Meta
  private let geometry: PageGeometry
  private let store: FilePageStore
  private let reader: DirectReader
  private var tree = 0
  private var lastKey: [UInt8] = []

  /// Counts a value whose page is intact, but which cannot be decoded.
  package func noteUndecodable(in tree: String) {
    if losses.last?.page != 0 || losses.last?.tree != tree {
      losses.append(Loss(page: 0, tree: tree, entries: 0, why: "the values or their dictionary are corrupt"))
    }
    losses[losses.count - 1].entries += 1
  }

  /// The file must have no writer. Throws `inUse`, `noValidMeta`, `notADatabase` or `io`.
  package init(_ path: String) throws(DatabaseError) {
    let store = try FilePageStore.open(path, as: .reader, DatabaseOptions(), hugePages: .never)
    do throws(DatabaseError) {
      let reader = try DirectReader(store, bypassesCache: false)
      // Pass `.max` as the size, so that a truncated file is accepted. `chooseMeta` is done with each buffer before the
      // next read invalidates it.
      let found = try Database.chooseMeta(fileSize: .max, path: path) {
        (try? reader.read(offset: UInt64($0), count: metaSize))?.baseAddress
      }
      geometry = try PageGeometry(pageSize: found.pageSize)
      // Without the checkpoint's bitmap, nothing shows whether a later commit is complete.
      var free = FreeSpace(geometry: geometry, pages: 0, firstWide: found.meta.firstWide)
      var unsynced: UnsyncedCommit?
      if (try? Database.loadBitmap(&free, found.meta, area: found.slot, reader.read)) != nil {
        unsynced = .newest(after: found.meta, reaching: free.live, geometry, fileSize: store.size, reader.read) {
          DatabaseOptions().warn("\(path): \($0)")
        }
      }
      meta = unsynced?.meta ?? found.meta
      self.reader = reader
    } catch {
      store.close()
      throw error
    }
    self.store = store
    pageSize = geometry.pageSize
    words = meta.wordList
    trees = meta.trees.map(\.name)
  }

  deinit { store.close() }

  /// Calls `body` with every readable entry, tree by tree, in key order.
  package func run<E: Error>(
    _ body: (_ tree: Int, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(E) -> Void
  ) throws(E) {
    for (i, tree) in meta.trees.enumerated() where tree.root.page != 0 {
      self.tree = i
      lastKey = []
      let root = BranchChild(id: tree.root.page, live: tree.root.live, checksum: tree.root.checksum)
      try visit(root, level: Int(tree.root.level), { _ in nil }, body)
    }
  }

  private func lose(_ page: PageID, _ entries: UInt64, _ why: String) {
    losses.append(Loss(page: page, tree: trees[tree], entries: entries, why: why))
  }

  /// Visits a subtree. Levels strictly decrease, so this terminates on any file.
  private func visit<E: Error>(
    _ child: BranchChild, level: Int, _ fault: (UnsafeRawPointer) -> CorruptionReason?,
    _ body: (Int, UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(E) -> Void
  ) throws(E) {
    let id = child.id
    let page = UnsafeMutableRawPointer.allocate(byteCount: pageSize, alignment: 64)
    defer { page.deallocate() }
    do throws(DatabaseError) {
      guard id < PageID(meta.pages) else { throw .corrupt(page: id, reason: .pageOutOfFile) }
      let bytes = try reader.read(offset: UInt64(id) << geometry.shift, count: pageSize)
      page.copyMemory(from: bytes.baseAddress.unsafelyUnwrapped, byteCount: pageSize)
      if let reason = problem(of: UnsafeRawPointer(page), child, level: level) ?? fault(UnsafeRawPointer(page)) {
        throw .corrupt(page: id, reason: reason)
      }
    } catch {
      return lose(id, child.live, error.description)
    }
    if level == 0 { return try visit(LeafPage(UnsafeRawPointer(page)), id, body) }
    let branch = BranchPage(UnsafeRawPointer(page))
    for i in 0...branch.count {
      try visit(branch.reference(i), level: level - 1, { branch.fault(ofChild: i, $0, self.geometry) }, body)
    }
  }

  private func problem(of page: UnsafeRawPointer, _ child: BranchChild, level: Int) -> CorruptionReason? {
    if let reason = geometry.fault(in: page, id: child.id, level: level, checksum: child.checksum) { return reason }
    guard PageHeader(page).tree == UInt8(tree) else { return .kind }
    return PageHeader(page).transaction <= meta.transaction ? nil : .transaction
  }

  private func visit<E: Error>(
    _ leaf: LeafPage, _ id: PageID,
    _ body: (Int, UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(E) -> Void
  ) throws(E) {
    let n = leaf.count
    for i in 0..<n {
      let key = [UInt8](unsafeUninitializedCapacity: geometry.storedKeyMax + 8) { buffer, count in
        count = buffer.baseAddress.map { leaf.copyKey(i, to: UnsafeMutableRawPointer($0)) } ?? 0
      }
      guard lastKey.isEmpty || lastKey.lexicographicallyPrecedes(key) else {
        lose(id, 1, "page \(id) is corrupt: \(CorruptionReason.order.rawValue)")
        continue
      }
      let record = leaf.recordOffset(i, count: n)
      var value: [UInt8] = []
      if let run = leaf.overflow(at: record) {
        do { value = try self.value(run) } catch {
          lose(run.first, 1, error.description)
          continue
        }
      } else {
        value = [UInt8](leaf.storedValue(record).bytes)
      }
      guard let entry = whole(key, value) else {
        lose(id, 1, "page \(id) is corrupt: \(CorruptionReason.bounds.rawValue)")
        continue
      }
      let result: Result<Void, E> = entry.key.withUnsafeBytes { key in
        entry.value.withUnsafeBytes { value in
          do throws(E) { return .success(try body(tree, key, value)) } catch { return .failure(error) }
        }
      }
      try result.get()
      lastKey = key
    }
  }

  /// Reassembles an entry with a long key. Returns nil if its stored value is malformed.
  private func whole(_ key: [UInt8], _ value: [UInt8]) -> (key: [UInt8], value: [UInt8])? {
    guard key.count > geometry.keyMax else { return (key, value) }
    guard value.count > 4 else { return nil }
    let end = 4 + Int(value.withUnsafeBytes { $0.loadUnaligned(as: UInt32.self).littleEndian })
    guard end > 4, end <= value.count, end - 4 <= longKeyMax else { return nil }
    return ([UInt8](key[..<geometry.keyMax] + value[4..<end]), [UInt8](value[end...]))
  }

  /// Reads an overflow value. The buffer grows as data arrives, because the reference's length is not trusted.
  private func value(_ run: OverflowReference) throws(DatabaseError) -> [UInt8] {
    _ = try run.checkedPages(shift: geometry.shift, limit: PageID(meta.pages))
    var bytes: [UInt8] = []
    try run.verify(shift: geometry.shift) { (offset, count) throws(DatabaseError) in
      let piece = try reader.read(offset: offset, count: count)
      bytes += piece
      return piece
    }
    return bytes
  }
}
