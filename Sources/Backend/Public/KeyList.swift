// The keys of a batched lookup, in one buffer that can be refilled without allocating.

/// A list of keys for a batched get or a prefetch. The keys may be in any order and may repeat.
public struct KeyList: ~Copyable {
  /// The concatenated keys.
  private var bytes = UnsafeMutableRawBufferPointer(start: nil, count: 0)
  private var bytesUsed = 0
  /// Where each key ends in `bytes`.
  private var ends = UnsafeMutableBufferPointer<Int>(start: nil, count: 0)
  /// The number of keys.
  public private(set) var count = 0

  /// Creates an empty list.
  public init() {}

  deinit {
    bytes.deallocate()
    ends.deallocate()
  }

  /// Appends a copy of `key`. Amortised O(key length).
  public mutating func append(_ key: RawSpan) {
    if bytes.count - bytesUsed < key.byteCount || count == ends.count { grow(by: key.byteCount) }
    key.withUnsafeBytes { key in
      // `grow` has allocated the buffer.
      if let from = key.baseAddress {
        (bytes.baseAddress.unsafelyUnwrapped + bytesUsed).copyMemory(from: from, byteCount: key.count)
      }
    }
    bytesUsed += key.byteCount
    ends[count] = bytesUsed
    count += 1
  }

  /// Doubles both buffers, and ensures space for one more key of `length`.
  @inline(never) private mutating func grow(by length: Int) {
    let larger = UnsafeMutableRawBufferPointer.allocate(
      byteCount: max(512, 2 * bytes.count, bytesUsed + length), alignment: 8)
    larger.copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[..<bytesUsed]))
    bytes.deallocate()
    bytes = larger
    let more = UnsafeMutableBufferPointer<Int>.allocate(capacity: max(16, 2 * count))
    _ = more.update(fromContentsOf: ends[..<count])
    ends.deallocate()
    ends = more
  }

  /// Removes all keys and keeps the allocated memory.
  public mutating func removeAll() {
    count = 0
    bytesUsed = 0
  }

  /// Calls `body` with the keys in chunks, and with the index of each chunk's first key. The chunks suit lookups in `source`.
  func withKeys(
    for source: PageSource? = nil,
    _ body: (Int, UnsafeBufferPointer<UnsafeRawBufferPointer>) throws(DatabaseError) -> Void
  ) throws(DatabaseError) {
    var (first, start) = (0, 0)
    while first < count {
      let length = min(source?.batchSize(warm: 64) ?? 64, count - first)
      try withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer.self, capacity: length) {
        (keys) throws(DatabaseError) in
        for i in 0..<length {
          let end = ends[first + i]
          keys[i] = UnsafeRawBufferPointer(start: bytes.baseAddress.unsafelyUnwrapped + start, count: end - start)
          start = end
        }
        try body(first, UnsafeBufferPointer(rebasing: keys[0..<length]))
      }
      first += length
    }
  }
}
