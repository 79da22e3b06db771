// Reading a compressed tree. It is an ordinary tree whose values are `EncodedValue`s, so the pages, the allocator and the
// descent know nothing of compression.

/// Owned by a `CompressedTrees`. A pointer, so that a read counts no references.
package typealias CompressedPointer = UnsafeMutablePointer<CompressedTree>

/// What one reader, or the writer, knows about a compressed tree.
package struct CompressedTree: ~Copyable {
  enum Source {
    case snapshot(SnapshotView)
    case batch(Unmanaged<WriteBatch>)

    /// The tree's position and its record stay the same while this does.
    @inline(__always) var version: (transaction: UInt64, detail: UInt64) {
      switch self {
      case .snapshot(let view): (view.transaction, view.checksEntries ? 1 : 0)
      case .batch(let batch): batch._withUnsafeGuaranteedRef { ($0.transaction, $0.catalog.generation) }
      }
    }

    /// The empty name finds the tree of dictionaries.
    func find(compressed name: UnsafeRawBufferPointer) throws(DatabaseError) -> (slice: TreeSlice, place: TreePlace)? {
      try CompressedName.withStored(name) { (stored) throws(DatabaseError) in try find(stored: stored) }
    }

    private func find(stored name: UnsafeRawBufferPointer) throws(DatabaseError) -> (TreeSlice, TreePlace)? {
      switch self {
      case .snapshot(let view): return try view.storedSlice(named: name).map { ($0, $0.place) }
      case .batch(let reference):
        let batch = reference.takeUnretainedValue()
        guard let place = try batch.storedPlace(named: String(decoding: name, as: UTF8.self)) else { return nil }
        return (try batch.slice(place), place)
      }
    }

    /// An entry of the tree of dictionaries.
    func entry(_ key: [UInt8]) throws(DatabaseError) -> UnsafeRawBufferPointer? {
      let tree = try find(compressed: noKey)
      return try key.span.bytes.withUnsafeBytes { (key) throws(DatabaseError) in try tree?.slice.get(key) }
    }
  }

  /// The name, which this owns.
  let utf8: UnsafeRawBufferPointer
  private let recordKey: [UInt8]
  private let cache: DictionaryCache
  /// Shared with the owner's other trees.
  private let buffer: UnsafeMutablePointer<ScratchBuffer>
  private var source: Source
  private(set) var version = (transaction: UInt64.max, detail: UInt64.max)
  /// In a batch, any edit invalidates `slice`.
  package private(set) var slice: TreeSlice
  package private(set) var place: TreePlace
  /// Nil if it is missing or invalid.
  private(set) var record: DictionaryRecord?
  /// By number, for the dictionaries that have been used.
  private var views = InlineArray<16, SymbolTable.View?>(repeating: nil)
  private var tables = InlineArray<16, SymbolTable?>(repeating: nil)
  /// The writer's index of the newest dictionary.
  var matcher: SymbolMatcher?
  /// The bytes that the writer may put before it estimates the tree's size. Nil in a new transaction, and after a training.
  var untilEstimate: Int64?

  init(
    _ name: UnsafeRawBufferPointer, _ found: (slice: TreeSlice, place: TreePlace), in source: Source,
    _ cache: DictionaryCache, _ buffer: UnsafeMutablePointer<ScratchBuffer>
  ) {
    let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: name.count, alignment: 1)
    copy.copyMemory(from: name)
    utf8 = UnsafeRawBufferPointer(copy)
    recordKey = DictionaryRecord.key(0, of: name)
    self.cache = cache
    self.buffer = buffer
    self.source = source
    slice = found.slice
    place = found.place
  }

  deinit { utf8.deallocate() }

  var name: String { String(decoding: utf8, as: UTF8.self) }

  /// Moves to another transaction, and keeps the dictionaries that it has too.
  mutating func follow(_ found: (slice: TreeSlice, place: TreePlace), in source: Source) throws(DatabaseError) {
    let new = try source.entry(recordKey).flatMap(DictionaryRecord.init(stored:))
    for number in views.indices where new?.ids[number] != record?.ids[number] {
      if mutant(.dictionaryKeptByNumber) { break }
      (views[number], tables[number]) = (nil, nil)
      matcher = nil
    }
    if version.transaction != source.version.transaction || new?.dueBytes != record?.dueBytes { untilEstimate = nil }
    (self.source, version, slice, place, record) = (source, source.version, found.slice, found.place, new)
  }

  // MARK: Decoding

  @inline(__always) mutating func table(_ number: Int) throws(DatabaseError) -> SymbolTable.View {
    if let view = views[number] { view } else { try load(number) }
  }

  @inline(never) private mutating func load(_ number: Int) throws(DatabaseError) -> SymbolTable.View {
    guard let record, number <= record.count else { throw undecodable }
    Forks.delay()
    defer { Forks.allow() }
    let table = try cache.table(id: record.ids[number]) { () throws(DatabaseError) in
      guard let stored = try source.entry(DictionaryRecord.key(number, of: utf8)),
        let table = try SymbolTable(stored: stored)
      else { throw undecodable }
      return table
    }
    (views[number], tables[number]) = (table.view, table)
    return table.view
  }

  private var undecodable: DatabaseError { @inline(never) get { .undecodable(tree: name) } }

  @inline(__always) func parse(_ stored: UnsafeRawBufferPointer) throws(DatabaseError) -> EncodedValue {
    guard let value = EncodedValue(stored) else { throw undecodable }
    return value
  }

  /// `room` returns memory of a given size. The result lies there, or in the stored value.
  @inline(__always) private mutating func decode(
    _ stored: UnsafeRawBufferPointer, room: (Int) throws(DatabaseError) -> UnsafeMutableRawBufferPointer
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    switch try parse(stored) {
    case .verbatim(let value): return value
    case .coded(let dictionary, let length, let codes):
      let table = try table(dictionary)
      let output = try room(length).baseAddress.unsafelyUnwrapped
      guard table.decode(codes.baseAddress.unsafelyUnwrapped, count: codes.count / 2, to: output, length: length) else {
        throw undecodable
      }
      return UnsafeRawBufferPointer(start: output, count: length)
    }
  }

  /// The result is valid as long as the stored value, and until `buffer` is used again.
  package mutating func decode(_ stored: UnsafeRawBufferPointer, into buffer: inout ScratchBuffer) throws(DatabaseError)
    -> UnsafeRawBufferPointer
  {
    try decode(stored) { (length) throws(DatabaseError) in try buffer.room(bytes: length &+ SymbolTable.View.slack) }
  }

  /// The same with the buffer that the owner's trees share.
  package mutating func decode(_ stored: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer {
    let buffer = buffer
    return try decode(stored, into: &buffer.pointee)
  }

  /// The same for `count` values at once. `stored` returns nil for an index that has none.
  package mutating func decode(
    count: Int, stored: (Int) -> UnsafeRawBufferPointer?, deliver: (Int, UnsafeRawBufferPointer) -> Void
  ) throws(DatabaseError) {
    var total = SymbolTable.View.slack
    for i in 0..<count {
      if let value = stored(i), case .coded(_, let length, _) = try parse(value) { total += length }
    }
    var rest = try buffer.pointee.room(bytes: total)
    for i in 0..<count {
      guard let value = stored(i) else { continue }
      let decoded = try decode(value) { length in exchange(&rest, with: .init(rebasing: rest[length...])) }
      deliver(i, decoded)
    }
  }

  // MARK: Checks and statistics

  /// Puts need the record and the newest dictionary even if no value does.
  mutating func checkDictionaries() throws(DatabaseError) {
    guard let count = record?.count else { throw undecodable }
    for number in 1..<count + 1 { _ = try table(number) }
  }

  /// The sizes of the dictionaries.
  func dictionarySizes() throws(DatabaseError) -> [Int] {
    try (0..<(record?.count ?? 0)).map { (i) throws(DatabaseError) in
      try source.entry(DictionaryRecord.key(i + 1, of: utf8))?.count ?? 0
    }
  }

  /// The dictionaries count as values of the tree. One that fits in a leaf adds no page.
  package func addDictionaries(to statistics: inout TreeStatistics) throws(DatabaseError) {
    let pageSize = slice.view.source.pageSize
    for size in try dictionarySizes() {
      statistics.dictionaryBytes += UInt64(size)
      guard size > pageSize / 2 else { continue }
      statistics.overflowValues += 1
      statistics.overflowPages += UInt64((size + pageSize - 1) / pageSize)
    }
  }
}
