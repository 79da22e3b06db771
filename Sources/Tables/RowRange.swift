// The part of a table that a scan visits, as encoded keys, and the scan itself.

import NeedletailBackend

@usableFromInline struct RowRange {
  /// Inclusive. Empty for no bound.
  private var lower: [UInt8]
  /// Exclusive. Nil for no bound.
  private var upper: [UInt8]?
  private let reversed: Bool
  private var limit: Int

  @usableFromInline init<Key: TableKey>(from: Key?, to: Key?, after: Key?, reversed: Bool, limit: Int) {
    (lower, upper) = (from.map { KeyEncoder.encode($0) } ?? [], to.map { KeyEncoder.encode($0) })
    (self.reversed, self.limit) = (reversed, limit)
    if let after { resume(after: KeyEncoder.encode(after)) }
  }

  /// `isWholePart`: the keys have `prefix` as their first part. Otherwise they only begin with its bytes.
  @usableFromInline init(prefix: some TableKey, isWholePart: Bool, after: (some TableKey)?, reversed: Bool, limit: Int)
  {
    var encoder = KeyEncoder()
    prefix.encode(to: &encoder)
    if isWholePart { encoder.endPart() }
    lower = encoder.bytes()
    upper = encoder.buffer.moveBeyondPrefix() ? encoder.bytes() : nil
    (self.reversed, self.limit) = (reversed, limit)
    if let after { resume(after: KeyEncoder.encode(after)) }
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
    _ table: String, in transaction: borrowing some TableReader & ~Copyable & ~Escapable,
    _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws -> Void
  ) throws {
    var isResumed = false
    while limit > 0, let tree = try transaction._tree(named: table).slice {
      let edits = transaction._edits
      var scan = BoundedScan(tree, reversed: reversed)
      try begin(&scan, requestsPages: !isResumed)
      isResumed = false
      while limit > 0, !isResumed {
        guard let (key, value) = try scan.next() else { return }
        try body(key, value)
        limit -= 1
        // An edit invalidates the scan's position, but not its copy of the key.
        isResumed = transaction._edits != edits
        if isResumed { resume(after: [UInt8](key)) }
      }
    }
  }

  private func begin(_ scan: inout BoundedScan, requestsPages: Bool) throws {
    try lower.withUnsafeBytes { lower in
      try (upper ?? []).withUnsafeBytes { bound in
        let upper = upper == nil ? nil : bound
        if requestsPages { scan.expect(from: lower, to: upper, limit: limit) }
        try scan.begin(from: lower, to: upper)
      }
    }
  }
}
