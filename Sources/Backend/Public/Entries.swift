// Scans of a prefix or a range, which end by themselves.

/// The entries of a prefix or a range of keys, in key order or in reverse.
///
/// ```swift
/// var entries = try tree.entries(withPrefix: "user/")
/// while let entry = try entries.next() { use(entry.key, entry.value) }
/// ```
///
/// A scan copies no value, and allocates nothing for an entry. It is not a `Sequence`, because a step can throw and the
/// entries must not outlive their snapshot.
///
/// Pass a `limit` if you know how many entries you will read. The scan ends after that many, and requests the pages that
/// are not cached at once instead of reading ahead beyond its end. A negative limit throws `invalidLimit`.
public struct Entries: ~Copyable, ~Escapable {
  fileprivate var scan: BoundedScan

  @_lifetime(copy tree) @inline(__always)
  fileprivate init(_ tree: Tree, reversed: Bool, limit: Int) {
    scan = BoundedScan(tree.slice, reversed: reversed, limit: limit, keyPool: tree.keyPool)
  }

  #if !THREAD_SANITIZER
    /// Returns the next entry, or nil after the last one. The entry is valid until the next call. Amortised O(1). Throws
    /// `corrupt`.
    public var next: ViewCall<TreeEntry> {
      @_lifetime(&self) @_lifetime(self: copy self) @_transparent mutating get {
        do { return ViewCall(try nextEntry(), failure: nil) } catch {
          return ViewCall(nil, failure: ViewFailure(error))
        }
      }
      @_transparent nonmutating set {}
    }
  #endif

  @_lifetime(&self) @_lifetime(self: copy self) @usableFromInline
  mutating func nextEntry() throws(DatabaseError) -> TreeEntry? {
    guard let (key, value) = try scan.next() else { return nil }
    return _overrideLifetime(TreeEntry(key: key, value: value), mutating: &self)
  }
}

extension Tree {
  /// Returns all entries. O(log n). Throws `corrupt`.
  @_disfavoredOverload @_lifetime(copy self)
  public func entries(reversed: Bool = false, limit: Int = .max) throws(DatabaseError) -> Entries {
    try entries(withPrefix: RawSpan(), reversed: reversed, limit: limit)
  }

  /// Returns the entries whose keys begin with `prefix`. An empty prefix selects all. O(log n). Throws `corrupt`.
  @_lifetime(copy self)
  public func entries(withPrefix prefix: RawSpan, reversed: Bool = false, limit: Int = .max) throws(DatabaseError)
    -> Entries
  {
    guard limit >= 0 else { throw .invalidLimit(limit) }
    var entries = Entries(self, reversed: reversed, limit: limit)
    try entries.scan.begin(prefix: prefix.withUnsafeBytes { $0 })
    return entries
  }

  /// Returns the entries with keys from `from` (inclusive) to `to` (exclusive). O(log n). Throws `corrupt`.
  ///
  /// With an empty `from`, the range begins at the first key. If `to` is nil, it includes the last key. A reversed scan
  /// has the same entries, and so begins below `to`.
  @_lifetime(copy self)
  public func entries(from: RawSpan, to: RawSpan?, reversed: Bool = false, limit: Int = .max) throws(DatabaseError)
    -> Entries
  {
    guard limit >= 0 else { throw .invalidLimit(limit) }
    var entries = Entries(self, reversed: reversed, limit: limit)
    try entries.scan.begin(from: from.withUnsafeBytes { $0 }, to: to?.withUnsafeBytes { $0 })
    return entries
  }
}
