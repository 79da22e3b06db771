// The fast path of gets, for one key or many. Its steps are in the C shim's lookups.h.
//
// It handles the common case: a published tree, verified pages, a unique key head and an inline value. Other cases fall
// back to `TreeView.getChecked`, which repeats the descent and reports every error.
//
// Every read stays inside the mapping, whatever the pages contain. References are checked against the file's size, page
// headers against their references, and counts and offsets against the page size.

import CNeedletail

/// The result of the fast path: a value, no value, or a fallback to the checked path.
struct FastResult {
  let start: UnsafeRawPointer?
  /// The value's length, or one of the three codes below.
  let count: Int

  static var missing: Int { -1 }
  static var fallback: Int { -2 }
  /// The value is in an overflow run, and `start` points to its reference.
  static var overflow: Int { -3 }
  @inline(__always) init(_ start: UnsafeRawPointer, _ count: Int) { (self.start, self.count) = (start, count) }
  @inline(__always) init(_ count: Int) { (start, self.count) = (nil, count) }
}

extension TreeView {
  // MARK: One key

  /// Does not throw on purpose: a function that can build errors spills registers to do so.
  @inline(never) func fastGet(_ key: UnsafeRawPointer, _ length: Int) -> FastResult {
    guard _fastPath(prefixLength >= 0) else { return FastResult(FastResult.fallback) }
    guard beginsWithPrefix(key, length) else { return FastResult(FastResult.missing) }
    let hint = source.hints?.hint(
      for: key, length, prefix: prefixLength, entries: root.live, pageShift: source.shift)
    var pages = source.pages
    var lookup = lookup(of: key, length)
    var level = root.level
    while level > 0 {
      level = nt_find_leaf(&pages, &lookup, level)
      if _fastPath(level == 0) { break }
      level &-= 1
      guard lookup.state == NT_TIED else { return FastResult(FastResult.fallback) }
      settle(&lookup, level: Int(level))
    }
    if let hint { LeafPage(lookup.page).prefetchRecord(hint.offset) }
    nt_find_records(&pages, &lookup, 1)
    guard lookup.state == NT_ON_ITS_WAY else {
      return FastResult(lookup.state == NT_MISSING ? FastResult.missing : FastResult.fallback)
    }
    // The value's cache lines are fetched with the record's first line, before its length is known.
    let record = Int(lookup.place)
    if hint?.confirm(record) != true { LeafPage(lookup.page).prefetchRecord(record) }
    return value(of: lookup)
  }

  // MARK: Many keys

  /// The number of interleaved lookups: enough to keep the CPU's miss buffers full.
  private static var inFlight: Int { 16 }

  /// Stores the value of each key, or nil, in `values`. The cache misses of up to 16 lookups overlap: they advance
  /// together one step at a time (a branch's samples, its block, the leaf's heads, the record), and each step
  /// prefetches for the next. A caller whose recent reads were all cached can turn `readsAhead` off to save its system
  /// calls.
  package func get(
    _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>,
    into values: UnsafeMutablePointer<UnsafeRawBufferPointer?>, readsAhead: Bool = true
  ) throws(DatabaseError) {
    try withUnsafeTemporaryAllocation(of: nt_lookup.self, capacity: Self.inFlight) { (lookups) throws(DatabaseError) in
      guard let lookups = lookups.baseAddress else { return }
      var pages = source.pages
      // For a file larger than memory, the disk reads overlap too.
      let isLarge = readsAhead && source.isLargerThanMemory
      var start = 0
      while start < keys.count {
        let count = min(keys.count &- start, Self.inFlight)
        for i in 0..<count { (lookups + i).initialize(to: lookup(of: keys[start &+ i])) }
        var level = root.level
        while level > 0 {
          let ties = nt_find_children(&pages, lookups, count, level)
          level &-= 1
          if ties != 0 {
            for i in 0..<count where lookups[i].state == NT_TIED { settle(&lookups[i], level: Int(level)) }
          }
        }
        if isLarge {
          for i in 0..<count where lookups[i].state == NT_ON_ITS_WAY { source.startReading(lookups[i].id, count: 1) }
        }
        nt_find_records(&pages, lookups, count)
        if isLarge { requestValues(of: UnsafeBufferPointer(start: lookups, count: count)) }
        for i in 0..<count { values[start &+ i] = try finish(lookups[i], keys[start &+ i]) }
        start &+= count
      }
    }
  }

