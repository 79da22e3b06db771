// Editing a compressed tree, and when it trains a dictionary.
//
// A dictionary never changes, and commits with the put that has trained it. Older values keep theirs. So crashes and readers
// in other processes need no rules of their own.

/// The writer's part of compression.
struct BatchCompression: ~Copyable {
  var trees = CompressedTrees()
  /// Holds the value of a put. A decoded value may be that put's argument, and so has another buffer.
  var encoded = ScratchBuffer()

  deinit {
    var encoded = encoded
    encoded.free()
  }

  @inline(__always) mutating func trim() {
    trees.trim()
    encoded.trim()
  }
}

extension WriteBatch {
  func compressedTree(named name: UnsafeRawBufferPointer) throws(DatabaseError) -> CompressedPointer? {
    guard isOpen else { throw .batchClosed }
    return try compression.trees.find(name, in: .batch(.passUnretained(self)), allocator.dictionaries)
  }

  func compressedTree(named name: String) throws(DatabaseError) -> CompressedPointer? {
    try name.withNameBytes { (name) throws(DatabaseError) in try compressedTree(named: name) }
  }

  /// The tree of that name in either form.
  @inline(__always) func locate(_ name: String) throws(DatabaseError) -> (place: TreePlace, isCompressed: Bool)? {
    if let place = try place(named: name) { return (place, false) }
    return try compressedPlace(named: name).map { ($0, true) }
  }

  @inline(never) private func compressedPlace(named name: String) throws(DatabaseError) -> TreePlace? {
    name.isEmpty ? nil : try storedPlace(named: name + CompressedName.suffix)
  }

  /// No tree may have that name.
  func createCompressedTree(_ name: String) throws(DatabaseError) {
    assert((try? locate(name)) == nil)
    try checkName(name, isCompressed: true)
    try store(DictionaryRecord().stored, number: 0, of: name)
    _ = try openStoredPlace(name + CompressedName.suffix)
    try spillIfNeeded()
  }

  // MARK: Puts

  /// Throws as `put` or `append`.
  func put(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, in tree: CompressedPointer, appends: Bool)
    throws(DatabaseError)
  {
    guard value.count <= valueMax else { throw .valueLength(value.count, maximum: valueMax) }
    let stored = try encode(value, for: tree)
    if appends {
      try append(key.bytes, stored.bytes, in: tree.pointee.place)
    } else {
      try put(key.bytes, stored.bytes, in: tree.pointee.place)
    }
    do throws(DatabaseError) {
      if try trainIfDue(tree, afterPutOf: value.count) { try encodeAgain(key, in: tree.pointee.name) }
    } catch {
      // The put is done, and the tree works without a new dictionary.
      try throwFailure()
    }
  }

  /// The value that has caused a training may be most of its tree, and must not stay uncompressed. It is read back, because the
  /// put's argument may have lain in pages that are gone.
  private func encodeAgain(_ key: UnsafeRawBufferPointer, in name: String) throws(DatabaseError) {
    guard let tree = try compressedTree(named: name), let old = try slice(tree.pointee.place).get(key) else { return }
    guard case .verbatim(let value) = try tree.pointee.parse(old) else { return }
    let new = try encode(value, for: tree)
    if new.count < old.count { try put(key.bytes, new.bytes, in: tree.pointee.place) }
  }

  private func encode(_ value: UnsafeRawBufferPointer, for tree: CompressedPointer) throws(DatabaseError)
    -> UnsafeRawBufferPointer
  {
    if let number = tree.pointee.record?.count, number > 0 {
      let table = try tree.pointee.table(number)
      if tree.pointee.matcher == nil { tree.pointee.matcher = try SymbolMatcher(table) }
      if let stored = try EncodedValue.encode(
        value, dictionary: number, table, tree.pointee.matcher!, &compression.encoded)
      {
        return stored
      }
    }
    return try EncodedValue.escape(value, &compression.encoded)
  }

  // MARK: Training

  /// The file does not record a tree's size in bytes, because each commit would have to write it. Instead the writer estimates
  /// it, after each eighth of the size at which training is due. A transaction begins at an arbitrary point of that interval,
  /// so the rate is the same for processes that make a single put. Returns whether there is a new dictionary.
  private func trainIfDue(_ tree: CompressedPointer, afterPutOf bytes: Int) throws(DatabaseError) -> Bool {
    guard let record = tree.pointee.record, record.count < EncodedValue.dictionariesMax else { return false }
    let interval = Int64(record.dueBytes / 8) + 1
    let left = (tree.pointee.untilEstimate ?? Int64(scramble(transaction) % UInt64(interval))) - Int64(bytes)
    tree.pointee.untilEstimate = left < 0 ? interval : left
    guard left < 0 else { return false }
    Forks.delay()
    defer { Forks.allow() }
    let (slice, seed) = (try slice(tree.pointee.place), transaction &+ edits)
    let estimate = try TrainingSample(.estimate, of: slice, tree, seed: seed).totalBytes
    guard max(estimate, UInt64(bytes)) >= record.dueBytes, hasRoomForDictionary else { return false }
    let sample = try TrainingSample(.training, of: slice, tree, seed: seed)
    let dictionary = try SymbolTrainer.dictionary(for: sample)
    // The estimate may have been too high. A tree that does not grow must still stop training.
    try add(dictionary, to: tree.pointee.name, record, treeBytes: max(sample.totalBytes, record.dueBytes / 2))
    return dictionary != nil
  }

