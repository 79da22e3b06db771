// Records in memory, in the order of their keys. A record takes its own bytes and 16 more, or 24 while sorting.
import Glibc
import NeedletailSystem

package final class RecordTable {
  package struct Entry {
    fileprivate var start: UnsafeMutableRawPointer
    /// Negative for a copy. The address of the original's value then follows the key, instead of a value.
    fileprivate var keyLength: Int32
    /// Negative for a deletion.
    fileprivate let valueLength: Int32

    @inline(__always) package var key: Bytes { Bytes(start: start, count: Int(keyLength.magnitude)) }

    @inline(__always) package var value: Bytes {
      let end = UnsafeRawPointer(start + key.count)
      return Bytes(start: keyLength < 0 ? end.loadUnaligned(as: UnsafeRawPointer.self) : end, count: Int(valueLength))
    }
  }

  private static let chunkBytes = 4 << 20

  /// Empty until `finish`.
  package private(set) var entries = UnsafeBufferPointer<Entry>(start: nil, count: 0)
  /// The records that `finish` has dropped because of their long keys.
  package private(set) var skipped = 0
  /// The number of records before `resize`. Nil if that has changed nothing.
  package private(set) var originalCount: Int?
  /// Identifies the records, whatever the format and the order of their source.
  package private(set) lazy var hash = entries.reduce(0) { $1.value.hash(seed: $1.key.hash(seed: $0)) } >> 16
  /// Precedes the keys that are added.
  package var prefix: [UInt8]
  /// The first `count` entries are in use. An `Array` would double, and abort if it could not.
  @exclusivity(unchecked) private var index = UnsafeMutableBufferPointer<Entry>(start: nil, count: 0)
  @exclusivity(unchecked) private(set) var count = 0
  private var chunks: [(start: UnsafeMutableRawPointer, bytes: Int)] = []
  /// The free part of the current chunk.
  private var unused = UnsafeMutableRawBufferPointer(start: nil, count: 0)

  package init(prefix: String = "") { self.prefix = Array(prefix.utf8) }

  package convenience init(keys: [[UInt8]]) throws {
    self.init()
    for key in keys { try add(key) }
    try finish()
  }

  deinit {
    free(index.baseAddress)
    for chunk in chunks { munmap(chunk.start, chunk.bytes) }
  }

  package func add(_ key: [UInt8], _ value: [UInt8] = []) throws {
    try key.withUnsafeBytes { key in try value.withUnsafeBytes { try add(key, $0) } }
  }

  /// The last record of a key wins. A nil value deletes the key. Both must be shorter than 2 GiB.
  package func add(_ key: Bytes, _ value: Bytes?) throws {
    if count == index.count { try growIndex() }
    let keyLength = prefix.count + key.count
    let start = try allocate(keyLength + (value?.count ?? 0))
    key.copy(to: start + prefix.withUnsafeBytes { $0.copy(to: start) })
    index[count] = Entry(
      start: start, keyLength: Int32(keyLength), valueLength: Int32(value?.copy(to: start + keyLength) ?? -1))
    count += 1
  }

  /// Constant steps suffice, because `realloc` remaps a large block instead of copying it.
  private func growIndex() throws {
    try FreeMemory.require(Self.chunkBytes, for: "their index")
    let bytes = index.count * MemoryLayout<Entry>.stride + Self.chunkBytes
    guard let memory = realloc(index.baseAddress, bytes) else {
      throw BenchError.noMemory("cannot allocate \(readable(bytes: bytes)) for their index")
    }
    index = UnsafeMutableRawBufferPointer(start: memory, count: bytes).bindMemory(to: Entry.self)
    Self.useHugePages(memory, bytes)
  }

  /// A client reads the records in random order. With small pages, each request would wait for the page table.
  private static func useHugePages(_ memory: UnsafeMutableRawPointer, _ bytes: Int) {
    let offset = Int(bitPattern: memory) % Int(getpagesize())
    madvise(memory - offset, bytes + offset, MADV_HUGEPAGE)
  }

  private func allocate(_ length: Int) throws -> UnsafeMutableRawPointer {
    if length >= unused.count {
      // A large record gets a chunk of its own, so that little of the current one is wasted.
      if length >= FreeMemory.checkedBytes { return try addChunk(length) }
      unused = UnsafeMutableRawBufferPointer(start: try addChunk(Self.chunkBytes), count: Self.chunkBytes)
    }
    defer { unused = UnsafeMutableRawBufferPointer(rebasing: unused[length...]) }
    return unused.baseAddress.unsafelyUnwrapped
  }

  /// Linux 6.7 and later align a mapping to huge pages. `malloc` would put a header before it, or waste address space.
  private func addChunk(_ bytes: Int) throws -> UnsafeMutableRawPointer {
    try FreeMemory.require(bytes, for: "the next of them")
    guard let chunk = mmap(nil, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), chunk != MAP_FAILED
    else { throw BenchError.noMemory("cannot allocate \(readable(bytes: bytes)) for the next of them") }
    Self.useHugePages(chunk, bytes)
    chunks.append((chunk, bytes))
    return chunk
  }

  /// Removes these bytes from every key that has been added.
  func removeFromKeys(_ range: Range<Int>) {
    for i in 0..<count {
      (index[i].start + range.count).copyMemory(from: index[i].start, byteCount: range.lowerBound)
      index[i].start += range.count
      index[i].keyLength -= Int32(range.count)
    }
  }

  package func finish(keyLengthMax: Int = .max) throws {
    // The sort is stable, so a key's last record stays its last. For that it allocates a buffer for half of the entries.
    try FreeMemory.require(count / 2 * MemoryLayout<Entry>.stride, for: "sorting them")
    var added = UnsafeMutableBufferPointer(rebasing: index[..<count])
    added.sort { $0.key.compare($1.key) < 0 }
    count = 0
    for (i, entry) in added.enumerated() where entry.valueLength >= 0 {
      if i + 1 < added.count, entry.key.compare(added[i + 1].key) == 0 { continue }
      if entry.key.count > keyLengthMax {
        skipped += 1
      } else {
        index[count] = entry
        count += 1
      }
    }
    finishUnsorted()
  }

  /// Keeps all records, in the order in which they were added.
  func finishUnsorted() { entries = UnsafeBufferPointer(rebasing: index[..<count]) }

  /// Keeps a random sample of the finished records, or adds copies of them. The same records always give the same result.
  ///
  /// A copy has the original's value, and its key with the suffix `#1`, `#2` and so on.
  func resize(to wanted: Int, keyLengthMax: Int) throws {
    let originals = count
    guard wanted != originals else { return }
    originalCount = originals
    if wanted < originals {
      count = 0
      Self.sample(wanted, of: originals, seed: 0) {
        index[count] = index[$0]
        count += 1
      }
      return finishUnsorted()
    }
    let bytes = (wanted - originals) * (lengths { $0.key }.mean + 36)
    try FreeMemory.require(bytes, for: "the keys of \(counted("\(wanted)", "record"))")
    var (number, progress) = (0, ProgressLine("repeating the records", logging_s: 1))
    while count < wanted {
      number += 1
      let suffix = Array("#\(number)".utf8)
      guard index[..<originals].contains(where: { $0.key.count + suffix.count <= keyLengthMax }) else {
        throw BenchError("the records cannot be repeated: with a suffix, their keys exceed \(keyLengthMax) bytes")
      }
      try Self.sample(min(wanted - count, originals), of: originals, seed: number) {
        if index[$0].key.count + suffix.count <= keyLengthMax { try addCopy(of: index[$0], suffix, among: originals) }
        progress.show(state: percent(Double(count) / Double(wanted)))
      }
    }
    try finish()
  }

  /// Does nothing if one of the first `originals` records has the new key.
  private func addCopy(of original: Entry, _ suffix: [UInt8], among originals: Int) throws {
    if count == index.count { try growIndex() }
    let length = original.key.count + suffix.count
    let start = try allocate(length + MemoryLayout<UnsafeRawPointer>.size)
    _ = suffix.withUnsafeBytes { $0.copy(to: start + original.key.copy(to: start)) }
    start.storeBytes(of: original.value.baseAddress, toByteOffset: length, as: UnsafeRawPointer?.self)
    let copy = Entry(start: start, keyLength: -Int32(length), valueLength: original.valueLength)
    let next = firstIndex(below: originals) { index[$0].key.compare(copy.key) >= 0 }
    guard next == originals || index[next].key.compare(copy.key) != 0 else { return }
    index[count] = copy
    count += 1
  }

  /// Calls `body` with `wanted` random indexes below `total`, in ascending order (Knuth's algorithm S).
  private static func sample(_ wanted: Int, of total: Int, seed: Int, _ body: (Int) throws -> Void) rethrows {
    var (rng, left) = (Rng(seed: UInt64(seed)), wanted)
    for index in 0..<total where rng.below(UInt64(total - index)) < left {
      try body(index)
      left -= 1
    }
  }

  func lengths(of part: (Entry) -> Bytes) -> (mean: Int, max: Int) {
    (entries.reduce(0) { $0 + part($1).count } / entries.count, entries.reduce(0) { max($0, part($1).count) })
  }
}

/// A binary search for the first index at which `isReached` becomes true. `count` if there is none.
@inline(__always) package func firstIndex(below count: Int, isReached: (Int) -> Bool) -> Int {
  var (low, high) = (0, count)
  while low < high {
    let middle = (low &+ high) / 2
    if isReached(middle) { high = middle } else { low = middle &+ 1 }
  }
  return low
}
