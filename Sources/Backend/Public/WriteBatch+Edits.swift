// The edits of embedding programs, for `Update`, `UpdateCursor` and `OpenWrite`. They work on packed trees too.
//
// Each spills afterwards if necessary. The spill comes last, so the arguments may point into the batch's own pages.

extension WriteBatch {
  @inline(__always) private func edit<R>(
    isDeletion: Bool = false, _ body: () throws(DatabaseError) -> R
  ) throws(DatabaseError) -> R {
    try beginEdit()
    let result = try body()
    try spillIfNeeded(isDeletion: isDeletion)
    return result
  }

  /// Returns the named tree, and creates it if necessary. Finding an existing tree does not count as an edit.
  func findOrCreateTree(_ name: String) throws(DatabaseError) -> TreePlace {
    let place = try openPlace(name)
    try spillIfNeeded()
    return place
  }

  func removeTree(_ name: String) throws(DatabaseError) -> Bool {
    guard let (place, isCompressed) = try locate(name) else { return false }
    let stored = isCompressed ? name + CompressedName.suffix : name
    _ = try edit(isDeletion: true) { () throws(DatabaseError) in try dropPlace(stored) }
    keyTypes.forget(place)
    if isCompressed { try removeDictionaries(of: name) }
    try setKeyTypeRecord(nil, of: name)
    return true
  }

  @inline(__always) func put(_ key: RawSpan, _ value: RawSpan, in place: TreePlace) throws(DatabaseError) {
    // Check the length here, because an empty key would pass the later check once it has a packed tree's prefix.
    guard 1...longKeyMax ~= key.byteCount else { throw .keyLength(key.byteCount, maximum: longKeyMax) }
    try place.withKey(key) { (key) throws(DatabaseError) in
      try value.withUnsafeBytes { (value) throws(DatabaseError) in
        try edit { () throws(DatabaseError) in try put(place.id, key, value) }
      }
    }
  }

  /// Throws `unsorted` unless `key` is greater than the tree's last key.
  @inline(__always) func append(_ key: RawSpan, _ value: RawSpan, in place: TreePlace) throws(DatabaseError) {
    guard _fastPath(place.packedID == 0) else { return try appendPacked(key, value, in: place) }
    try key.withUnsafeBytes { (key) throws(DatabaseError) in
      try value.withUnsafeBytes { (value) throws(DatabaseError) in
        try edit { () throws(DatabaseError) in try append(place.id, key, value) }
      }
    }
  }

  /// Checks the order and then uses `put`. `append` cannot be used, because other entries of the container follow this
  /// tree's last entry.
  @inline(never) private func appendPacked(_ key: RawSpan, _ value: RawSpan, in place: TreePlace) throws(DatabaseError)
  {
    var last = EntryCursor(try view(place.id), place)
    if try last.last() {
      let order = try key.withUnsafeBytes { (key) throws(DatabaseError) in compareKeys(key, try last.key) }
      guard order > 0 else { throw .unsorted }
    }
    try put(key, value, in: place)
  }

  /// A miss does not spill, so earlier reads stay valid.
  @inline(__always) func delete(_ key: RawSpan, in place: TreePlace) throws(DatabaseError) -> Bool {
    try beginEdit()
    let existed = try place.withKey(key) { (key) throws(DatabaseError) in try delete(place.id, key) }
    guard existed else { return false }
    keyTypes.noteDeletion(in: place)
    try spillIfNeeded(isDeletion: true)
    return true
  }

  /// If `to` is nil, the range includes the tree's last key.
  func delete(from: UnsafeRawBufferPointer, to: UnsafeRawBufferPointer?, in place: TreePlace) throws(DatabaseError)
    -> UInt64
  {
    let count = try edit(isDeletion: true) { () throws(DatabaseError) in try delete(from: from, to: to, of: place) }
    if count > 0 { keyTypes.noteDeletion(in: place) }
    return count
  }

  func deleteAll(in place: TreePlace, named name: String) throws(DatabaseError) -> UInt64 {
    let count = try edit(isDeletion: true) { () throws(DatabaseError) in try deleteAll(place) }
    try setKeyTypeRecord(nil, of: name)
    if try locate(name)?.isCompressed == true { try resetDictionaries(of: name) }
    return count
  }
}
