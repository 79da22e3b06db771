// Records in memory, in the order of their keys. A record takes its own bytes and 16 more, and twice that while sorting.

final class RecordTable {
  struct Entry {
    fileprivate var start: UnsafeMutableRawPointer
    fileprivate var keyLength: Int32
    /// Negative for a deletion.
    fileprivate let valueLength: Int32

    @inline(__always) var key: Bytes { Bytes(start: start, count: Int(keyLength)) }
    @inline(__always) var value: Bytes { Bytes(start: start + Int(keyLength), count: Int(valueLength)) }
  }

  private static let chunkBytes = 16 << 20

  /// Empty until `finish`.
  private(set) var entries = UnsafeBufferPointer<Entry>(start: nil, count: 0)
  /// The records that `finish` has dropped because of their long keys.
  private(set) var skipped = 0
  /// Identifies the records, whatever the format and the order of their source.
  private(set) lazy var hash = entries.reduce(0) { $1.value.hash(seed: $1.key.hash(seed: $0)) } >> 16
  /// Precedes the keys that are added.
  var prefix: [UInt8]
  @exclusivity(unchecked) private var added: [Entry] = []
  private var chunks: [UnsafeMutableRawBufferPointer] = []
  private var used = 0

  init(prefix: String = "") { self.prefix = Array(prefix.utf8) }

  convenience init(keys: [[UInt8]]) {
    self.init()
    for key in keys { add(key) }
    finish()
  }

  deinit {
    entries.deallocate()
    for chunk in chunks { chunk.deallocate() }
  }

  func add(_ key: [UInt8], _ value: [UInt8] = []) {
    key.withUnsafeBytes { key in value.withUnsafeBytes { add(key, $0) } }
  }

  /// The last record of a key wins. A nil value deletes the key. Both must be shorter than 2 GiB.
  func add(_ key: Bytes, _ value: Bytes?) {
    let keyLength = prefix.count + key.count
    let start = allocate(keyLength + (value?.count ?? 0))
    key.copy(to: start + prefix.withUnsafeBytes { $0.copy(to: start) })
    added.append(
      Entry(start: start, keyLength: Int32(keyLength), valueLength: Int32(value?.copy(to: start + keyLength) ?? -1)))
  }

  private func allocate(_ count: Int) -> UnsafeMutableRawPointer {
    if used + count >= chunks.last?.count ?? 0 {
      chunks.append(.allocate(byteCount: max(count, Self.chunkBytes), alignment: 16))
      used = 0
    }
    defer { used += count }
    return chunks[chunks.count - 1].baseAddress.unsafelyUnwrapped + used
  }

  /// Removes these bytes from every key that has been added.
  func removeFromKeys(_ range: Range<Int>) {
    for i in added.indices {
      (added[i].start + range.count).copyMemory(from: added[i].start, byteCount: range.lowerBound)
      added[i].start += range.count
      added[i].keyLength -= Int32(range.count)
    }
  }

  func finish(keyLengthMax: Int = .max) {
    // The sort is stable, so a key's last record stays its last.
    added.sort { $0.key.compare($1.key) < 0 }
    let kept = UnsafeMutablePointer<Entry>.allocate(capacity: added.count)
    var count = 0
    for (i, entry) in added.enumerated() where entry.valueLength >= 0 {
      if i + 1 < added.count, entry.key.compare(added[i + 1].key) == 0 { continue }
      if entry.key.count > keyLengthMax {
        skipped += 1
      } else {
        kept[count] = entry
        count += 1
      }
    }
    (entries, added) = (UnsafeBufferPointer(start: kept, count: count), [])
  }

  func lengths(of part: (Entry) -> Bytes) -> (mean: Int, max: Int) {
    (entries.reduce(0) { $0 + part($1).count } / entries.count, entries.reduce(0) { max($0, part($1).count) })
  }
}

/// A binary search for the first index at which `isReached` becomes true. `count` if there is none.
@inline(__always) func firstIndex(below count: Int, isReached: (Int) -> Bool) -> Int {
  var (low, high) = (0, count)
  while low < high {
    let middle = (low &+ high) / 2
    if isReached(middle) { high = middle } else { low = middle &+ 1 }
  }
  return low
}
