// The fast path of gets, for one key or many. Its descent is in CDescent/lookups.c.
//
// It handles a published tree with intact pages. Other cases fall back to `TreeView.getChecked`, which repeats the
// descent and reports every error.

import CDescent
import CNeedletail

extension TreeView {
  /// The tree as lookups.h takes it, with hints for that many gets. Requires a known prefix.
  ///
  /// It is not stored here, because a C structure inside `Tree` would change the lifetime rules for the code that uses it.
  @inline(__always) func pages(gets: Int) -> nt_pages {
    pages(gets > 0 ? hints?.buckets(of: id, entries: hintedEntries, gets: gets) : nil)
  }

  @inline(__always) private func pages(_ buckets: RecordHints.Buckets?) -> nt_pages { pages(buckets, of: hints) }

  @inline(__always) func pages(_ buckets: RecordHints.Buckets?, of hints: RecordHints?) -> nt_pages {
    nt_pages(
      base: source.base, shift: source.shift, size: source.pageSize, verified: source.verified?.bits, prefix: prefix,
      prefix_length: prefixLength, root: root.page, level: UInt32(truncatingIfNeeded: root.level), limit: source.limit,
      seed: id.raw, guesses: guessesChildren, omits_prefix: mutant(.guessesWithoutPrefix),
      trusts_ends: mutant(.guessedEndOfLeafTrusted), buckets: buckets?.start,
      bucket_count: buckets?.count ?? 0, key_count: buckets == nil ? 0 : root.live &+ (hints?.foreignKeys(of: id) ?? 0),
      finger: finger?.position)
  }

  /// In a file larger than memory, hints displace cached pages, and only the keys of cached pages gain from them.
  @inline(__always) var hintedEntries: UInt64 {
    _fastPath(guessesChildren) ? root.live : min(root.live / 4, 1 << 20)
  }

  /// Whether the fast descent can take this key in this tree.
  @inline(__always) func isFast(_ key: UnsafeRawBufferPointer) -> Bool {
    _fastPath(UInt(bitPattern: key.count &- 1) < UInt(bitPattern: source.keyMax)) && _fastPath(prefixLength >= 0)
  }

  /// A value, or a code for `finish`. Does not throw on purpose: a function that can build errors spills registers to do
  /// so.
  @inline(__always) func lookUp(_ key: UnsafeRawBufferPointer) -> nt_span {
    fastGet(nt_span(start: key.baseAddress, count: key.count)) ?? slowLookUp(key)
  }

  @inline(never) private func slowLookUp(_ key: UnsafeRawBufferPointer) -> nt_span {
    prepareAndGet(key) ?? countedGet(key)
  }

  /// The usual case of `lookUp`, and otherwise nil. It accepts any length.
  @inline(__always) func fastGet(_ key: nt_span) -> nt_span? {
    guard let finger, _fastPath(finger.pointee.preparedRoot == Int(root.page)),
      _fastPath(UInt(bitPattern: key.count &- 1) < UInt(bitPattern: source.keyMax)),
      source.meter?.shouldTime(reads: 1) != true
    else { return nil }
    return nt_best_descent().pointee.get(finger.pages, key)
  }

  /// The first get of a tree in a snapshot, or after another tree with the same finger. Nil if it needs `countedGet`.
  @inline(__always) func prepareAndGet(_ key: UnsafeRawBufferPointer) -> nt_span? {
    guard isFast(key) else { return nt_span(start: nil, count: NT_UNUSUAL) }
    let buckets = hints?.settledBuckets(of: id, entries: hintedEntries)
    guard let finger, buckets != nil || hints == nil, source.meter?.shouldTime(reads: 1) != true else { return nil }
    (finger.pointee.pages, finger.pointee.preparedRoot) = (pages(buckets), Int(root.page))
    return nt_best_descent().pointee.get(finger.pages, nt_span(start: key.baseAddress, count: key.count))
  }

