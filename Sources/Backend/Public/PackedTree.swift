// Packed trees, which have no root of their own.
//
// The meta page holds the roots of 48 trees with short names. All other trees are packed into a 49th, the container,
// where each key is prefixed with its tree's number. So thousands of small trees take no more pages than their entries
// need.
//
//   0 · name             that tree's number, u32 little-endian
//   number · key         an entry
//   2³² − 1              the last number assigned, u32 little-endian
//
// Numbers in keys are u32 big-endian.

/// The location of a named tree's entries.
package struct TreePlace: Sendable, Hashable {
  let id: TreeID
  /// The number that prefixes a packed tree's keys, or 0 if the tree has its own root.
  let packedID: UInt32

  /// Calls `body` with `key` as it is stored in the tree `id`.
  @inline(__always) func withKey<R>(
    _ key: RawSpan, _ body: (UnsafeRawBufferPointer) throws(DatabaseError) -> R
  ) throws(DatabaseError) -> R {
    try key.withUnsafeBytes { (key) throws(DatabaseError) in
      _fastPath(packedID == 0) ? try body(key) : try withPackedKey(packedID, key, body)
    }
  }

  /// Returns `keys` as they are stored in the container.
  func stored(_ keys: borrowing KeyList) throws(DatabaseError) -> KeyList {
    var all = KeyList()
    try keys.withKeys { (_, keys) throws(DatabaseError) in
      for key in keys {
        try withPackedKey(packedID, key) { (key) throws(DatabaseError) in all.append(RawSpan(_unsafeBytes: key)) }
      }
    }
    return all
  }
}

@inline(never) func withPackedKey<R>(
  _ packedID: UInt32, _ key: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) throws(DatabaseError) -> R
) throws(DatabaseError) -> R {
  // The buffer needs no padding: the engine reads keys in words, but never beyond their end.
  try Allocation.withTemporary(4 + key.count) { (buffer) throws(DatabaseError) in
    buffer.storeBytes(of: packedID.bigEndian, as: UInt32.self)
    if let from = key.baseAddress, let to = buffer.baseAddress { copyShort(from, to: to + 4, key.count) }
    return try body(UnsafeRawBufferPointer(buffer))
  }
}

/// Calls `body` with the key under which a packed tree's number is stored.
private func withPackedKey<R>(
  naming name: String, _ body: (UnsafeRawBufferPointer) throws(DatabaseError) -> R
) throws(DatabaseError) -> R {
  try name.withNameBytes { (name) throws(DatabaseError) in try withPackedKey(0, name, body) }
}

var noKey: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: nil, count: 0) }

/// These methods apply to a view of the container.
extension TreeView {
  /// The number of the packed tree of that name, or nil.
  func packedID(named name: String) throws(DatabaseError) -> UInt32? {
    try name.withNameBytes { (name) throws(DatabaseError) in try packedID(named: name) }
  }

  func packedID(named name: UnsafeRawBufferPointer) throws(DatabaseError) -> UInt32? {
    guard 1...treeNameMax ~= name.count else { return nil }
    return try withPackedKey(0, name) { (key) throws(DatabaseError) in
      guard let value = try get(key) else { return nil }
      return try number(value)
    }
  }

  /// The last number assigned.
  func lastPackedID() throws(DatabaseError) -> UInt32 {
    try withPackedKey(.max, noKey) { (key) throws(DatabaseError) in
      guard let value = try get(key) else { return 0 }
      return try number(value)
    }
  }

  private func number(_ value: UnsafeRawBufferPointer) throws(DatabaseError) -> UInt32 {
    guard value.count == 4, let bytes = value.baseAddress, 1 ..< .max ~= bytes.u32(0) else {
      throw .corrupt(page: root.page, reason: .bounds)
    }
    return bytes.u32(0)
  }

  /// The ranks of a packed tree's entries in the container.
  func ranks(ofPackedID packedID: UInt32) throws(DatabaseError) -> Range<UInt64> {
    let first = try withPackedKey(packedID, noKey) { (key) throws(DatabaseError) in try rank(key) }
    let end = try withPackedKey(packedID + 1, noKey) { (key) throws(DatabaseError) in try rank(key) }
    guard first <= end, end <= Int.max else { throw .corrupt(page: root.page, reason: .order) }
    return first..<end
  }

