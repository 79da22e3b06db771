// The read API for embedding programs: snapshots, values and cursors whose lifetimes the compiler checks.

/// A handle for read transactions, which owns one slot in the reader table.
///
/// Create one per thread and reuse it. Only one thread may use a reader at a time. Tasks and request handlers can
/// call `Database.read(_:)` instead.
public struct Reader: ~Copyable {
  private let place: UnsafeMutablePointer<ReaderState>

  package init(database: Database, checks: LeafChecks) throws(DatabaseError) {
    let handle = try database.makeReader(checks: checks)
    place = .allocateCacheLines()
    place.initialize(to: ReaderState(handle: handle, home: database.home, database: database, retained: database))
  }

  deinit {
    // On a path that never returns, Swift 6.3 destroys the reader before its transaction.
    if place.pointee.phase != .idle { place.pointee.phase = .orphaned } else { ReaderState.free(place) }
  }

  /// Begins a read transaction on the newest published state. The transaction ends when it goes out of scope.
  ///
  /// The pages that it can see are not reused until then, so a long-lived transaction makes the file grow. The call
  /// takes no lock. Swift 6.3 allocates a variable that holds a transaction on the heap; `read(_:)` avoids that.
  @_lifetime(&self)
  public mutating func begin() -> ReadTransaction {
    ReadTransaction(place)
  }

  /// Runs `body` in a read transaction on the newest published state and returns its result.
  ///
  /// This is the fastest way to run a short transaction: it takes no lock and allocates nothing. Rethrows errors from
  /// `body`.
  @inlinable
  public mutating func read<Answer, Failure: Error>(
    _ body: (borrowing ReadTransaction) throws(Failure) -> Answer
  ) throws(Failure) -> Answer {
    try body(begin())
  }
}

/// The state that a reader's transactions need. Its address is stable, so a transaction is only two words. It is not a
/// class, because the compiler could release an object after the reader's last use, while a transaction still exists.
struct ReaderState: ~Copyable {
  enum Phase {
    case idle, reading
    /// Reading, and the transaction has used a compressed tree.
    case decoding
    /// The `Reader` is gone, so its open transaction frees the state.
    case orphaned
  }

  let handle: ReaderHandle
  let home: HomeProcess.Mark
  unowned(unsafe) let database: Database
  /// A `Reader` keeps its database alive. A pooled reader must not, because the database owns it.
  var retained: Database?
  var pooled: PooledReader?
  /// The most recently requested tree.
  var known = CachedTreeView()
  var keyTypes = CheckedKeyTypes()
  var keyPool = KeyPool()
  var phase = Phase.idle
  var compressed = CompressedTrees()

  deinit { keyPool.abandon() }

  /// Ends a transaction whose phase is not `reading`.
  @inline(never) fileprivate static func end(_ place: UnsafeMutablePointer<ReaderState>) {
    guard place.pointee.phase == .decoding else { return free(place) }
    place.pointee.compressed.trim()
    place.pointee.phase = .idle
    place.pointee.handle.unpin()
  }

  /// Frees the state of a `Reader`.
  @inline(never) fileprivate static func free(_ place: UnsafeMutablePointer<ReaderState>) {
    place.pointee.handle.free()
    place.deinitialize(count: 1).deallocate()
  }
}

/// Caches a tree's view by name and snapshot. Programs request the same few trees in consecutive short transactions,
/// and finding a tree costs as much as a lookup.
/// A copy would write the name's reference count.
struct CachedTreeView: ~Copyable {
  private var snapshot: SnapshotPointer?
  private var transaction: UInt64 = 0
  /// Retained, so that no other string can reuse the address of its storage and match its bit pattern.
  private var name = ""
  private var nameBits = Self.bits("")
  private var view: TreeView?
  /// The key type that `view` has been checked for.
  private var keyType: ObjectIdentifier?
  /// How many more requests for other long names leave `name` in place.
  private var patience = 0

  @inline(__always) private static func bits(_ name: String) -> SIMD2<UInt64> {
    unsafeBitCast(name, to: SIMD2<UInt64>.self)
  }

