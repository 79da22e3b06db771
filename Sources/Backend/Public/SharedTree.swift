// Trees beyond those that have a root of their own.
//
// The meta page has room for the roots of 48 trees with short names. All others share the tree behind them, each as the keys that
// begin with its number. So thousands of small trees take no more pages than their entries need.
//
//   0 · name             that tree's number, u32 little-endian
//   number · key         an entry
//   2³² − 1              the last number that was given, u32 little-endian
//
// Numbers in keys are u32 big-endian.

/// Where a tree's entries are.
package struct TreePlace: Sendable, Equatable {
  let id: TreeID
  /// The number that its keys begin with; 0: it shares nothing.
  let share: UInt32

  /// Gives `body` the key that the tree `id` has for `key`.
  @inline(__always) func withKey<R>(
    _ key: RawSpan, _ body: (UnsafeRawBufferPointer) throws(DatabaseError) -> R
  ) throws(DatabaseError) -> R {
    try key.withUnsafeBytes { (key) throws(DatabaseError) in
      _fastPath(share == 0) ? try body(key) : try withSharedKey(share, key, body)
    }
  }

  /// `keys`, as the tree `id` has them.
  func stored(_ keys: borrowing KeyList) throws(DatabaseError) -> KeyList {
    var all = KeyList()
    try keys.withKeys { (_, keys) throws(DatabaseError) in
      for key in keys {
        try withSharedKey(share, key) { (key) throws(DatabaseError) in all.append(RawSpan(_unsafeBytes: key)) }
      }
    }
    return all
  }
}

@inline(never) func withSharedKey<R>(
  _ share: UInt32, _ key: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) throws(DatabaseError) -> R
) throws(DatabaseError) -> R {
  // The engine reads keys in words, never behind their end.
  try withUnsafeTemporaryAllocation(byteCount: 4 + key.count, alignment: 8) { (buffer) throws(DatabaseError) in
    buffer.storeBytes(of: share.bigEndian, as: UInt32.self)
    UnsafeMutableRawBufferPointer(rebasing: buffer[4...]).copyMemory(from: key)
    return try body(UnsafeRawBufferPointer(buffer))
  }
}

/// The key that the number of a tree stands under.
private func withSharedKey<R>(
  naming name: String, _ body: (UnsafeRawBufferPointer) throws(DatabaseError) -> R
) throws(DatabaseError) -> R {
  var name = name
  let result: Result<R, DatabaseError> = name.withUTF8 { name in
    do throws(DatabaseError) {
      return .success(try withSharedKey(0, UnsafeRawBufferPointer(name), body))
    } catch {
      return .failure(error)
    }
  }
  return try result.get()
}

var noKey: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: nil, count: 0) }

/// What follows is for the shared tree, as a snapshot or a batch shows it.
extension TreeView {
  /// The number of the tree of that name; nil where there is none.
  func share(named name: String) throws(DatabaseError) -> UInt32? {
    guard isTreeName(name) else { return nil }
    return try withSharedKey(naming: name) { (key) throws(DatabaseError) in
      guard let value = try get(key) else { return nil }
      return try number(value)
    }
  }

  /// The last number that was given.
  func lastShare() throws(DatabaseError) -> UInt32 {
    try withSharedKey(.max, noKey) { (key) throws(DatabaseError) in
      guard let value = try get(key) else { return 0 }
      return try number(value)
    }
  }

  private func number(_ value: UnsafeRawBufferPointer) throws(DatabaseError) -> UInt32 {
    guard value.count == 4, let bytes = value.baseAddress, bytes.u32(0) != 0 else {
      throw .corrupt(page: root.page, reason: .bounds)
    }
    return bytes.u32(0)
  }

  /// Entries before those of that tree, and behind the last of them.
  func ranks(ofShare share: UInt32) throws(DatabaseError) -> Range<UInt64> {
    let first = try withSharedKey(share, noKey) { (key) throws(DatabaseError) in try rank(key) }
    let end = try withSharedKey(share + 1, noKey) { (key) throws(DatabaseError) in try rank(key) }
    guard first <= end else { throw .corrupt(page: root.page, reason: .order) }
    return first..<end
  }

  /// The names of the trees that share this one, in their order.
  func sharedNames() throws(DatabaseError) -> [String] {
    var names: [String] = []
    var cursor = EntryCursor(self, share: 0, isShared: true)
    var more = try cursor.first()
    while more {
      names.append(String(decoding: try cursor.key, as: UTF8.self))
      more = try cursor.next()
    }
    return names
  }
}

/// The same for a batch, which makes and drops such trees.
extension WriteBatch {
  func place(named name: String) throws(DatabaseError) -> TreePlace? {
    if let tree = tree(named: name) { return TreePlace(id: tree, share: 0) }
    guard hasSharedTree, let share = try view(sharedTree).share(named: name) else { return nil }
    return TreePlace(id: sharedTree, share: share)
  }

  /// Made where there is none.
  func openPlace(_ name: String) throws(DatabaseError) -> TreePlace {
    guard isOpen else { throw .batchClosed }
    if let place = try place(named: name) { return place }
    guard isTreeName(name) else { throw .treeName(name) }
    givesPlaces = true
    if hasRoom(for: name) { return TreePlace(id: try openTree(name), share: 0) }
    // The new entries move those of the other shared trees, which may have open cursors.
    let tree = edited.openSharedTree()
    let share = try view(tree).lastShare() + 1
    guard share < .max - 1 else { throw .treesFull(maximum: Int(share)) }
    try withUnsafeTemporaryAllocation(byteCount: 4, alignment: 4) { (number) throws(DatabaseError) in
      number.storeBytes(of: share.littleEndian, as: UInt32.self)
      let number = UnsafeRawBufferPointer(number)
      try withSharedKey(.max, noKey) { (key) throws(DatabaseError) in try put(tree, key, number) }
      try withSharedKey(naming: name) { (key) throws(DatabaseError) in try put(tree, key, number) }
    }
    return TreePlace(id: tree, share: share)
  }

  /// False where there is no tree of that name.
  func dropPlace(_ name: String) throws(DatabaseError) -> Bool {
    guard let place = try place(named: name) else { return false }
    placesGiven &+= 1
    if place.share == 0 { return try dropTree(named: name) }
    _ = try deleteAll(place)
    return try withSharedKey(naming: name) { (key) throws(DatabaseError) in try delete(place.id, key) }
  }

  func deleteAll(_ place: TreePlace) throws(DatabaseError) -> UInt64 {
    guard place.share != 0 else { return try delete(place.id, from: nil, to: nil) }
    return try withSharedKey(place.share, noKey) { (from) throws(DatabaseError) in
      try withSharedKey(place.share + 1, noKey) { (to) throws(DatabaseError) in try delete(place.id, from: from, to: to)
      }
    }
  }
}
