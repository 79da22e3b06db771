// Lookups of whole trees, one key or many, in as few instructions as we know how (their steps are in the C shim's
// lookups.h). They answer where everything is as it
// mostly is: a published tree, pages that were looked at before, one key with that head, a value inside its page. Whatever
// else they meet they leave to `TreeView.getChecked`, which goes the same way again, slower, and knows every error.
//
// Every read is inside the mapping whatever the pages hold: a reference is compared with the file's size, a page is the one
// it was referred to as and was found intact at its first read, and counts and offsets are compared with the page's size
// before they are used.

import CNeedletail

/// What a quick lookup found: a value, none, or a reason to look again with care.
struct QuickAnswer {
  let start: UnsafeRawPointer?
  /// Of the value; or one of the three below.
  let count: Int

  static var missing: Int { -1 }
  static var unusual: Int { -2 }
  /// The value has pages of its own: `start` is the reference to them.
  static var elsewhere: Int { -3 }
  @inline(__always) init(_ start: UnsafeRawPointer, _ count: Int) { (self.start, self.count) = (start, count) }
  @inline(__always) init(_ count: Int) { (start, self.count) = (nil, count) }
}

extension TreeView {
  // MARK: One key

  /// Does not throw on purpose: a function that can build errors spills registers to do so.
  @inline(never) func quickGet(_ key: UnsafeRawPointer, _ length: Int) -> QuickAnswer {
    guard _fastPath(prefixLength >= 0) else { return QuickAnswer(QuickAnswer.unusual) }
    guard beginsWithPrefix(key, length) else { return QuickAnswer(QuickAnswer.missing) }
    let hint = source.hints?.hint(
      for: key, length, prefix: prefixLength, entries: root.live, pageShift: source.shift)
    var pages = source.pages
    var lookup = lookup(of: key, length)
    var level = root.level
    while level > 0 {
      level = nt_find_leaf(&pages, &lookup, level)
      if _fastPath(level == 0) { break }
      level &-= 1
      guard lookup.state == NT_TIED else { return QuickAnswer(QuickAnswer.unusual) }
      settle(&lookup, level: Int(level))
    }
    if let hint { LeafPage(lookup.page).prefetchRecord(hint.offset) }
    nt_find_records(&pages, &lookup, 1)
    guard lookup.state == NT_ON_ITS_WAY else {
      return QuickAnswer(lookup.state == NT_MISSING ? QuickAnswer.missing : QuickAnswer.unusual)
    }
    // The value's lines come together with the record's first, whose lengths say where the value ends.
    let record = Int(lookup.place)
    if hint?.confirm(record) != true { LeafPage(lookup.page).prefetchRecord(record) }
    return value(of: lookup)
  }

  // MARK: Many keys

  /// Lookups whose cache misses are waited for together: enough to keep the processor's miss buffers full.
  private static var inFlight: Int { 16 }

  /// The values of `keys`, in their order, nil for keys that are not there; `values` has room for as many. As many calls
  /// of `get`, but the misses of up to 16 lookups overlap: all take one step at a time (a branch's samples, its block, the
  /// leaf's heads, the record), and every step ends by fetching what the next will read.
  /// Without `readsAhead` the disk is asked for nothing: a caller whose recent reads were all cached saves those system calls.
  package func get(
    _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>,
    into values: UnsafeMutablePointer<UnsafeRawBufferPointer?>, readsAhead: Bool = true
  ) throws(DatabaseError) {
    try withUnsafeTemporaryAllocation(of: nt_lookup.self, capacity: Self.inFlight) { (lookups) throws(DatabaseError) in
      guard let lookups = lookups.baseAddress else { return }
      var pages = source.pages
      // Then the misses that are waited for together are the disk's.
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
          for i in 0..<count where lookups[i].state == NT_ON_ITS_WAY { source.readSoon(lookups[i].id, count: 1) }
        }
        nt_find_records(&pages, lookups, count)
        if isLarge { requestValues(of: UnsafeBufferPointer(start: lookups, count: count)) }
        for i in 0..<count { values[start &+ i] = try answer(to: lookups[i], keys[start &+ i]) }
        start &+= count
      }
    }
  }

  /// Asks the disk for all overflow values of a group before the first is read.
  @inline(never) private func requestValues(of lookups: UnsafeBufferPointer<nt_lookup>) {
    for lookup in lookups where lookup.state == NT_ON_ITS_WAY {
      let answer = value(of: lookup)
      guard answer.count == QuickAnswer.elsewhere, let run = answer.start.map({ OverflowReference($0) }),
        let pages = source.pageCount(of: run)
      else { continue }
      source.readSoon(run.first, count: pages)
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

  @inline(__always) private func answer(
    to lookup: nt_lookup, _ key: UnsafeRawBufferPointer
  ) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    if _fastPath(lookup.state == NT_ON_ITS_WAY) {
      let answer = value(of: lookup)
      if _fastPath(answer.count >= 0), let start = answer.start {
        // Its other end: whoever reads the values in turn would wait for each.
        nt_prefetch(start + answer.count - 8)
        nt_prefetch(start + answer.count - 1)
        return UnsafeRawBufferPointer(start: start, count: answer.count)
      }
      return try rest(of: answer, key)
    }
    if lookup.state == NT_MISSING { return nil }
    return key.count > source.keyMax ? try getLong(key) : try getChecked(key)
  }

  // MARK: Steps of both

  @inline(__always) private func beginsWithPrefix(_ key: UnsafeRawPointer, _ length: Int) -> Bool {
    prefixLength <= length && equalBytes(prefix, key, prefixLength)
  }

  /// At the root.
  @inline(__always) func lookup(of key: UnsafeRawPointer, _ length: Int) -> nt_lookup {
    nt_lookup(
      key: key, page: source.address(root.page), head: 0, length: UInt32(truncatingIfNeeded: length), id: root.page,
      state: NT_ON_ITS_WAY, place: 0)
  }

  /// Sends a lookup on that met a separator with the key's head: to a page of `level`.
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

  /// The value of a record whose head is the key's, or the reference to it; unusual where another key has that head.
  @inline(__always) private func value(of lookup: nt_lookup) -> QuickAnswer {
    let record = Int(lookup.place)
    let entry = lookup.page + record
    let length = Int(lookup.length)
    let rest = length &- LeafPage(lookup.page).prefixLength
    let tail = rest > 8 ? rest &- 8 : 0
    let field = entry.u16(2)
    let isElsewhere = field & overflowFlag != 0
    let stored = isElsewhere ? overflowReferenceSize : field
    guard _fastPath(entry.u16(0) == rest && record &+ 4 &+ tail &+ stored <= source.pageSize)
    else { return QuickAnswer(QuickAnswer.unusual) }
    if tail > 0, !equalBytes(lookup.key + (length &- tail), entry + 4, tail) { return QuickAnswer(QuickAnswer.unusual) }
    return QuickAnswer(entry + 4 + tail, isElsewhere ? QuickAnswer.elsewhere : field)
  }
}

extension PageSource {
  /// As the steps in C want it.
  @inline(__always) var pages: nt_pages {
    nt_pages(
      base: base, verified: verified?.bits, shift: shift, limit: limit, size: UInt32(truncatingIfNeeded: pageSize))
  }
}
