// What an `nt_cursor` points to.
//
// An edit invalidates the engine's cursor. So in a write transaction the handle keeps a copy of its key, and seeks that
// key again after any edit but its own.

import CNeedletailAPI
import NeedletailBackend

typealias CursorPointer = UnsafeMutablePointer<CursorHandle>

struct CursorHandle: ~Copyable {
  enum Position {
    case new, beforeFirst, atKey, afterLast
  }

  /// A cold scan whose length `nt_cursor_expect` has stated.
  enum Scan {
    case absent
    /// The next move begins it.
    case expected
    /// Its pages have been requested. It lasts while the cursor steps in this direction.
    case forwards, backwards
  }

  let home: HomeProcess.Mark
  /// Nil once the transaction has ended.
  var transaction: TransactionPointer?
  var tree: TreePointer
  var entries: EntryCursor
  /// The transaction's `edits` when `entries` was last positioned. If it differs or is `.max`, `entries` is stale and the
  /// cursor must seek again. An optional would slow every step of a write transaction.
  var edits = UInt64.max
  var position = Position.new
  /// The cursor is on an entry in an open read transaction, so a step needs no further checks.
  var canStep = false
  var scan = Scan.absent
  /// `scan` is not absent, or `decoder` is set. One test of both keeps the other cursors fast.
  var isUnusual = false
  var expectedCount = 0
  /// Set in a compressed tree. It is as stale as `entries`.
  var decoder: CompressedPointer?
  /// Holds the decoded value.
  var decoded = ScratchBuffer()
  /// The current key while `position` is `atKey`. It lies in `keyCopy` in a write transaction, and otherwise in the
  /// engine's cursor.
  var key = UnsafeRawBufferPointer(start: nil, count: 0)
  var keyCopy = UnsafeMutableRawBufferPointer(start: nil, count: 0)
  /// The transaction's other cursors.
  var previous: CursorPointer?
  var next: CursorPointer?
}

extension CursorPointer {
  @inline(__always) static func make(_ transaction: TransactionPointer, _ tree: TreePointer) throws(Failure)
    -> CursorPointer
  {
    guard let slice = transaction.cachedSlice(of: tree) else { return try makeUncached(transaction, tree) }
    return make(transaction, tree, slice)
  }

  @inline(never) private static func makeUncached(_ transaction: TransactionPointer, _ tree: TreePointer)
    throws(Failure)
    -> CursorPointer
  {
    let cursor = make(transaction, tree, try transaction.slice(of: tree))
    cursor.use(transaction.decoder(of: tree))
    return cursor
  }

  @inline(__always)
  private static func make(_ transaction: TransactionPointer, _ tree: TreePointer, _ slice: UnsafePointer<TreeSlice>)
    -> Self
  {
    let cursor = transaction.pointee.spareCursor.take() ?? allocate(transaction.pointee.home, tree, slice)
    cursor.pointee.entries.reset(to: slice)
    (cursor.pointee.transaction, cursor.pointee.tree) = (transaction, tree)
    (cursor.pointee.edits, cursor.pointee.position) = (transaction.pointee.edits, .new)
    (cursor.pointee.previous, cursor.pointee.next) = (nil, transaction.pointee.cursors)
    transaction.pointee.cursors?.pointee.previous = cursor
    transaction.pointee.cursors = cursor
    return cursor
  }

  @inline(never)
  private static func allocate(_ home: HomeProcess.Mark, _ tree: TreePointer, _ slice: UnsafePointer<TreeSlice>) -> Self
  {
    let cursor = allocate(capacity: 1)
    cursor.initialize(to: CursorHandle(home: home, tree: tree, entries: slice.pointee.cursor()))
    return cursor
  }

  @inline(__always) func detach() {
    pointee.canStep = false
    guard let transaction = pointee.transaction.take() else { return }
    if transaction.pointee.cursors == self { transaction.pointee.cursors = pointee.next }
    pointee.previous?.pointee.next = pointee.next
    pointee.next?.pointee.previous = pointee.previous
  }