  /// Compares the strings' bit patterns, so an equal name at another address is a miss.
  @inline(__always) func view(_ name: String, in snapshot: SnapshotPointer) -> TreeView? {
    // A snapshot's address is reused, but its transaction number is not.
    guard self.snapshot == snapshot, transaction == snapshot.pointee.transaction.load(ordering: .relaxed),
      nameBits == Self.bits(name)
    else { return nil }
    return view
  }

  @inline(__always) func view(_ name: String, keyType: ObjectIdentifier, in snapshot: SnapshotPointer) -> TreeView? {
    self.keyType == keyType ? view(name, in: snapshot) : nil
  }

  mutating func keep(_ view: TreeView, _ name: String, keyType: ObjectIdentifier?, in snapshot: SnapshotPointer) {
    if nameBits != Self.bits(name) {
      // A string of more than 15 bytes has a reference count, which all threads that use it would write.
      if name.utf8.count > 15 {
        guard patience == 0 else { return patience -= 1 }
        patience = 1024
      }
      (self.name, nameBits) = (name, Self.bits(name))
    }
    self.snapshot = snapshot
    transaction = snapshot.pointee.transaction.load(ordering: .relaxed)
    (self.view, self.keyType) = (view, keyType)
  }
}

/// A read transaction: an immutable snapshot of the database, which stays valid for the lifetime of this value.
public struct ReadTransaction: ~Copyable, ~Escapable {
  /// Owned by the reader, which outlives this transaction.
  private let place: UnsafeMutablePointer<ReaderState>
  private let snapshot: SnapshotPointer

  @_lifetime(immortal) @inline(__always)
  fileprivate init(_ place: UnsafeMutablePointer<ReaderState>) {
    self.place = place
    place.pointee.phase = .reading
    snapshot = place.pointee.handle.pinAtPath().snapshot
  }

  deinit {
    place.pointee.keyPool.endTransaction()
    guard _fastPath(place.pointee.phase == .reading) else { return ReaderState.end(place) }
    place.pointee.phase = .idle
    place.pointee.handle.unpin()
  }

  /// The transaction number of the update that published this snapshot. It increases with every published update.
  public var transaction: UInt64 { place.pointee.handle.view(of: snapshot).transaction }

  /// Returns the tree with the given name, without locking or allocating. O(1) for the first 48 trees, O(log n) for the
  /// others.
  ///
  /// Throws `noSuchTree`, `compressedTree`, `closed` if the database was closed before this snapshot began, or `forked`.
  /// Throws `replaced` if another file has replaced the database: close it, and open it again.
  @_lifetime(borrow self)
  public func tree(_ name: String) throws(DatabaseError) -> Tree {
    guard place.pointee.home.isHere else { throw .forked }
    if let known = place.pointee.known.view(name, in: snapshot) {
      return _overrideLifetime(Tree(view: known, keyPool: place.pointee.keyPool), borrowing: self)
    }
    return try findTree(name)
  }

  @_lifetime(borrow self)
  @inline(never) private func findTree(_ name: String) throws(DatabaseError) -> Tree {
    guard let slice = try slice(named: name) else {
      throw try compressedTree(named: name) == nil ? .noSuchTree(name) : .compressedTree(name)
    }
    if slice.packedID == 0 { place.pointee.known.keep(slice.view, name, keyType: nil, in: snapshot) }
    let pool = place.pointee.keyPool
    guard slice.packedID == 0 else {
      return _overrideLifetime(try Tree(view: slice.view, packedID: slice.packedID, keyPool: pool), borrowing: self)
    }
    return _overrideLifetime(Tree(view: slice.view, keyPool: pool), borrowing: self)
  }

  /// A get for `NeedletailTables`, in which a missing tree is empty. A decoded value is valid until the next one.
  package func get(
    _ key: UnsafeRawBufferPointer, inTree name: String, keyType: ObjectIdentifier, _ check: KeyTypeCheck
  ) throws -> UnsafeRawBufferPointer? {
    guard place.pointee.home.isHere, let known = place.pointee.known.view(name, keyType: keyType, in: snapshot) else {
      if let slice = try findSlice(name, keyType: keyType, check) { return try slice.get(key) }
      guard let tree = try compressedTree(named: name, keyType: keyType, check) else { return nil }
      return try tree.pointee.slice.get(key).map { try tree.pointee.decode($0) }
    }
    return try known.get(key)
  }

