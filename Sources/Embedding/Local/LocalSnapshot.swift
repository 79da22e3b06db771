// What a read transaction of `LocalStore` lends its closure. The compiler checks the lifetimes.

/// The upstream's keys at one revision.
public struct LocalSnapshot: ~Copyable, ~Escapable {
  private let view: LocalView

  @_lifetime(immortal)
  init(_ view: LocalView) { self.view = view }

  /// The upstream's revision that this snapshot shows.
  public var revision: Int64 { view.revision }

  /// Returns the record of `key`, or nil if the key is absent. O(log n), without locking or allocating.
  @_lifetime(borrow self)
  public func get(_ key: RawSpan) throws(LocalStoreError) -> LocalRecord? {
    guard let found = try key.withUnsafeBytes({ (key) throws(LocalStoreError) in try view.get(key) }) else {
      return nil
    }
    return _overrideLifetime(LocalRecord(found), borrowing: self)
  }

  /// Returns the record of the key with the UTF-8 bytes of `key`, or nil if the key is absent.
  @_lifetime(borrow self)
  public func get(_ key: String) throws(LocalStoreError) -> LocalRecord? {
    try get(key.utf8.span.bytes)
  }

  /// Calls `visit` with each key from `key` up to but excluding `rangeEnd`, in order, until it returns false.
  ///
  /// As in etcd, an empty `rangeEnd` selects only `key`, and a single zero byte selects all keys from `key` on.
  public func range(
    _ key: RawSpan, _ rangeEnd: RawSpan, _ visit: (_ key: RawSpan, LocalRecord) -> Bool
  ) throws(LocalStoreError) {
    try key.withUnsafeBytes { (key) throws(LocalStoreError) in
      try rangeEnd.withUnsafeBytes { (end) throws(LocalStoreError) in
        try view.range(key, end) { key, record in visit(RawSpan(_unsafeBytes: key), LocalRecord(record)) }
      }
    }
  }

  /// Visits the range whose bounds are the UTF-8 bytes of `key` and `rangeEnd`.
  public func range(
    _ key: String, _ rangeEnd: String, _ visit: (_ key: RawSpan, LocalRecord) -> Bool
  ) throws(LocalStoreError) {
    try range(key.utf8.span.bytes, rangeEnd.utf8.span.bytes, visit)
  }
}

/// The value and the metadata of a key, as in etcd's `KeyValue`.
public struct LocalRecord: ~Escapable {
  /// The value, as a view into the mapped file. The bytes may be unaligned.
  public let value: RawSpan
  /// The revision that last created the key.
  public let createRevision: Int64
  /// The revision that last changed the key.
  public let modRevision: Int64
  /// The number of puts since the key was created.
  public let version: Int64
  /// The ID of the key's lease, or 0.
  public let lease: Int64

  @_lifetime(immortal)
  fileprivate init(_ record: StoredRecord) {
    let bytes = record.value
    value = _overrideLifetime(RawSpan(_unsafeBytes: bytes), copying: ())
    createRevision = record.createRevision
    modRevision = record.modRevision
    version = record.version
    lease = record.lease
  }
}
