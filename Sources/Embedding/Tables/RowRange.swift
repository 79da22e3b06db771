// The part of a table that a call selects, as encoded keys, and the engine's calls on it.

import NeedletailBackend

@usableFromInline struct RowRange {
  /// Inclusive. Empty for no bound.
  private var lower: [UInt8]
  /// Exclusive. Nil for no bound.
  private var upper: [UInt8]?
  private var reversed = false
  private var limit = Int.max

  @usableFromInline init<Key: TableKey>(from: Key?, to: Key?) {
    (lower, upper) = (from.map { KeyEncoder.encode($0) } ?? [], to.map { KeyEncoder.encode($0) })
  }

  /// The keys that begin with the bytes of `prefix`.
  @usableFromInline init(prefix: some TableKey) {
    var encoder = KeyEncoder()
    prefix.encode(to: &encoder)
    self.init(beginningWith: encoder)
  }

  /// The keys with that first part.
  @usableFromInline init(first: some TableKey) { self.init(beginningWith: KeyEncoder(leadingParts: first)) }

  /// The keys with that first part, and with the rest between the bounds.
  @usableFromInline init<Rest: TableKey>(first: some TableKey, from: Rest?, to: Rest?) {
    self.init(first: first)
    if let from { lower = KeyEncoder.encode(Pair(first, from)) }
    if let to { upper = KeyEncoder.encode(Pair(first, to)) }
  }

  /// The keys with that first part, and with the second of three or more parts between the bounds.
  @usableFromInline init<Second: TableKey>(first: some TableKey, secondFrom from: Second?, to: Second?) {
    self.init(first: first)
    if let from { lower = RowRange(first: Pair(first, from)).lower }
    if let to { upper = RowRange(first: Pair(first, to)).lower }
  }

  private init(beginningWith encoder: consuming KeyEncoder) {
    lower = encoder.bytes()
    upper = encoder.buffer.moveBeyondPrefix() ? encoder.bytes() : nil
  }

  @usableFromInline consuming func page(after: (some TableKey)?, _ reversed: Bool, _ limit: Int) -> RowRange {
    (self.reversed, self.limit) = (reversed, limit)
    if let after { resume(after: KeyEncoder.encode(after)) }
    return self
  }

  func count<Key, Value>(
    _ table: Table<Key, Value>, in transaction: borrowing some TableReader & ~Copyable & ~Escapable
  ) throws -> Int {
    guard let tree = try transaction._tree(named: table.name, Key.self).slice else { return 0 }
    return try withBounds { lower, upper in
      let (start, end) = (try tree.rank(lower), try upper.map(tree.rank) ?? tree.count())
      return start < end ? Int(clamping: end - start) : 0
    }
  }

  /// Omits `key`, and the keys that the scan would visit before it.
  private mutating func resume(after key: [UInt8]) {
    if reversed {
      if upper.map(key.lexicographicallyPrecedes) != false { upper = key }
    } else if !key.lexicographicallyPrecedes(lower) {
      lower = key + [0]
    }
  }

  /// Calls `body` with each stored key and value. It may edit the table, after which it must not use its arguments.
  @usableFromInline consuming func scan(
    _ table: String, _ type: any TableKey.Type, in transaction: borrowing some TableReader & ~Copyable & ~Escapable,
    readsValues: Bool = true,
    _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws -> Void
  ) throws {
    var isResumed = false
    while limit > 0 {
      let tree = try transaction._tree(named: table, type)
      guard let slice = tree.slice else { return }
      var scan = BoundedScan(slice, reversed: reversed)
      scan.readsValues = readsValues
      try withBounds { lower, upper in
        if !isResumed { scan.expect(from: lower, to: upper, limit: limit) }
        try scan.begin(from: lower, to: upper)
      }
      if let compressed = tree.compressed, readsValues {
        isResumed = try visit(&scan, in: transaction) { try body($0, compressed.pointee.decode($1)) }
      } else {
        isResumed = try visit(&scan, in: transaction, body)
      }
      guard isResumed else { return }
    }
  }

  /// Returns true if `body` has made an edit, so that another scan must continue this one.
  @inline(__always) private mutating func visit(
    _ scan: inout BoundedScan, in transaction: borrowing some TableReader & ~Copyable & ~Escapable,
    _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws -> Void
  ) throws -> Bool {
    let edits = transaction._edits
    while limit > 0, let (key, value) = try scan.next() {
      try body(key, value)
      limit -= 1
      guard transaction._edits != edits else { continue }
      // An edit invalidates the scan's position, but not its copy of the key.
      resume(after: [UInt8](key))
      return true
    }
    return false
  }

  func withBounds<R>(_ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer?) throws -> R) rethrows -> R {
    try lower.withUnsafeBytes { lower in
      try (upper ?? []).withUnsafeBytes { try body(lower, upper == nil ? nil : $0) }
    }
  }
}