  /// As `tree`, but nil for a missing or compressed tree, and without counting a packed tree's entries. Calls `check` unless the key type
  /// has passed it before.
  package func slice(named name: String, keyType: ObjectIdentifier, _ check: KeyTypeCheck) throws -> TreeSlice? {
    guard place.pointee.home.isHere, let known = place.pointee.known.view(name, keyType: keyType, in: snapshot) else {
      return try findSlice(name, keyType: keyType, check)
    }
    return TreeSlice(view: known, packedID: 0)
  }

  @inline(never) private func findSlice(_ name: String, keyType: ObjectIdentifier, _ check: KeyTypeCheck) throws
    -> TreeSlice?
  {
    guard let slice = try slice(named: name) else { return nil }
    if _slowPath(!place.pointee.keyTypes.contains(keyType, slice, in: snapshot)) {
      try checkKeyType(keyType, name, slice, check)
    }
    if slice.packedID == 0 { place.pointee.known.keep(slice.view, name, keyType: keyType, in: snapshot) }
    return slice
  }

  /// As `slice`, for a compressed tree.
  @inline(never) package func compressedTree(named name: String, keyType: ObjectIdentifier, _ check: KeyTypeCheck)
    throws
    -> CompressedPointer?
  {
    guard let tree = try compressedTree(named: name) else { return nil }
    if _slowPath(!place.pointee.keyTypes.contains(keyType, tree.pointee.slice, in: snapshot)) {
      try checkKeyType(keyType, name, tree.pointee.slice, check)
    }
    return tree
  }

  private func compressedTree(named name: String) throws(DatabaseError) -> CompressedPointer? {
    let view = try view()
    if place.pointee.phase == .reading { place.pointee.phase = .decoding }
    return try name.withNameBytes { (name) throws(DatabaseError) in
      try place.pointee.compressed.find(name, in: view, of: place.pointee.database)
    }
  }

  @inline(never)
  private func checkKeyType(_ keyType: ObjectIdentifier, _ name: String, _ slice: TreeSlice, _ check: KeyTypeCheck)
    throws
  {
    let view = try view()
    try place.pointee.keyTypes.enter(view)
    guard !place.pointee.keyTypes.contains(keyType, slice, in: snapshot) else { return }
    try check(slice, try view.keyTypeRecord(of: name))
    place.pointee.keyTypes.insert(keyType, slice)
  }

  @inline(__always) package func slice(named name: String) throws(DatabaseError) -> TreeSlice? {
    let view = try view()
    guard let slice = try view.slice(named: name) else {
      try view.checkOpen()
      return nil
    }
    return slice
  }

  /// Returns the names of all trees: the first 48 in order of creation, then the others in the order of their UTF-8
  /// bytes. A new tree may take the position of a dropped one. The tree that records the key types of tables is omitted.
  public func treeNames() throws(DatabaseError) -> [String] {
    let view = try self.view()
    try view.checkOpen()
    return try view.allTreeNames().filter { $0 != keyTypesTree }
  }

  @inline(__always) package func view() throws(DatabaseError) -> SnapshotView {
    guard place.pointee.home.isHere else { throw .forked }
    return place.pointee.handle.view(of: snapshot)
  }
}

/// A tree in a snapshot.
///
/// Keys and values have no alignment. Read numbers from them with `unsafeLoadUnaligned(fromByteOffset:as:)`.
public struct Tree: ~Escapable {
  private let view: TreeView
  /// For a packed tree, its number and the rank of its first entry in the container. Otherwise both are 0.
  private let packedID: UInt32
  private let first: UInt64
  /// The number of entries. O(1).
  public let count: UInt64
  let keyPool: KeyPool

  @_lifetime(immortal)
  fileprivate init(view: TreeView, keyPool: KeyPool) {
    self.view = view
    self.keyPool = keyPool
    packedID = 0
    first = 0
    count = view.count
  }

  @_lifetime(immortal)
  fileprivate init(view: TreeView, packedID: UInt32, keyPool: KeyPool) throws(DatabaseError) {
    let ranks = try view.ranks(ofPackedID: packedID)
    self.view = view
    self.keyPool = keyPool
    self.packedID = packedID
    first = ranks.lowerBound
    count = UInt64(ranks.count)
  }