  /// The names of the packed trees, in key order.
  func packedNames() throws(DatabaseError) -> [String] {
    var names: [String] = []
    var cursor = EntryCursor(self, packedID: 0, isPacked: true)
    var more = try cursor.first()
    while more {
      names.append(String(decoding: try cursor.key, as: UTF8.self))
      more = try cursor.next()
    }
    return names
  }
}

/// Finding, creating and dropping named trees, packed or not.
extension WriteBatch {
  /// Nil unless the batch has a plain tree of that name. Throws `treeName` for the stored name of a compressed one.
  @inline(__always) func place(named name: String) throws(DatabaseError) -> TreePlace? {
    if _slowPath(CompressedName.isReserved(name)) { throw .treeName(name) }
    return try storedPlace(named: name)
  }

  func storedPlace(named name: String) throws(DatabaseError) -> TreePlace? {
    if let tree = tree(named: name) { return TreePlace(id: tree, packedID: 0) }
    guard catalog.hasContainer, let packedID = try view(containerTree).packedID(named: name) else { return nil }
    return TreePlace(id: containerTree, packedID: packedID)
  }

  @inline(__always) func slice(_ place: TreePlace) throws(DatabaseError) -> TreeSlice {
    TreeSlice(view: try view(place.id), packedID: place.packedID)
  }

  /// Creates a plain tree if the name is free. Throws `compressedTree`.
  func openPlace(_ name: String) throws(DatabaseError) -> TreePlace {
    guard isOpen else { throw .batchClosed }
    if let place = try place(named: name) { return place }
    guard try locate(name) == nil else { throw .compressedTree(name) }
    try checkName(name, isCompressed: false)
    return try openStoredPlace(name)
  }

  func checkName(_ name: String, isCompressed: Bool) throws(DatabaseError) {
    guard Database.isValidTreeName(name), !isCompressed || isTreeName(name + CompressedName.suffix) else {
      throw .treeName(name)
    }
  }

  func openStoredPlace(_ name: String) throws(DatabaseError) -> TreePlace {
    if let place = try storedPlace(named: name) { return place }
    catalog.noteNewHandle()
    if catalog.canHaveRoot(for: name) { return TreePlace(id: try openTree(name), packedID: 0) }
    // Count this as an edit, so that open cursors seek again. The new entries move those of the other packed trees.
    let tree = edited.openContainerTree()
    let packedID = try view(tree).lastPackedID() + 1
    guard packedID < .max - 1 else { throw .treesFull(maximum: Int(packedID)) }
    try withPackedKey(.max, noKey) { (key) throws(DatabaseError) in try put(packedID, under: key) }
    try withPackedKey(naming: name) { (key) throws(DatabaseError) in try put(packedID, under: key) }
    return TreePlace(id: tree, packedID: packedID)
  }

  /// The entries keep their number, so they stay where they are.
  func renamePacked(_ packedID: UInt32, from name: String, to newName: String) throws(DatabaseError) {
    try withPackedKey(naming: newName) { (key) throws(DatabaseError) in try put(packedID, under: key) }
    _ = try withPackedKey(naming: name) { (key) throws(DatabaseError) in try delete(containerTree, key) }
  }

  private func put(_ packedID: UInt32, under key: UnsafeRawBufferPointer) throws(DatabaseError) {
    try withUnsafeBytes(of: packedID.littleEndian) { (number) throws(DatabaseError) in
      try put(containerTree, key, number)
    }
  }

  /// Takes a stored name. Returns false if the tree does not exist.
  func dropPlace(_ name: String) throws(DatabaseError) -> Bool {
    guard let place = try storedPlace(named: name) else { return false }
    catalog.invalidateHandles()
    if place.packedID == 0 { return try dropTree(named: name) }
    _ = try deleteAll(place)
    return try withPackedKey(naming: name) { (key) throws(DatabaseError) in try delete(place.id, key) }
  }

  func deleteAll(_ place: TreePlace) throws(DatabaseError) -> UInt64 { try delete(from: noKey, to: nil, of: place) }

  /// If `to` is nil, the range includes the tree's last key.
  func delete(from: UnsafeRawBufferPointer, to: UnsafeRawBufferPointer?, of place: TreePlace) throws(DatabaseError)
    -> UInt64
  {
    guard place.packedID != 0 else { return try delete(place.id, from: from.isEmpty ? nil : from, to: to) }
    return try withPackedKey(place.packedID, from) { (from) throws(DatabaseError) in
      try withPackedKey(place.packedID + (to == nil ? 1 : 0), to ?? noKey) { (to) throws(DatabaseError) in
        try delete(place.id, from: from, to: to)
      }
    }
  }
}