  /// A get that is to be timed, must ask for hints, or has no finger.
  @inline(never) func countedGet(_ key: UnsafeRawBufferPointer) -> nt_span {
    // Another thread may have moved the tree's hints.
    finger?.pointee.preparedRoot = -1
    let counts = finger?.pointee.position.uncounted_gets ?? 0 == 0
    if !counts { finger?.pointee.position.uncounted_gets &-= 1 }
    // A cold reader always comes here. It uses no hints, because a wrong guess could read a page from disk.
    var pages = pages(gets: counts && !source.isCold ? 1 : 0)
    if source.isCold { pages.guesses = false }
    let start = source.meter?.shouldTime(reads: 1) == true ? nt_rough_nanoseconds() : nil
    let result = nt_best_descent().pointee.get(&pages, nt_span(start: key.baseAddress, count: key.count))
    guard let start, let meter = source.meter else { return result }
    let offset = result.start.map { $0 - pages.base }
    if meter.endTiming(start, reads: 1, at: offset) == .fast, meter.isCold, let offset { meter.noteUse(of: offset) }
    return result
  }

  @inline(__always)
  func finish(_ result: nt_span, _ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    if _fastPath(result.count >= 0) { return UnsafeRawBufferPointer(start: result.start, count: result.count) }
    return result.count == NT_MISSING ? nil : try rest(of: result, key)
  }

  /// Completes a get whose fast path found an overflow reference or fell back.
  @inline(never)
  private func rest(of result: nt_span, _ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer?
  {
    guard result.count == NT_OVERFLOW, let reference = result.start else { return try getChecked(key) }
    let leaf = reference - (reference - source.base) & (source.pageSize - 1)
    return try source.overflowValue(OverflowReference(reference), of: leaf)
  }

  // MARK: Many keys

  /// Stores the value of each key, or nil, in `values`. The cache misses of up to 16 lookups overlap: they advance
  /// together one step at a time (a branch's samples, its block, the leaf's heads, the record), and each step
  /// prefetches for the next. For a cold reader, the disk reads overlap instead.
  package func get(
    _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>, into values: UnsafeMutablePointer<UnsafeRawBufferPointer?>
  ) throws(DatabaseError) {
    var (done, isTooLarge) = (0, false)
    while done < keys.count {
      let rest = Keys(rebasing: keys[done...])
      done &+=
        try source.isCold
        ? getCold(rest, into: values + done, isTooLarge: &isTooLarge) : getWarm(rest, into: values + done)
    }
    // The caller reads the values only now, when the first may have been evicted again.
    if isTooLarge { source.meter?.cache?.allowReadAhead() }
  }

  /// Gets at least the first of the keys, and returns how many.
  @inline(__always)
  private func getWarm(_ keys: Keys, into values: UnsafeMutablePointer<UnsafeRawBufferPointer?>) throws(DatabaseError)
    -> Int
  {
    guard prefixLength >= 0 else {
      values[0] = try getChecked(keys[0])
      return 1
    }
    return try withUnsafeTemporaryAllocation(of: nt_span.self, capacity: NT_BATCH) { (results) throws(DatabaseError) in
      let (results, count) = (results.baseAddress.unsafelyUnwrapped, min(keys.count, NT_BATCH))
      for i in 0..<count {
        results[i] = nt_span(start: keys[i].baseAddress, count: isFast(keys[i]) ? keys[i].count : NT_UNUSUAL)
      }
      var pages = pages(gets: count)
      let start = source.meter?.shouldTime(reads: count) == true ? nt_rough_nanoseconds() : nil
      nt_best_descent().pointee.get_many(&pages, results, count)
      if let start { source.meter?.endTiming(start, reads: count, at: nil) }
      for i in 0..<count {
        if _slowPath(results[i].count < NT_MISSING), i > 0, source.isCold { return i }
        values[i] = try finish(results[i], keys[i])
      }
      return count
    }
  }
}