  private var place: TreePlace { TreePlace(id: containerTree, packedID: packedID) }
  @inline(__always) var slice: TreeSlice { TreeSlice(view: view, packedID: packedID) }

  /// Returns the value of `key` as a view into the mapped file, or nil if the key is absent. O(log n), without locking
  /// or allocating. The bytes may be unaligned. Throws `corrupt`.
  @_lifetime(copy self)
  public func get(_ key: RawSpan) throws(DatabaseError) -> RawSpan? {
    let found = try place.withKey(key) { (key) throws(DatabaseError) in try view.get(key) }
    guard let bytes = found else { return nil }
    return _overrideLifetime(RawSpan(_unsafeBytes: bytes), copying: self)
  }

  /// Returns whether the tree has `key`, without reading or verifying its value. O(log n). Throws `corrupt`.
  @_disfavoredOverload
  public func contains(_ key: RawSpan) throws(DatabaseError) -> Bool {
    try place.withKey(key) { (key) throws(DatabaseError) in try view.contains(key) }
  }

  /// Looks up several keys and calls `body` for each, in list order, with the key's index and its value or nil.
  ///
  /// This is faster than separate gets because the cache misses of up to 16 lookups overlap, and so do the disk reads of
  /// up to 1,024. Throws `corrupt`, in which case `body` may already have been called for earlier keys.
  public func get(_ keys: borrowing KeyList, _ body: (Int, RawSpan?) -> Void) throws(DatabaseError) {
    if packedID == 0 { try find(keys, body) } else { try find(place.stored(keys), body) }
  }

  private func find(_ keys: borrowing KeyList, _ body: (Int, RawSpan?) -> Void) throws(DatabaseError) {
    try keys.withKeys(for: view.source) { (first, keys) throws(DatabaseError) in
      try withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer?.self, capacity: keys.count) {
        (values) throws(DatabaseError) in
        guard let values = values.baseAddress else { return }
        try view.get(keys, into: values)
        for i in 0..<keys.count {
          if let value = values[i] { body(first + i, RawSpan(_unsafeBytes: value)) } else { body(first + i, nil) }
        }
      }
    }
  }

  /// Returns the number of entries whose key is less than `key`. O(log n). Throws `corrupt`.
  public func rank(of key: RawSpan) throws(DatabaseError) -> UInt64 {
    let rank = try place.withKey(key) { (key) throws(DatabaseError) in try view.rank(key) }
    guard rank >= first else { throw .corrupt(page: view.root.page, reason: .order) }
    return rank - first
  }

  /// Returns an unpositioned cursor over the tree.
  @_lifetime(copy self)
  public func cursor() -> TreeCursor {
    _overrideLifetime(TreeCursor(EntryCursor(view, place, keyPool: keyPool)), copying: self)
  }
}

/// A cursor that moves through a tree in key order, in both directions. A step costs amortised O(1).
public struct TreeCursor: ~Copyable, ~Escapable {
  private var cursor: EntryCursor

  @_lifetime(immortal)
  fileprivate init(_ cursor: consuming EntryCursor) { self.cursor = cursor }

  /// Whether the cursor is positioned on an entry.
  public var isValid: Bool { cursor.isValid }

  /// Moves to the first entry whose key is not less than `key`. Returns false if there is none. O(log n). Throws
  /// `corrupt`.
  @_lifetime(self: copy self)
  public mutating func seek(_ key: RawSpan) throws(DatabaseError) -> Bool {
    try key.withUnsafeBytes { (key) throws(DatabaseError) in try cursor.seek(key) }
  }
  /// Moves to the first entry. Returns false if the tree is empty. O(log n). Throws `corrupt`.
  @_lifetime(self: copy self)
  public mutating func first() throws(DatabaseError) -> Bool { try cursor.first() }
  /// Moves to the last entry. Returns false if the tree is empty. O(log n). Throws `corrupt`.
  @_lifetime(self: copy self)
  public mutating func last() throws(DatabaseError) -> Bool { try cursor.last() }
  /// Moves to the next entry. Returns false if there is none. Amortised O(1). Throws `corrupt`.
  @_lifetime(self: copy self)
  public mutating func next() throws(DatabaseError) -> Bool { try cursor.next() }
  /// Moves to the previous entry. Returns false if there is none. Amortised O(1). Throws `corrupt`.
  @_lifetime(self: copy self)
  public mutating func previous() throws(DatabaseError) -> Bool { try cursor.previous() }

