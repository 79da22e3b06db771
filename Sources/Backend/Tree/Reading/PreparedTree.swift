// Lookups from the root of a published tree. CDescent finds the leaf, and `LeafPage` searches it.
//
// The branch above a leaf has its `LeafSummary`, and the key gives the tag. So all lines that a lookup needs of its leaf
// are requested at once, and it waits for memory once.

import CDescent
import CNeedletail

typealias PreparedTree = UnsafePointer<nt_pages>
typealias TreePath = UnsafeMutablePointer<nt_path_step>

extension nt_span {
  @inline(__always) init(code: Int) { self.init(start: nil, count: code) }
  @inline(__always) init(_ key: UnsafeRawBufferPointer) { self.init(start: key.baseAddress, count: key.count) }
  /// For a key or a leaf.
  @inline(__always) var bytes: UnsafeRawPointer { start.unsafelyUnwrapped }
}

/// Keys have 1 to `keyMax` bytes. Results are as in lookups.h.
extension PreparedTree {
  /// Returns the key's value. `arrived` is called when `path` has been filled.
  @inline(__always) func get(_ key: nt_span, _ path: TreePath?, arrived: () -> Void) -> nt_span {
    let tag = keyTag(key.bytes, key.count)
    let found = nt_best_descent().pointee.find_leaf(self, key, path)
    guard _fastPath(found.count >= 0) else { return nt_span(code: found.count) }
    LeafSummary(bits: found.count).prefetch(found.bytes, tag: tag, pageSize: pointee.size)
    arrived()
    guard let leaf = leaf(at: found.bytes, for: key) else { return nt_span(code: NT_UNUSUAL) }
    guard let i = leaf.firstEntry(tagged: tag) else { return nt_span(code: NT_MISSING) }
    leaf.prefetchRecord(i, pageSize: pointee.size)
    return value(for: key, in: leaf, tagged: i)
  }

  /// Returns the key's leaf, and its place there. The place of a failure has a code for its index.
  @inline(__always) func locate(_ key: nt_span, _ path: TreePath) -> (leaf: LeafPage, place: LeafPage.Place) {
    let tag = keyTag(key.bytes, key.count)
    let found = nt_best_descent().pointee.find_leaf(self, key, path)
    let (leaf, summary, pageSize) = (LeafPage(found.bytes), LeafSummary(bits: found.count), pointee.size)
    guard _fastPath(found.count >= 0) else { return (leaf, (found.count, false)) }
    summary.prefetch(leaf.page, tag: tag, pageSize: pageSize)
    summary.prefetchForks(of: leaf.page, keyLength: key.count)
    guard self.leaf(at: leaf.page, for: key) != nil else { return (leaf, (NT_UNUSUAL, false)) }
    if let i = leaf.firstEntry(tagged: tag) {
      leaf.prefetchRecord(i, pageSize: pageSize)
      if _fastPath(leaf.has(key.bytes, key.count, at: i, pageSize: pageSize)) { return (leaf, (i, true)) }
    }
    return (leaf, leaf.search(key.bytes, key.count, pageSize: pageSize))
  }

  /// Replaces up to NT_BATCH keys with their values. Codes stay. The lookups advance together one step at a time, and each
  /// step prefetches for the next. Returns how many of the second and third keys have their predecessor's leaf.
  @inline(never) func get(_ spans: UnsafeMutablePointer<nt_span>, count: Int) -> Int {
    withUnsafeTemporaryAllocation(of: (key: nt_span, entry: Int).self, capacity: NT_BATCH) { lookups in
      for i in 0..<count { lookups[i].key = spans[i] }
      nt_best_descent().pointee.find_leaves(self, spans, count)
      var repeats = 0
      for i in 0..<count where spans[i].count >= 0 {
        // A batch is limited by the number of its misses, not by their latency, so it guesses no record.
        LeafSummary(bits: spans[i].count).prefetchArrays(of: spans[i].bytes)
        lookups[i].entry = keyTag(lookups[i].key.bytes, lookups[i].key.count)
        if 1...2 ~= i, spans[i].start == spans[i &- 1].start { repeats &+= 1 }
      }
      for i in 0..<count where spans[i].count >= 0 {
        let leaf = leaf(at: spans[i].bytes, for: lookups[i].key)
        guard let leaf, let entry = leaf.firstEntry(tagged: lookups[i].entry) else {
          spans[i] = nt_span(code: leaf == nil ? NT_UNUSUAL : NT_MISSING)
          continue
        }
        lookups[i].entry = entry
        let record = leaf.page + leaf.recordOffset(entry, count: leaf.count)
        nt_prefetch(record)
        nt_prefetch(record + (lookups[i].key.count &- leaf.prefixLength &+ 4))
      }
      for i in 0..<count where spans[i].count >= 0 {
        spans[i] = value(for: lookups[i].key, in: LeafPage(spans[i].bytes), tagged: lookups[i].entry)
        // A caller that reads the values in order would otherwise stall on the end of each.
        if spans[i].count > 0 { nt_prefetch(spans[i].bytes + (spans[i].count &- 1)) }
      }
      return repeats
    }
  }

  /// Nil unless the page has its own number, is a well-formed leaf, and has no longer prefix than the key.
  @inline(__always) func leaf(at page: UnsafeRawPointer, for key: nt_span) -> LeafPage? {
    let leaf = LeafPage(page)
    guard _fastPath(Int(leaf.header.id) &* pointee.size == page - pointee.base),
      _fastPath(leaf.header.kind == PageHeader.kind(level: 0)), _fastPath(leaf.isWellFormed(pageSize: pointee.size)),
      _fastPath(leaf.prefixLength <= key.count)
    else { return nil }
    return leaf
  }

  @inline(__always) private func value(for key: nt_span, in leaf: LeafPage, tagged i: Int) -> nt_span {
    guard let i = leaf.find(key.bytes, key.count, tagged: i, pageSize: pointee.size) else {
      return nt_span(code: NT_MISSING)
    }
    return value(of: leaf, i)
  }

  /// Requires an entry that a search has found, so that its key lies inside the page.
  @inline(__always) func value(of leaf: LeafPage, _ i: Int) -> nt_span {
    let record = leaf.recordOffset(i, count: leaf.count)
    let (start, length) = (leaf.valueOffset(record), leaf.page.u16(record &+ 2))
    if _fastPath(length < overflowFlag) {
      return nt_span(start: leaf.page + start, count: _fastPath(start &+ length <= pointee.size) ? length : NT_UNUSUAL)
    }
    return nt_span(
      start: leaf.page + start, count: start &+ overflowReferenceSize <= pointee.size ? NT_OVERFLOW : NT_UNUSUAL)
  }
}

extension LeafPage {
  /// Prefetches about the length of a record of this leaf, and at most 5 lines.
  @inline(__always) func prefetchRecord(_ i: Int, pageSize: Int) {
    let record = page + recordOffset(i, count: count)
    nt_prefetch(record + 63)
    guard count &* 80 < pageSize else { return }
    nt_prefetch(record + 127)
    guard count &* 160 < pageSize else { return }
    nt_prefetch(record + 191)
    nt_prefetch(record + 255)
  }
}
