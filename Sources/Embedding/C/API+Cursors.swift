// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation
// Cursors.

import CNeedletailAPI
import NeedletailBackend

@c @implementation public func nt_cursor_open(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ cursor: UnsafeMutablePointer<OpaquePointer?>?
) -> Int32 {
  status { () throws(Failure) in
    guard let cursor else { throw .null }
    cursor.pointee = nil
    let transaction = try TransactionPointer(checking: txn)
    cursor.pointee = OpaquePointer(try CursorPointer.make(transaction, transaction.tree(tree)))
    return NT_OK
  }
}

@c @implementation public func nt_cursor_get(
  _ cursor: OpaquePointer?, _ op: Int32, _ key: UnsafeMutablePointer<nt_bytes>?,
  _ value: UnsafeMutablePointer<nt_bytes>?
) -> Int32 {
  guard let entry = CursorPointer(cursor)?.fastStep(Int(op)) else {
    return op == NT_SEEK ? cursorSeek(cursor, key, value) : cursorMove(cursor, op, key, value)
  }
  key?.pointee = nt_bytes(data: entry.key, size: entry.keyLength)
  value?.pointee = nt_bytes(data: entry.value, size: entry.valueLength)
  return Int32(NT_OK)
}

/// Out of line, so that a step inside a leaf saves no registers for errors.
@inline(never) private func cursorMove(
  _ cursor: OpaquePointer?, _ op: Int32, _ key: UnsafeMutablePointer<nt_bytes>?,
  _ value: UnsafeMutablePointer<nt_bytes>?
) -> Int32 { cursorGet(cursor, op, key, value) }

/// The constant removes the tests for the other operations.
@inline(never) private func cursorSeek(
  _ cursor: OpaquePointer?, _ key: UnsafeMutablePointer<nt_bytes>?, _ value: UnsafeMutablePointer<nt_bytes>?
) -> Int32 { cursorGet(cursor, Int32(NT_SEEK), key, value) }

@inline(__always) private func cursorGet(
  _ cursor: OpaquePointer?, _ op: Int32, _ key: UnsafeMutablePointer<nt_bytes>?,
  _ value: UnsafeMutablePointer<nt_bytes>?
) -> Int32 {
  do throws(Failure) {
    guard let cursor = CursorPointer(cursor) else { throw .null }
    let transaction = try cursor.checkedTransaction()
    let operation = Int(op)
    guard operation >= NT_FIRST, operation <= NT_CURRENT else { throw .invalid("invalid cursor operation \(op)") }
    var target = UnsafeRawBufferPointer(start: nil, count: 0)
    if operation == NT_SEEK {
      guard let key else { throw .null }
      target = try key.pointee.asSeekKey()
    }
    guard try cursor.perform(operation, target: target, in: transaction, value: value) else {
      return Int32(NT_NOT_FOUND)
    }
    key?.pointee = nt_bytes(cursor.pointee.key)
    return Int32(NT_OK)
  } catch {
    return error.report()
  }
}

@c @implementation public func nt_cursor_expect(_ cursor: OpaquePointer?, _ count: Int) -> Int32 {
  status { () throws(Failure) in
    guard let cursor = CursorPointer(cursor) else { throw .null }
    _ = try cursor.checkedTransaction()
    // A size_t above Int.max arrives as a negative number.
    cursor.expect(count < 0 ? .max : count)
    return NT_OK
  }
}

@c @implementation public func nt_cursor_skip(
  _ cursor: OpaquePointer?, _ op: Int32, _ prefixSize: Int, _ key: UnsafeMutablePointer<nt_bytes>?,
  _ value: UnsafeMutablePointer<nt_bytes>?
) -> Int32 {
  status { () throws(Failure) in
    guard let cursor = CursorPointer(cursor) else { throw .null }
    let transaction = try cursor.checkedTransaction()
    guard op == NT_NEXT || op == NT_PREV else { throw .invalid("nt_cursor_skip takes NT_NEXT or NT_PREV") }
    guard try cursor.enterGroup(length: prefixSize, in: transaction),
      try cursor.perform(Int(op), target: .init(start: nil, count: 0), group: prefixSize, in: transaction, value: value)
    else { return NT_NOT_FOUND }
    key?.pointee = nt_bytes(cursor.pointee.key)
    return NT_OK
  }
}

@c @implementation public func nt_cursor_count(
  _ cursor: OpaquePointer?, _ prefixSize: Int, _ count: UnsafeMutablePointer<UInt64>?
) -> Int32 {
  status { () throws(Failure) in
    guard let cursor = CursorPointer(cursor), let count else { throw .null }
    guard try cursor.enterGroup(length: prefixSize, in: cursor.checkedTransaction()) else { return NT_NOT_FOUND }
    count.pointee = try engine { () throws(DatabaseError) in try cursor.pointee.entries.countGroup(length: prefixSize) }
    return NT_OK
  }
}

@c @implementation public func nt_cursor_delete(_ cursor: OpaquePointer?) -> Int32 {
  status { () throws(Failure) in
    guard let cursor = CursorPointer(cursor) else { throw .null }
    return try cursor.delete(in: cursor.checkedTransaction()) ? NT_OK : NT_NOT_FOUND
  }
}

@c @implementation public func nt_cursor_close(_ cursor: OpaquePointer?) {
  // Do nothing in a forked child, where the transaction's list of cursors may be in the middle of a change.
  guard let cursor = CursorPointer(cursor), cursor.pointee.home.isHere else { return }
  cursor.close()
}