  /// Starts the disk reads of a group's overflow values before the first is used.
  @inline(never) private func requestValues(of lookups: UnsafeBufferPointer<nt_lookup>) {
    for lookup in lookups where lookup.state == NT_ON_ITS_WAY {
      let result = value(of: lookup)
      guard result.count == FastResult.overflow, let run = result.start.map({ OverflowReference($0) }),
        let pages = source.pageCount(of: run)
      else { continue }
      source.startReading(run.first, count: pages)
    }
  }

  @inline(__always) private func lookup(of key: UnsafeRawBufferPointer) -> nt_lookup {
    var lookup = lookup(of: key.baseAddress ?? source.base, key.count)
    if prefixLength < 0 || key.count > source.keyMax {
      lookup.state = NT_UNUSUAL
    } else if key.count == 0 || !beginsWithPrefix(lookup.key, key.count) {
      lookup.state = NT_MISSING
    }
    return lookup
  }

  @inline(__always) private func finish(
    _ lookup: nt_lookup, _ key: UnsafeRawBufferPointer
  ) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    if _fastPath(lookup.state == NT_ON_ITS_WAY) {
      let result = value(of: lookup)
      if _fastPath(result.count >= 0), let start = result.start {
        // Prefetch the value's end, or a caller that reads the values in order would stall on each.
        nt_prefetch(start + result.count - 8)
        nt_prefetch(start + result.count - 1)
        return UnsafeRawBufferPointer(start: start, count: result.count)
      }
      return try rest(of: result, key)
    }
    if lookup.state == NT_MISSING { return nil }
    return key.count > source.keyMax ? try getLong(key) : try getChecked(key)
  }

  // MARK: Common steps

  @inline(__always) private func beginsWithPrefix(_ key: UnsafeRawPointer, _ length: Int) -> Bool {
    prefixLength <= length && equalBytes(prefix, key, prefixLength)
  }

  /// A lookup that starts at the root.
  @inline(__always) func lookup(of key: UnsafeRawPointer, _ length: Int) -> nt_lookup {
    nt_lookup(
      key: key, page: source.address(root.page), head: 0, length: UInt32(truncatingIfNeeded: length), id: root.page,
      state: NT_ON_ITS_WAY, place: 0)
  }

  /// Advances a lookup whose key head equals a separator's to the child of `level`, by comparing the tails.
  @inline(never) private func settle(_ lookup: inout nt_lookup, level: Int) {
    let branch = BranchPage(lookup.page)
    let child = branch.child(
      branch.childIndex(
        inBlock: Int(lookup.place), lookup.head, lookup.key, Int(lookup.length), count: branch.count,
        pageSize: source.pageSize))
    guard child < source.limit else {
      lookup.state = NT_UNUSUAL
      return
    }
    lookup.id = child
    lookup.page = source.address(child)
    lookup.state = NT_ON_ITS_WAY
    nt_prefetch(lookup.page)
    nt_prefetch(lookup.page + 64)
    if level == 0 { nt_prefetch(lookup.page + 128) }
  }

  /// The value or overflow reference of a record with the key's head. Falls back if the record has another key.
  @inline(__always) private func value(of lookup: nt_lookup) -> FastResult {
    let record = Int(lookup.place)
    let entry = lookup.page + record
    let length = Int(lookup.length)
    let rest = length &- LeafPage(lookup.page).prefixLength
    let tail = rest > 8 ? rest &- 8 : 0
    let field = entry.u16(2)
    let isOverflow = field & overflowFlag != 0
    let stored = isOverflow ? overflowReferenceSize : field
    guard _fastPath(entry.u16(0) == rest && record &+ 4 &+ tail &+ stored <= source.pageSize)
    else { return FastResult(FastResult.fallback) }
    if tail > 0, !equalBytes(lookup.key + (length &- tail), entry + 4, tail) { return FastResult(FastResult.fallback) }
    return FastResult(entry + 4 + tail, isOverflow ? FastResult.overflow : field)
  }
}

extension PageSource {
  /// The form that lookups.h uses.
  @inline(__always) var pages: nt_pages {
    nt_pages(
      base: base, verified: verified?.bits, shift: shift, limit: limit, size: UInt32(truncatingIfNeeded: pageSize))
  }
}
