// What an `nt_cursor` points to.
//
// An edit invalidates the engine's cursor. So in a write transaction the handle keeps a copy of its key, and seeks that
// key again after an edit.

import CNeedletailAPI
import NeedletailBackend

typealias CursorPointer = UnsafeMutablePointer<CursorHandle>

struct CursorHandle: ~Copyable {
  enum Position {
    case new, beforeFirst, atKey, afterLast
  }

  let home: HomeProcess.Mark
  /// Nil once the transaction has ended.
  var transaction: TransactionPointer?
  let tree: TreePointer
  var entries: EntryCursor
  /// The transaction's `edits` when `entries` was last positioned. If it differs or is nil, `entries` is stale and the
  /// cursor must seek again.
  var edits: UInt64?
  var position = Position.new
  /// The current key while `position` is `atKey`. It lies in `keyCopy` in a write transaction, and otherwise in the
  /// engine's cursor.
  var key = UnsafeRawBufferPointer(start: nil, count: 0)
  var keyCopy = UnsafeMutableRawBufferPointer(start: nil, count: 0)
  /// The transaction's other cursors.
  var previous: CursorPointer?
  var next: CursorPointer?
}

extension CursorPointer {
  static func make(_ transaction: TransactionPointer, _ tree: TreePointer) throws(Failure) -> CursorPointer {
    let slice = try transaction.slice(of: tree)
    let cursor = allocate(capacity: 1)
    cursor.initialize(
      to: CursorHandle(
        home: transaction.pointee.home, transaction: transaction, tree: tree, entries: slice.pointee.cursor(),
        edits: transaction.pointee.edits, next: transaction.pointee.cursors))
    transaction.pointee.cursors?.pointee.previous = cursor
    transaction.pointee.cursors = cursor
    return cursor
  }

  func detach() {
    guard let transaction = pointee.transaction.take() else { return }
    if transaction.pointee.cursors == self { transaction.pointee.cursors = pointee.next }
    pointee.previous?.pointee.next = pointee.next
    pointee.next?.pointee.previous = pointee.previous
  }

  func destroy() {
    detach()
    pointee.keyCopy.deallocate()
    deinitialize(count: 1).deallocate()
  }

  @inline(__always) func checkedTransaction() throws(Failure) -> TransactionPointer {
    guard pointee.home.isHere else { throw .forked }
    guard let transaction = pointee.transaction else { throw .ended }
    return transaction.isReading ? transaction : try TransactionPointer(checking: OpaquePointer(transaction))
  }

  /// Performs an operation of `nt_cursor_get`. Returns whether the cursor is on an entry.
  @inline(__always) func perform(
    _ operation: Int, target: UnsafeRawBufferPointer, in transaction: TransactionPointer,
    value: UnsafeMutablePointer<nt_bytes>?
  ) throws(Failure) -> Bool {
    let isStale = pointee.edits != transaction.pointee.edits
    // In a read transaction, `key` points into the cursor that `renew` destroys. That is safe: there the cursor is
    // stale only after an error, which has also moved `position` off `atKey`.
    if _slowPath(isStale) { try renew(in: transaction) }
    do throws(DatabaseError) {
      pointee.edits = nil
      if operation == NT_CURRENT {
        guard pointee.position == .atKey, try (isStale ? seekOwnKey() : .onKey) == .onKey else {
          if !isStale { pointee.edits = transaction.pointee.edits }
          return false
        }
        value?.pointee = nt_bytes(try pointee.entries.value)
      } else if try move(operation, target: target, isStale: isStale) {
        try arrive(copiesKey: !transaction.isReading, value: value)
      }
      pointee.edits = transaction.pointee.edits
      return pointee.position == .atKey
    } catch {
      pointee.position = operation == NT_PREV || operation == NT_LAST ? .beforeFirst : .afterLast
      throw Failure(error)
    }
  }

  @inline(never) private func renew(in transaction: TransactionPointer) throws(Failure) {
    let slice = try transaction.slice(of: pointee.tree)
    // With Swift 6.3, a plain assignment here leaks the buffers of the old cursor.
    withUnsafeMutablePointer(to: &pointee.entries) {
      $0.deinitialize(count: 1)
      $0.initialize(to: slice.pointee.cursor())
    }
  }

  private enum Landing {
    case onKey, onSuccessor, afterLast
  }

  private func seekOwnKey() throws(DatabaseError) -> Landing {
    guard try pointee.entries.seek(pointee.key) else { return .afterLast }
    let found = try pointee.entries.key
    return found.count == pointee.key.count && found.elementsEqual(pointee.key) ? .onKey : .onSuccessor
  }

  /// Moves the engine's cursor. If there is no entry, sets `position` to the end that it passed.
  @inline(__always)
  private func move(_ operation: Int, target: UnsafeRawBufferPointer, isStale: Bool) throws(DatabaseError) -> Bool {
    let found: Bool
    switch (operation, pointee.position) {
    case (NT_NEXT, .atKey):
      let landing = isStale ? try seekOwnKey() : .onKey
      found = landing == .onKey ? try pointee.entries.next() : landing == .onSuccessor
    case (NT_PREV, .atKey):
      let landing = isStale ? try seekOwnKey() : .onKey
      found = landing == .afterLast ? try pointee.entries.last() : try pointee.entries.previous()
    case (NT_NEXT, .afterLast), (NT_PREV, .beforeFirst): found = false
    case (NT_NEXT, _), (NT_FIRST, _): found = try pointee.entries.first()
    case (NT_PREV, _), (NT_LAST, _): found = try pointee.entries.last()
    default: found = try pointee.entries.seek(target)
    }
    if !found { pointee.position = operation == NT_PREV || operation == NT_LAST ? .beforeFirst : .afterLast }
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
    if copiesKey { copyKey() }
    pointee.position = .atKey
  }

  private func copyKey() {
    let key = pointee.key
    if key.count > pointee.keyCopy.count {
      pointee.keyCopy.deallocate()
      pointee.keyCopy = .allocate(byteCount: Swift.max(64, key.count), alignment: 8)
    }
    pointee.keyCopy.copyMemory(from: key)
    pointee.key = UnsafeRawBufferPointer(rebasing: pointee.keyCopy[..<key.count])
  }
}
