// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation
// Gets, puts and deletes.

import CNeedletailAPI
import NeedletailBackend

@c @implementation public func nt_get(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ key: nt_bytes, _ value: UnsafeMutablePointer<nt_bytes>?
) -> Int32 {
  guard let transaction = TransactionPointer(txn), _fastPath(transaction.pointee.home.isHere), let bytes = key.data,
    _fastPath(transaction.isReading), let value,
    let slice = transaction.cachedSlice(of: transaction.tree(tree))
  else { return checkAndGet(txn, tree, key, value) }
  let attempt = TreeSlice.attempt(bytes, count: key.size, in: slice)
  guard _fastPath(attempt.count >= 0) else {
    return attempt.count == TreeSlice.missing
      ? Int32(deliver(nil, value)) : finishGet(key, after: attempt, slice, value)
  }
  value.pointee = nt_bytes(data: attempt.start, size: attempt.count)
  return Int32(NT_OK)
}

/// These two are out of line, so that the usual get saves no registers for errors.
@inline(never) private func finishGet(
  _ key: nt_bytes, after attempt: TreeSlice.Attempt, _ slice: UnsafePointer<TreeSlice>,
  _ value: UnsafeMutablePointer<nt_bytes>
) -> Int32 {
  do throws(Failure) {
    let key = try key.asKey()
    return Int32(deliver(try engine { () throws(DatabaseError) in try slice.pointee.get(key, after: attempt) }, value))
  } catch {
    return error.report()
  }
}

@inline(never) private func checkAndGet(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ key: nt_bytes, _ value: UnsafeMutablePointer<nt_bytes>?
) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    let key = try key.asKey()
    let tree = transaction.tree(tree)
    let slice = try transaction.slice(of: tree)
    guard let value else {
      return try engine { () throws(DatabaseError) in try slice.pointee.contains(key) } ? NT_OK : NT_NOT_FOUND
    }
    let found = try engine { () throws(DatabaseError) -> UnsafeRawBufferPointer? in
      guard let stored = try slice.pointee.get(key) else { return nil }
      return try transaction.decoder(of: tree)?.pointee.decode(stored) ?? stored
    }
    return deliver(found, value)
  }
}

@inline(__always) private func deliver(_ found: UnsafeRawBufferPointer?, _ value: UnsafeMutablePointer<nt_bytes>) -> Int
{
  value.pointee = found.map { nt_bytes($0) } ?? nt_bytes()
  return found == nil ? NT_NOT_FOUND : NT_OK
}

@c @implementation public func nt_get_many(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ count: Int, _ keys: UnsafePointer<nt_bytes>?,
  _ values: UnsafeMutablePointer<nt_bytes>?
) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    try checkCount(count, of: "keys")
    let tree = transaction.tree(tree)
    let slice = try transaction.slice(of: tree)
    guard count > 0 else { return NT_OK }
    guard let keys, let values else { throw .null }
    var first = 0
    while first < count {
      let some = min(slice.pointee.batchSize(warm: groupMax), count - first)
      do throws(Failure) {
        try getGroup(UnsafeBufferPointer(start: keys + first, count: some), slice, values + first)
      } catch {
        // They may be codes.
        values.update(repeating: nt_bytes(), count: first)
        throw error
      }
      first += some
    }
    if let decoder = transaction.decoder(of: tree) { try decode(.init(start: values, count: count), decoder) }
    return NT_OK
  }
}

/// After all lookups, because a key may be a value of the previous call.
@inline(never) private func decode(_ values: UnsafeMutableBufferPointer<nt_bytes>, _ decoder: CompressedPointer)
  throws(Failure)
{
  do throws(DatabaseError) {
    try decoder.pointee.decode(count: values.count) { i in
      values[i].data.map { UnsafeRawBufferPointer(start: $0, count: values[i].size) }
    } deliver: {
      values[$0] = nt_bytes($1)
    }
  } catch {
    // The rest are still codes.
    values.update(repeating: nt_bytes())
    throw Failure(error)
  }
}

/// A multiple of the 16 lookups that the engine overlaps, and small enough for the stack.
private var groupMax: Int { 32 }

private func getGroup(
  _ keys: UnsafeBufferPointer<nt_bytes>, _ slice: UnsafePointer<TreeSlice>, _ values: UnsafeMutablePointer<nt_bytes>
) throws(Failure) {
  try withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer.self, capacity: keys.count) {
    (checked) throws(Failure) in
    for i in keys.indices { checked[i] = try keys[i].asKey() }
    try withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer?.self, capacity: keys.count) {
      (found) throws(Failure) in
      guard let found = found.baseAddress else { return }
      try engine { () throws(DatabaseError) in
        try slice.pointee.get(UnsafeBufferPointer(rebasing: checked[..<keys.count]), into: found)
      }
      for i in keys.indices { values[i] = found[i].map { nt_bytes($0) } ?? nt_bytes() }
    }
  }
}

@c @implementation public func nt_put(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ key: nt_bytes, _ value: nt_bytes, _ flags: UInt32
) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    let flags = try Flags(flags, allowed: NT_NO_OVERWRITE | NT_APPEND)
    let (key, value) = (try key.asKey(), try value.asValue())
    let write = try transaction.beginEdit()
    let tree = transaction.tree(tree)
    var (known, compressed) = (transaction.cachedPlace(of: tree, write), CompressedPointer?.none)
    if _slowPath(known == nil) {
      (known, compressed) = (try transaction.findPlace(of: tree, write), transaction.decoder(of: tree))
    }
    return try engine { () throws(DatabaseError) in
      if flags.hasAny(NT_NO_OVERWRITE), !flags.hasAny(NT_APPEND), try write.slice(known).contains(key) {
        return NT_EXISTS
      }
      try transaction.withStable(key) { (key) throws(DatabaseError) in
        try transaction.withStable(value, movableMax: write.leafValueMax) { (value) throws(DatabaseError) in
          if let compressed { return try write.put(key, value, in: compressed, appends: flags.hasAny(NT_APPEND)) }
          let place = if let known { known } else { try write.createTree(TreeRegistry.defaultName, spills: false) }
          if flags.hasAny(NT_APPEND) {
            try write.append(key, value, in: place)
          } else {
            try write.put(key, value, in: place)
          }
        }
      }
      return NT_OK
    }
  }
}

@c @implementation public func nt_delete(_ txn: OpaquePointer?, _ tree: OpaquePointer?, _ key: nt_bytes) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    return try transaction.delete(try key.asKey(), in: transaction.tree(tree))
  }
}

@c @implementation public func nt_delete_range(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ start: nt_bytes, _ stop: UnsafePointer<nt_bytes>?,
  _ count: UnsafeMutablePointer<UInt64>?
) -> Int32 {
  status { () throws(Failure) in
    count?.pointee = 0
    let transaction = try TransactionPointer(checking: txn)
    let (start, end) = (try start.asSeekKey(), try (stop?.pointee ?? nt_bytes()).asSeekKey())
    let write = try transaction.beginEdit()
    guard let place = try transaction.place(of: transaction.tree(tree), write) else { return NT_OK }
    let deleted = try engine { () throws(DatabaseError) in
      try transaction.withStable(start) { (start) throws(DatabaseError) in
        try transaction.withStable(end) { (end) throws(DatabaseError) in
          try write.delete(from: start, to: stop == nil ? nil : end, in: place)
        }
      }
    }
    count?.pointee = deleted
    return NT_OK
  }
}
