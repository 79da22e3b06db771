// The searches of a leaf, for readers and writers: by tags for a key itself, and by forks for its place in the order.
//
// They require a well-formed leaf, and a whole key that begins with its prefix. Whatever else the page contains, they
// read nothing outside it or the key.

import CDescent
import CNeedletail

extension LeafPage {
  /// Where a key is, or where it would go.
  typealias Place = (index: Int, found: Bool)

  // MARK: By tags

  /// The entry with that key, whose tag is `tag`.
  @inline(__always) func find(_ key: UnsafeRawPointer, _ length: Int, tag: Int, pageSize: Int) -> Int? {
    firstEntry(tagged: tag).flatMap { find(key, length, tagged: $0, pageSize: pageSize) }
  }

  /// The same, given the first entry with the key's tag.
  @inline(__always) func find(_ key: UnsafeRawPointer, _ length: Int, tagged i: Int, pageSize: Int) -> Int? {
    if _fastPath(has(key, length, at: i, pageSize: pageSize)) { return i }
    guard !mutant(.equalTagProvesAbsence) else { return nil }
    let place = search(key, length, pageSize: pageSize)
    return place.found ? place.index : nil
  }

  @inline(__always) func firstEntry(tagged tag: Int) -> Int? {
    let n = count
    // From the end and without an early exit, which would be mispredicted.
    var (block, first) = (max(0, n &- 1) & ~31, n)
    repeat {
      let matches = nt_equal_32(page + Self.tagOffset(block), UInt16(truncatingIfNeeded: tag))
      first = nt_choose(matches != 0, block &+ matches.trailingZeroBitCount, first)
      block &-= 32
    } while block >= 0
    return first < n ? first : nil
  }

  /// Whether entry i has that key.
  @inline(__always) func has(_ key: UnsafeRawPointer, _ length: Int, at i: Int, pageSize: Int) -> Bool {
    let (record, count) = (recordOffset(i, count: count), length &- prefixLength)
    return isKeyInside(record, pageSize: pageSize) && _fastPath(restLength(record) == count)
      && _fastPath(commonLength(key, from: prefixLength, stored: rest(record), count: count) == count)
  }

  // MARK: By forks

  /// Reads one record, unless several keys share `Fork.depthMax` bytes after the prefix with this one.
  @inline(never) func search(_ key: UnsafeRawPointer, _ length: Int, pageSize: Int) -> Place {
    guard count > 0 else { return (0, false) }
    let nearest = nearestEntry(to: key + prefixLength, length &- prefixLength)
    // The key's neighbours are mostly the nearest entry and one of these.
    nt_prefetch(page + recordOffset(max(nearest &- 1, 0), count: count))
    nt_prefetch(page + recordOffset(min(nearest &+ 1, count &- 1), count: count))
    var guess = nearest
    return place(key, length, from: &guess, pageSize: pageSize) ?? bisect(key, length, pageSize: pageSize)
  }

  /// `search` for a key that probably belongs at entry i, or at an end of the entries that begin as that one does. Any i is
  /// valid.
  @inline(__always) func search(_ key: UnsafeRawPointer, _ length: Int, near i: Int, pageSize: Int) -> Place {
    var guess = max(0, min(i, count &- 1))
    for _ in 0..<min(2, count) {
      if let place = place(key, length, from: &guess, pageSize: pageSize) { return place }
    }
    return search(key, length, pageSize: pageSize)
  }

  /// The number of keys that are smaller than `key`, which need not have the leaf's prefix.
  func place(of key: UnsafeRawBufferPointer, near i: Int = 0, pageSize: Int) -> Int {
    guard let bytes = key.baseAddress, key.count > 0, count > 0 else { return 0 }
    let order = compareToPrefix(key, UnsafeRawBufferPointer(start: prefix, count: prefixLength))
    guard order == 0 else { return order > 0 ? count : 0 }
    return search(bytes, key.count, near: i, pageSize: pageSize).index
  }

  @inline(__always) func hasPrefix(of key: UnsafeRawPointer, _ length: Int) -> Bool {
    prefixLength <= length && commonLength(key, from: 0, stored: prefix, count: prefixLength) == prefixLength
  }

  /// The bytes after the prefix that the key shares with entry i, and the sign of the key minus that entry. A record
  /// outside the page is greater than all keys.
  @inline(__always)
  func compare(_ key: UnsafeRawPointer, _ length: Int, to i: Int, pageSize: Int) -> (shared: Int, order: Int) {
    let (record, own) = (recordOffset(i, count: count), length &- prefixLength)
    guard isKeyInside(record, pageSize: pageSize) else { return (0, -1) }
    let both = min(own, restLength(record))
    let shared = commonLength(key, from: prefixLength, stored: rest(record), count: both)
    guard shared < both else { return (shared, own &- restLength(record)) }
    return (shared, Int(key.byte(prefixLength &+ shared)) &- Int(rest(record).byte(shared)))
  }

