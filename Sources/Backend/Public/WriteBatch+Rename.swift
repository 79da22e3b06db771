// Renames a tree, packed or not.

extension WriteBatch {
  /// Returns false if the tree does not exist.
  func renameTree(_ name: String, to newName: String) throws(DatabaseError) -> Bool {
    try beginEdit()
    let found = try locate(name)
    try checkName(newName, isCompressed: found?.isCompressed == true)
    guard let (place, isCompressed) = found else { return false }
    guard try locate(newName) == nil else { throw .treeExists(newName) }
    try recordKeyType(in: place)
    let record = try keyTypeRecord(of: name)
    keyTypes.forget(place)
    catalog.invalidateHandles()
    if !mutant(.abandonedRenameKept) { catalog.noteNewHandle() }
    do throws(DatabaseError) {
      let suffix = isCompressed ? CompressedName.suffix : ""
      try rename(place, from: name + suffix, to: newName + suffix)
      if isCompressed { try removeDictionaries(of: name, to: newName) }
      try setKeyTypeRecord(nil, of: name)
      try setKeyTypeRecord(record, of: newName)
    } catch {
      // The tree could have both names now.
      fail(error)
      throw error
    }
    try spillIfNeeded()
    return true
  }

  /// Takes stored names.
  private func rename(_ place: TreePlace, from name: String, to newName: String) throws(DatabaseError) {
    if place.packedID != 0 {
      try renamePacked(place.packedID, from: name, to: newName)
    } else if catalog.canRename(place.id, to: newName) {
      setName(newName, Int(place.id.raw))
    } else {
      try copyEntries(of: place.id, to: try openStoredPlace(newName))
      _ = try dropPlace(name)
    }
  }

  /// An edit invalidates the cursor, so the entries pass through memory, in parts of about 256 KiB.
  private func copyEntries(of tree: TreeID, to target: TreePlace) throws(DatabaseError) {
    var last: [UInt8] = []
    repeat {
      var (part, bytes) = ([(key: [UInt8], value: [UInt8])](), 0)
      var cursor = try self.cursor(tree)
      var isOnEntry = try last.span.bytes.withUnsafeBytes { (key) throws(DatabaseError) in try cursor.seek(key) }
      if isOnEntry, !last.isEmpty { isOnEntry = try cursor.next() }
      while isOnEntry, bytes < 256 << 10 {
        let (key, value) = try cursor.entry
        part.append((try Allocation.array(of: key), try Allocation.array(of: value)))
        bytes += key.count + value.count + 64
        isOnEntry = try cursor.next()
      }
      for (key, value) in part { try put(key.span.bytes, value.span.bytes, in: target) }
      last = isOnEntry ? part.last?.key ?? [] : []
    } while !last.isEmpty
  }
}
