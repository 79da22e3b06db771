// The fast path of gets, for one key or many. Its descent is in the C shim's lookups.c.
//
// It handles a published tree with verified pages. Other cases fall back to `TreeView.getChecked`, which repeats the
// descent and reports every error.

import CNeedletail

extension TreeView {
  /// The tree as lookups.h takes it, with hints for that many gets. Requires a known prefix.
  ///
  /// It is not stored, because a C structure inside `Tree` would change the lifetime rules for the code that uses it.
  @inline(__always) func pages(gets: Int) -> nt_pages {
    var pages = nt_pages(
      base: source.base, shift: source.shift, size: source.pageSize, verified: source.verified?.bits, prefix: prefix,
      prefix_length: prefixLength, root: root.page, level: UInt32(truncatingIfNeeded: root.level), limit: source.limit,
      seed: id.raw, guesses: guessesChildren, omits_prefix: mutant(.guessesWithoutPrefix), buckets: nil,
      bucket_count: 0,
      key_count: 0)
    guard gets > 0, let hints else { return pages }
    // In a file larger than memory, hints displace cached pages, and only the keys of cached pages gain from them.
    let entries = _fastPath(guessesChildren) ? root.live : min(root.live / 4, 1 << 20)
    (pages.buckets, pages.bucket_count) = hints.buckets(of: id, entries: entries, gets: gets)
    pages.key_count = root.live &+ hints.foreignKeys(of: id)
    return pages
  }

  /// Whether the fast descent can take this key in this tree.
  @inline(__always) func isFast(_ key: UnsafeRawBufferPointer) -> Bool {
    _fastPath(UInt(bitPattern: key.count &- 1) < UInt(bitPattern: source.keyMax)) && _fastPath(prefixLength >= 0)
  }

  /// A value, or a code for `finish`. Does not throw on purpose: a function that can build errors spills registers to do
  /// so.
  @inline(__always) func fastGet(_ key: UnsafeRawBufferPointer) -> nt_span {
    guard isFast(key) else { return nt_span(start: nil, count: NT_UNUSUAL) }
    var pages = pages(gets: 1)
    return nt_best_descent().pointee.get(&pages, nt_span(start: key.baseAddress, count: key.count))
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
  /// prefetches for the next. A caller whose recent reads were all cached can turn `readsAhead` off to save its system
  /// calls.
  package func get(
    _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>,
    into values: UnsafeMutablePointer<UnsafeRawBufferPointer?>, readsAhead: Bool = true
  ) throws(DatabaseError) {
    // For a file larger than memory, the disk reads overlap too.
    let isLarge = readsAhead && source.isLargerThanMemory
    try withUnsafeTemporaryAllocation(of: nt_span.self, capacity: NT_BATCH) { (results) throws(DatabaseError) in
      guard let results = results.baseAddress else { return }
      for start in stride(from: 0, to: keys.count, by: NT_BATCH) {
        let some = UnsafeBufferPointer(rebasing: keys[start..<min(start &+ NT_BATCH, keys.count)])
        if isLarge { descend(some, into: results, stopsAtLeaves: true, startsReading: true) }
        descend(some, into: results, stopsAtLeaves: false, startsReading: isLarge)
        for i in some.indices { values[start &+ i] = try finish(results[i], some[i]) }
      }
    }
  }

  /// `startsReading`: starts the disk reads of the leaves or overflow values at which the lookups end.
  @inline(__always) private func descend(
    _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>, into results: UnsafeMutablePointer<nt_span>,
    stopsAtLeaves: Bool, startsReading: Bool
  ) {
    guard prefixLength >= 0 else {
      return results.update(repeating: nt_span(start: nil, count: NT_UNUSUAL), count: keys.count)
    }
    for i in keys.indices {
      results[i] = nt_span(start: keys[i].baseAddress, count: isFast(keys[i]) ? keys[i].count : NT_UNUSUAL)
    }
    var pages = pages(gets: stopsAtLeaves ? 0 : keys.count)
    nt_best_descent().pointee.get_many(&pages, results, keys.count, stopsAtLeaves)
    if startsReading { for i in keys.indices { source.startReading(results[i]) } }
  }
}

extension PageSource {
  @inline(never) fileprivate func startReading(_ result: nt_span) {
    guard let start = result.start else { return }
    if result.count == NT_SEARCHING {
      startReading(PageID((start - base) >> shift), count: 1)
    } else if result.count == NT_OVERFLOW, let pages = pageCount(of: OverflowReference(start)) {
      startReading(OverflowReference(start).first, count: pages)
    }
  }
}