  /// The entries around i that share `bytes` bytes with it after the prefix end before this one. `bytes` is from 1 to
  /// `Fork.depthMax`.
  @inline(__always) func endOfRun(_ i: Int, sharing bytes: Int) -> Int {
    var at = i &+ 1
    while at < count {
      let ends = nt_at_most_16(page + Self.depthOffset(at, count: count), UInt8(truncatingIfNeeded: bytes &- 1))
      if ends != 0 { return min(at &+ ends.trailingZeroBitCount, count) }
      at &+= 16
    }
    return count
  }

  /// The first of those entries.
  @inline(__always) func startOfRun(_ i: Int, sharing bytes: Int) -> Int {
    var at = i
    while at > 0 {
      let starts = nt_at_most_16(page + Self.depthOffset(at &- 15, count: count), UInt8(truncatingIfNeeded: bytes &- 1))
      if starts != 0 { return max(at &- starts.leadingZeroBitCount, 0) }
      at &-= 16
    }
    return 0
  }

  /// The key's place, if one comparison with entry i and the forks determine it. They do for the `nearestEntry`, unless
  /// that shares `Fork.depthMax` bytes with the key. Otherwise i moves to the next entry that may be nearer.
  @inline(__always)
  private func place(_ key: UnsafeRawPointer, _ length: Int, from i: inout Int, pageSize: Int) -> Place? {
    let (shared, order) = compare(key, length, to: i, pageSize: pageSize)
    if order == 0 { return (i, true) }
    guard shared < Fork.depthMax else { return nil }
    // The entries that share more with entry i than the key does are all on the same side of the key.
    if order < 0 {
      let start = startOfRun(i, sharing: shared &+ 1)
      if start == 0 || fork(start).depth < shared || mutant(.earlierForkIgnored) { return (start, false) }
      i = start &- 1
    } else {
      let end = endOfRun(i, sharing: shared &+ 1)
      let isBefore = end == count || fork(end).depth < shared || fork(end).byte > key.byte(prefixLength &+ shared)
      if isBefore || mutant(.laterForkIgnored) { return (end, false) }
      i = end
    }
    return nil
  }

  /// An entry with the longest common prefix with `rest`. This follows the trie of the forks, and so compares only the
  /// bytes at which entries differ (a blind search: Ferragina and Grossi, The String B-Tree, 1999).
  @inline(__always) private func nearestEntry(to rest: UnsafeRawPointer, _ length: Int) -> Int {
    let (depths, bytes) = (page + Self.depthOffset(0, count: count), page + Self.byteOffset(0, count: count))
    let limit = min(length, Fork.depthMax)
    var (nearest, end) = (0, count)
    // Many entries: take one node of the trie at a time, with vectors.
    while end &- nearest > 24 {
      let depth = Self.least(depths + nearest + 1, count: end &- nearest &- 1)
      guard depth < limit else { return nearest }
      var at = nearest &+ 1
      while at < end {
        let inside = UInt16(truncatingIfNeeded: 1 &<< min(end &- at, 16) &- 1)
        let forks = nt_at_most_16(depths + at, UInt8(truncatingIfNeeded: depth)) & inside
        let passed = forks & nt_at_most_16(bytes + at, rest.byte(depth))
        nearest = nt_choose(passed != 0, at &+ 15 &- (passed | 1).leadingZeroBitCount, nearest)
        if forks != passed { end = at &+ (forks ^ passed).trailingZeroBitCount }
        at &+= 16
      }
    }
    // Few entries: take each fork in turn. Those at `closed` or deeper lie in a subtree that the key has not entered.
    var (closed, i) = (limit, nearest &+ 1)
    while i < end {
      let depth = Int(depths.byte(i))
      let passed = nt_choose(rest.byte(min(depth, limit &- 1)) >= bytes.byte(i), depth, Fork.depthMax)
      (nearest, closed) = (
        nt_choose(passed < closed, i, nearest), nt_choose(passed < closed, limit, min(closed, depth))
      )
      i &+= 1
    }
    return nearest
  }

  /// The least of at least 16 bytes.
  @inline(__always) private static func least(_ bytes: UnsafeRawPointer, count: Int) -> Int {
    var (least, at) = (bytes.loadUnaligned(fromByteOffset: count &- 16, as: SIMD16<UInt8>.self), 0)
    while at < count &- 16 {
      least = nt_lesser_16(least, bytes.loadUnaligned(fromByteOffset: at, as: SIMD16<UInt8>.self))
      at &+= 16
    }
    return Int(nt_least_16(least))
  }

  @inline(never) private func bisect(_ key: UnsafeRawPointer, _ length: Int, pageSize: Int) -> Place {
    var (low, high) = (0, count)
    while low < high {
      let middle = (low &+ high) &>> 1
      let order = compare(key, length, to: middle, pageSize: pageSize).order
      if order == 0 { return (middle, true) }
      if order > 0 { low = middle &+ 1 } else { high = middle }
    }
    return (low, false)
  }
}