  #if !THREAD_SANITIZER
    /// Returns the current key, or nil if the cursor is not on an entry. Valid until the cursor moves. Throws `corrupt`.
    public var key: ViewCall<RawSpan> {
      @_lifetime(&self) @_lifetime(self: copy self) @_transparent mutating get {
        do { return ViewCall(try currentKey(), failure: nil) } catch {
          return ViewCall(nil, failure: ViewFailure(error))
        }
      }
      @_transparent nonmutating set {}
    }
  #endif

  @_lifetime(&self) @usableFromInline
  mutating func currentKey() throws(DatabaseError) -> RawSpan? {
    guard cursor.isValid else { return nil }
    let bytes = try cursor.key
    return _overrideLifetime(RawSpan(_unsafeBytes: bytes), mutating: &self)
  }

  /// Returns the current value as a view into the mapped file, or nil if the cursor is not on an entry. Throws
  /// `corrupt`.
  @_lifetime(borrow self)
  public func value() throws(DatabaseError) -> RawSpan? {
    guard cursor.isValid else { return nil }
    let bytes = try cursor.value
    return _overrideLifetime(RawSpan(_unsafeBytes: bytes), borrowing: self)
  }

  #if !THREAD_SANITIZER
    /// Returns the current key and value, or nil if the cursor is not on an entry. Valid until the cursor moves.
    ///
    /// Use this when you need both, because the results of `key()` and `value()` cannot be held at the same time. During
    /// a scan it also reads large values ahead. O(1). Throws `corrupt`.
    public var entry: ViewCall<TreeEntry> {
      @_lifetime(&self) @_lifetime(self: copy self) @_transparent mutating get {
        do { return ViewCall(try currentEntry(), failure: nil) } catch {
          return ViewCall(nil, failure: ViewFailure(error))
        }
      }
      @_transparent nonmutating set {}
    }
  #endif

  @_lifetime(&self) @usableFromInline
  mutating func currentEntry() throws(DatabaseError) -> TreeEntry? {
    guard cursor.isValid else { return nil }
    let (key, value) = try cursor.entry
    return _overrideLifetime(TreeEntry(key: key, value: value), mutating: &self)
  }
}

/// Views of an entry's key and value, from a scan or a cursor.
public struct TreeEntry: ~Escapable {
  /// The entry's key.
  public let key: RawSpan
  /// The entry's value, as a view into the mapped file.
  public let value: RawSpan

  @_lifetime(immortal)
  init(key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
    self.key = _overrideLifetime(RawSpan(_unsafeBytes: key), copying: ())
    self.value = _overrideLifetime(RawSpan(_unsafeBytes: value), copying: ())
  }
}

extension Database {
  /// Creates a reader for the calling thread. Throws `readersFull` or `closed`.
  public func reader() throws(DatabaseError) -> Reader { try Reader(database: self, checks: .page) }

  /// Runs `body` in a read transaction on the newest published state and returns its result.
  ///
  /// Any number of threads and tasks may call this at once, and calls may nest. The database keeps readers for each
  /// calling thread, so further calls take no lock and allocate nothing. Throws `readersFull`, `closed`, or `forked`, and rethrows errors from `body`.
  public func read<Answer>(_ body: (borrowing ReadTransaction) throws -> Answer) throws -> Answer {
    let place = try (readerPool.takeReserved() ?? takeOtherReader()).assumingMemoryBound(to: ReaderState.self)
    defer { withExtendedLifetime(self) { _ = place.pointee.pooled?.end() } }
    return try body(ReadTransaction(place))
  }

  private func takeOtherReader() throws(DatabaseError) -> UnsafeMutableRawPointer {
    try readerPool.takeOther(of: self) {
      let place = UnsafeMutablePointer<ReaderState>.allocateCacheLines()
      place.initialize(to: ReaderState(handle: $0.handle, home: home, database: self, pooled: $0))
      return UnsafeMutableRawPointer(place)
    }
  }
}