  /// The transaction keeps one closed cursor, without the copies of a long key.
  @inline(__always) func close() {
    let transaction = pointee.transaction
    detach()
    guard let transaction, transaction.pointee.spareCursor == nil, pointee.keyCopy.count <= 1024 else {
      return destroy()
    }
    pointee.entries.trim()
    transaction.pointee.spareCursor = self
    if _slowPath(pointee.isUnusual) { becomeUsual() }
  }

  func destroy() {
    pointee.keyCopy.deallocate()
    pointee.decoded.free()
    deinitialize(count: 1).deallocate()
  }

  @inline(__always) func checkedTransaction() throws(Failure) -> TransactionPointer {
    guard pointee.home.isHere else { throw .forked }
    guard let transaction = pointee.transaction else { throw .ended }
    return transaction.isReading ? transaction : try TransactionPointer(checking: OpaquePointer(transaction))
  }

  /// NT_NEXT or NT_PREV by `EntryCursor.fastStep`, if `canStep`. After nil, the caller must `perform` the operation.
  @inline(__always) func fastStep(_ operation: Int) -> PlainEntry? {
    guard _fastPath(pointee.canStep), _fastPath(pointee.home.isHere) else { return nil }
    let entry =
      _fastPath(operation == NT_NEXT)
      ? pointee.entries.fastStep(1) : operation == NT_PREV ? pointee.entries.fastStep(-1) : nil
    if let entry { pointee.key = UnsafeRawBufferPointer(start: entry.key, count: entry.keyLength) }
    return entry
  }

  /// Performs an operation of `nt_cursor_get`. Returns whether the cursor is on an entry.
  ///
  /// With the length of a `group`, a step skips that group, and must follow `enterGroup`.
  @inline(__always) func perform(
    _ operation: Int, target: UnsafeRawBufferPointer, group: Int? = nil, in transaction: TransactionPointer,
    value: UnsafeMutablePointer<nt_bytes>?
  ) throws(Failure) -> Bool {
    let isStale = pointee.edits != transaction.pointee.edits
    pointee.canStep = false
    if _slowPath(isStale) { try renew(in: transaction) }
    if _slowPath(pointee.isUnusual) {
      return try performUnusual(
        operation, target: target, group: group, isStale: isStale, in: transaction, value: value)
    }
    return try perform(operation, target: target, group: group, isStale: isStale, in: transaction, stored: value)
  }

  /// The same without a stated scan, and with the value as it is stored.
  @inline(__always) func perform(
    _ operation: Int, target: UnsafeRawBufferPointer, group: Int?, isStale: Bool, in transaction: TransactionPointer,
    stored value: UnsafeMutablePointer<nt_bytes>?
  ) throws(Failure) -> Bool {
    do throws(DatabaseError) {
      pointee.edits = .max
      if operation == NT_CURRENT {
        guard pointee.position == .atKey, try isStale ? seekOwnKey() == .onKey : pointee.entries.isValid else {
          if !isStale { pointee.edits = transaction.pointee.edits }
          return false
        }
        value?.pointee = nt_bytes(try pointee.entries.value)
        // The next step must not be a fast one, which would not begin the scan.
        if pointee.scan == .expected {
          pointee.edits = transaction.pointee.edits
          return true
        }
      } else if try move(operation, target: target, group: group, isStale: isStale) {
        try arrive(copiesKey: !transaction.isReading, value: value)
      }
      pointee.edits = transaction.pointee.edits
      pointee.canStep = pointee.position == .atKey && transaction.isReading
      return pointee.position == .atKey
    } catch {
      pointee.position = operation == NT_PREV || operation == NT_LAST ? .beforeFirst : .afterLast
      throw Failure(error)
    }
  }

