// Reads the changes of one revision in parts. A deletion may change a million keys at once, and their previous values
// are too large to hold in memory.
//
// Each change is resolved independently, from its row and a lookup in the key's history. That costs more per change
// than a window (`Store+Events.swift`), but needs no state from other changes.
import NeedletailBackend

/// A snapshot that stays pinned while any watcher is partway through a revision.
///
/// Sendable: the view is trivial, and the reader's slot is written again only when the last reference is released.
package final class PinnedSnapshot: @unchecked Sendable {
  private let reader: ReaderHandle
  package let view: SnapshotView

  /// Takes ownership of `reader`.
  package init(_ reader: ReaderHandle) {
    self.reader = reader
    view = reader.pin().concurrent
  }

  deinit { reader.free() }
}

extension Store {
  /// Calls `body`, in order, with each change of revision `main` from sub-revision `first` on to a key that `wants`
  /// accepts. Stops when `body` returns false or after `rowsMax` rows. Returns the sub-revision to resume from, or nil
  /// at the end. An event is valid during its call.
  package func changes(
    _ view: SnapshotView, of main: UInt64, from first: UInt32, rowsMax: Int, wants: (UnsafeRawBufferPointer) -> Bool,
    _ body: (ChangeEvent) -> Bool
  ) throws(MVCCError) -> UInt32? {
    let state = state(view)
    guard main >= state.compacted else { throw .compacted }
    var cursor = state.log.cursor()
    var isValid = try LogKey(Revision(main: main, sub: first)).withBytes { (name) throws(MVCCError) in
      try cursor.move(to: name)
    }
    var (rows, requested) = (0, 0)
    var goesOn = true
    while isValid {
      let name = try cursor.name
      let revision = try LogKey.decode(name)
      guard revision.main == main else { return nil }
      guard goesOn, rows < rowsMax else { return revision.sub }
      if cursor.isCold, rows >= requested { requested = rows + (try state.requestEvents(from: revision, wants)) }
      let row = try cursor.change(named: name)
      if wants(row.key) { goesOn = body(try state.event(of: row.isLink ? try cursor.row : row, at: revision)) }
      rows += 1
      isValid = try cursor.step()
    }
    return nil
  }
}

extension StoreState {
  /// Starts the disk reads for the next rows of a revision. Returns their number.
  fileprivate func requestEvents(from first: Revision, _ wants: (UnsafeRawBufferPointer) -> Bool) throws(MVCCError)
    -> Int
  {
    var cursor = log.cursor()
    var isValid = try LogKey(first).withBytes { (name) throws(MVCCError) in try cursor.move(to: name) }
    var (rows, bytes, keys) = (0, 0, [UnsafeRawBufferPointer]())
    var linkKeys = KeyCopies()
    while isValid, rows < 256, bytes < MemoryLimit.loadBytes, try LogKey.decode(try cursor.name).main == first.main {
      let row = try cursor.change(named: try cursor.name)
      if row.kind == .put, wants(row.key) { keys.append(row.isLink ? linkKeys.keep(row.key) : row.key) }
      (rows, bytes, isValid) = (rows + 1, bytes + row.key.count + row.rest.count, try cursor.step())
    }
    _ = requestVersions(of: keys, at: first.main, valueBytes: MemoryLimit.loadBytes)
    extendLifetime(linkKeys)
    return rows
  }

  fileprivate func event(of row: LogRow, at revision: Revision) throws(MVCCError) -> ChangeEvent {
    var event = ChangeEvent(revision: revision, isDelete: row.kind == .delete, key: row.key)
    if !event.isDelete { event.fields = try made(row.key, at: revision) }
    // As in a window, the previous pair is that of the preceding revision, which must not be compacted.
    guard revision.main > compacted, let replaced = try row.replacedVersion(), !replaced.isTombstone else {
      return event
    }
    var history = History(self)
    event.previous = try history.version(of: row.key, from: replaced, at: revision.main - 1)?.fields
    return event
  }

  /// The fields that a put wrote. They are in the revision's last version of the key, or in one that it superseded.
  private func made(_ key: UnsafeRawBufferPointer, at revision: Revision) throws(MVCCError) -> UnsafeRawBufferPointer {
    var version = try last(key, at: revision.main)
    if version == nil { version = try replacedLater(key, after: revision) }
    while let newer = version, newer.revision > revision {
      var history = History(self)
      version = try history.replaced(at: newer.revision, of: key, seenFrom: newer)
      if let version, version.revision >= newer.revision {
        throw .corrupt("a version at \(newer.revision) that is not older")
      }
    }
    guard let version, !version.isTombstone, version.revision == revision else {
      throw .corrupt("the log row at \(revision.main).\(revision.sub) belongs to no version")
    }
    return version.fields
  }

  /// The version that the key's next change in the same revision replaced. The key's history does not lead there if the
  /// compacted revision deleted the key, because its tombstone is then removed. O(rows of the revision).
  private func replacedLater(_ key: UnsafeRawBufferPointer, after revision: Revision) throws(MVCCError) -> Version? {
    var cursor = log.cursor()
    guard try LogKey(revision).withBytes({ (name) throws(MVCCError) in try cursor.move(to: name) }) else { return nil }
    while try cursor.step(), try LogKey.decode(try cursor.name).main == revision.main {
      let row = try cursor.change(named: try cursor.name)
      if compareBytes(row.key, key) == 0 { return try cursor.row.replacedVersion() }
    }
    return nil
  }
}