  /// A dictionary must not take the pages that the commit needs.
  private var hasRoomForDictionary: Bool {
    if mutant(.dictionaryTakesLastPages) { return true }
    let room = allocator.room(attainableSize: allocator.attainableSize())
    return room.free + room.growth >= scratch.liveCount + scratch.overflowPages + (4 << 20) >> geometry.shift
  }

  /// Replaces the dictionaries of an empty compressed tree. Returns false for any other tree.
  func train(emptyTree name: String, on sample: TrainingSample) throws(DatabaseError) -> Bool {
    guard let tree = try compressedTree(named: name), try slice(tree.pointee.place).count() == 0 else { return false }
    Forks.delay()
    defer { Forks.allow() }
    try resetDictionaries(of: name)
    // After a useless sample, the tree trains itself as usual.
    guard let dictionary = try SymbolTrainer.dictionary(for: sample) else { return true }
    try add(dictionary, to: name, DictionaryRecord(), treeBytes: sample.totalBytes)
    return true
  }

  /// Records a training, which may have found no useful dictionary. The next is due at four times the tree's size.
  private func add(_ dictionary: [UInt8]?, to name: String, _ old: DictionaryRecord, treeBytes: UInt64)
    throws(DatabaseError)
  {
    var record = old
    if let dictionary {
      record.addDictionary()
      try store(dictionary, number: record.count, of: name)
    }
    record.dueBytes = max(record.dueBytes, 4 * min(treeBytes, 1 << 60))
    try store(record.stored, number: 0, of: name)
  }

  // MARK: The tree of dictionaries

  /// Puts a tree's dictionary, or with the number 0 its record. Nil deletes it.
  private func store(_ bytes: [UInt8]?, number: Int, of name: String) throws(DatabaseError) {
    // A `CompressedTree` then reads its record again, and once more after an abort.
    catalog.invalidateHandles()
    if !mutant(.abandonedRecordKept) { catalog.noteNewHandle() }
    let key = DictionaryRecord.key(number, of: name.utf8)
    if let bytes { return try put(key.span.bytes, bytes.span.bytes, in: openStoredPlace(CompressedName.suffix)) }
    guard let place = try storedPlace(named: CompressedName.suffix) else { return }
    if try delete(key.span.bytes, in: place), try slice(place).count() == 0 { _ = try dropPlace(CompressedName.suffix) }
  }

  /// For a tree without entries.
  func resetDictionaries(of name: String) throws(DatabaseError) {
    try store(DictionaryRecord().stored, number: 0, of: name)
    for number in 1...EncodedValue.dictionariesMax { try store(nil, number: number, of: name) }
  }

  /// For a tree that has been dropped. With a `newName`, it has been renamed instead.
  func removeDictionaries(of name: String, to newName: String? = nil) throws(DatabaseError) {
    let source = CompressedTree.Source.batch(.passUnretained(self))
    for number in 0...EncodedValue.dictionariesMax {
      if let newName, let bytes = try source.entry(DictionaryRecord.key(number, of: name.utf8)) {
        try store(Allocation.array(of: bytes), number: number, of: newName)
      }
      try store(nil, number: number, of: name)
    }
  }
}

extension TrainingSample {
  /// `tree` decodes the values, unless they are plain.
  init(_ size: Size, of slice: TreeSlice, _ tree: CompressedPointer?, seed: UInt64) throws(DatabaseError) {
    let first = slice.packedID == 0 ? 0 : try slice.view.ranks(ofPackedID: slice.packedID).lowerBound
    var cursor = slice.view.cursor()
    var buffer = ScratchBuffer()
    defer { buffer.free() }
    try self.init(size, count: try slice.count(), seed: seed) { (rank, isNext) throws(DatabaseError) in
      guard isNext ? try cursor.next() : try cursor.move(toRank: first + rank) else {
        throw .corrupt(page: slice.view.root.page, reason: .count)
      }
      let stored = try cursor.value
      return try tree?.pointee.decode(stored, into: &buffer) ?? stored
    }
  }
}