  /// Makes sure that the engine's cursor is on the entry, whose key has that many bytes. Returns false if there is none.
  @inline(__always) func enterGroup(length: Int, in transaction: TransactionPointer) throws(Failure) -> Bool {
    guard try pointee.canStep ? true : findEntry(in: transaction) else { return false }
    guard 0...pointee.key.count ~= length else { throw .invalid("the prefix is longer than the cursor's key") }
    return true
  }

  @inline(never) private func findEntry(in transaction: TransactionPointer) throws(Failure) -> Bool {
    try perform(NT_CURRENT, target: UnsafeRawBufferPointer(start: nil, count: 0), in: transaction, value: nil)
  }

  /// Deletes the cursor's key. Returns false if it has none, or no entry has it.
  func delete(in transaction: TransactionPointer) throws(Failure) -> Bool {
    let write = try transaction.beginEdit()
    guard pointee.position == .atKey, let place = try transaction.place(of: pointee.tree, write),
      try engine({ () throws(DatabaseError) in try write.delete(pointee.key, in: place) })
    else { return false }
    // An earlier edit may have replaced the tree with one of the other form.
    guard transaction.decoder(of: pointee.tree) == pointee.decoder else { return true }
    if write.moveToLastEdit(&pointee.entries, in: place) { pointee.edits = transaction.pointee.edits }
    return true
  }

  @inline(never) func renew(in transaction: TransactionPointer) throws(Failure) {
    let slice = try transaction.slice(of: pointee.tree)
    pointee.entries.reset(to: slice)
    use(transaction.decoder(of: pointee.tree))
  }

  private enum Landing {
    case onKey, onSuccessor, afterLast
  }

  @inline(never) private func seekOwnKey() throws(DatabaseError) -> Landing {
    guard try pointee.entries.seek(pointee.key) else { return .afterLast }
    let found = try pointee.entries.key
    return compareKeys(found, pointee.key) == 0 ? .onKey : .onSuccessor
  }

  /// Moves the engine's cursor. If there is no entry, sets `position` to the end that it passed.
  @inline(__always)
  private func move(_ operation: Int, target: UnsafeRawBufferPointer, group: Int?, isStale: Bool) throws(DatabaseError)
    -> Bool
  {
    let isForward = operation != NT_PREV && operation != NT_LAST
    let isStep = operation == NT_NEXT || operation == NT_PREV
    let end: CursorHandle.Position = isForward ? .afterLast : .beforeFirst
    let found: Bool
    if operation == NT_SEEK {
      found = try pointee.entries.seek(target)
    } else if let group {
      found = try pointee.entries.skipGroup(length: group, isForward ? 1 : -1)
    } else if isStep, pointee.position == .atKey {
      let landing = isStale ? try seekOwnKey() : .onKey
      if isForward {
        found = landing == .onKey ? try pointee.entries.next() : landing == .onSuccessor
      } else {
        found = landing == .afterLast ? try pointee.entries.last() : try pointee.entries.previous()
      }
    } else if isStep, pointee.position == end {
      found = false
    } else {
      found = isForward ? try pointee.entries.first() : try pointee.entries.last()
    }
    if !found { pointee.position = end }
    return found
  }

  @inline(__always)
  private func arrive(copiesKey: Bool, value: UnsafeMutablePointer<nt_bytes>?) throws(DatabaseError) {
    if let value {
      let entry = try pointee.entries.entry
      pointee.key = entry.key
      value.pointee = nt_bytes(entry.value)
    } else {
      pointee.key = try pointee.entries.key
    }
    if copiesKey { try copyKey() }
    pointee.position = .atKey
  }

  private func copyKey() throws(DatabaseError) {
    let key = pointee.key
    if key.count > pointee.keyCopy.count {
      let count = Swift.max(64, key.count)
      exchange(&pointee.keyCopy, with: .init(start: try Allocation.heap(count), count: count)).deallocate()
    }
    pointee.keyCopy.copyMemory(from: key)
    pointee.key = UnsafeRawBufferPointer(rebasing: pointee.keyCopy[..<key.count])
  }
}
