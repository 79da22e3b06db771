// The fast path of gets and seeks: it prepares the tree for `PreparedTree` and `Finger`, and times some lookups.
//
// It handles a published tree with intact pages. Other cases fall back to `TreeView.getChecked` or `Cursor.seekChecked`,
// which repeat the descent and report every error.

import CDescent
import CNeedletail

extension TreeView {
  /// The tree as lookups.h takes it. Requires a known prefix. A view without a finger may serve several threads, and so
  /// leaves verification, which uses the meter, to the checked path.
  ///
  /// It is not stored here, because a C structure inside `Tree` would change the lifetime rules for the code that uses it.
  @inline(__always) var pages: nt_pages {
    nt_pages(
      base: source.base, shift: source.shift, size: source.pageSize, verified: source.verified?.bits, prefix: prefix,
      prefix_length: prefixLength, root: root.page, level: UInt32(truncatingIfNeeded: root.level), limit: source.limit,
      verify: { verifyForDescent($0, BranchPage($1), child: $2) },
      context: finger == nil ? nil : UnsafeMutableRawPointer(source.meter?.state))
  }

  /// The finger, if it is prepared for this tree and the next lookup is not to be timed.
  @inline(__always) private var readyFinger: UnsafeMutablePointer<Finger>? {
    guard let finger, _fastPath(finger.pointee.preparedRoot == Int(root.page)),
      source.meter?.shouldTime(reads: 1) != true
    else { return nil }
    return finger
  }

  /// Runs lookups that have no `readyFinger`. The meter sends about one in a hundred here, and all of a cold reader.
  @inline(__always) private func prepareAndTime(
    reads: Int, withFinger: (UnsafeMutablePointer<Finger>) -> UnsafeRawPointer?,
    without: (PreparedTree) -> UnsafeRawPointer?
  ) {
    let start = source.meter?.shouldTime(reads: reads) == true ? nt_rough_nanoseconds() : nil
    let value: UnsafeRawPointer?
    if let finger {
      (finger.pointee.tree, finger.pointee.preparedRoot) = (pages, Int(root.page))
      finger.pointee.touchesAhead = !source.isCold && !source.isLargerThanMemory
      value = withFinger(finger)
    } else {
      value = withUnsafePointer(to: pages, without)
    }
    guard let start, let meter = source.meter else { return }
    let offset = value.map { $0 - source.base }
    if meter.endTiming(start, reads: reads, at: offset) == .fast, meter.isCold, let offset { meter.noteUse(of: offset) }
  }

  /// Whether the fast descent can take this key in this tree.
  @inline(__always) func isFast(_ key: UnsafeRawBufferPointer) -> Bool {
    _fastPath(UInt(bitPattern: key.count &- 1) < UInt(bitPattern: source.keyMax)) && _fastPath(prefixLength >= 0)
  }

  /// A value, or a code for `finish`. Does not throw on purpose: a function that can build errors spills registers to do
  /// so.
  @inline(__always) func lookUp(_ key: UnsafeRawBufferPointer) -> nt_span { fastGet(nt_span(key)) ?? slowGet(key) }

  /// The usual case of `lookUp`, and otherwise nil. It accepts any length.
  @inline(__always) func fastGet(_ key: nt_span) -> nt_span? {
    _fastPath(UInt(bitPattern: key.count &- 1) < UInt(bitPattern: source.keyMax)) ? readyFinger?.get(key) : nil
  }

  @inline(never) func slowGet(_ key: UnsafeRawBufferPointer) -> nt_span {
    var result = nt_span(code: NT_UNUSUAL)
    guard isFast(key) else { return result }
    prepareAndTime(reads: 1) {
      result = $0.get(nt_span(key))
      return result.start
    } without: {
      result = $0.get(nt_span(key), nil) {}
      return result.start
    }
    return result
  }

  /// Fills `path` for a key that `isFast`. Returns its leaf and its index there, or a code. Swift would copy the view to
  /// call a method of it.
  @inline(__always) static func seek(_ key: nt_span, _ path: TreePath, in view: UnsafePointer<TreeView>) -> nt_span {
    view.pointee.readyFinger?.seek(key, path) ?? slowSeek(key, path, view)
  }

  @inline(never)
  private static func slowSeek(_ key: nt_span, _ path: TreePath, _ view: UnsafePointer<TreeView>) -> nt_span {
    var result = nt_span(code: NT_UNUSUAL)
    view.pointee.prepareAndTime(reads: 1) {
      result = $0.seek(key, path)
      return nil
    } without: {
      let (leaf, place) = $0.locate(key, path)
      result = nt_span(start: leaf.page, count: place.index)
      return nil
    }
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
    return try source.overflowValue(OverflowReference(reference))
  }

  // MARK: Many keys

  /// Stores the value of each key, or nil, in `values`. The cache misses of up to 16 lookups overlap. For a cold
  /// reader, the disk reads overlap instead.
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
      prepareAndTime(reads: count) {
        $0.get(results, count: count)
        return nil
      } without: {
        _ = $0.get(results, count: count)
        return nil
      }
      for i in 0..<count {
        if _slowPath(results[i].count < NT_MISSING), i > 0, source.isCold { return i }
        values[i] = try finish(results[i], keys[i])
      }
      return count
    }
  }
}

/// Verifies a page where the fast descent meets it. The checked path reports a failure. It also takes over from a lookup
/// that is being timed, because the meter must not count a miss twice.
private func verifyForDescent(_ pages: PreparedTree, _ branch: BranchPage, child: Int) -> Bool {
  guard let bits = pages.pointee.verified, let context = pages.pointee.context else { return false }
  let meter = MissMeter(state: context.assumingMemoryBound(to: MissMeter.State.self))
  guard !meter.isCold, !meter.shouldTime(reads: 0) else { return false }
  let verified = VerifiedPages(bits: bits)
  let source = PageSource(
    base: pages.pointee.base, shift: pages.pointee.shift, pageSize: pages.pointee.size, limit: pages.pointee.limit,
    verified: verified, scratch: nil, meter: meter)
  return (try? source.verify(child: child, of: branch, level: branch.level &- 1, verified)) != nil
}
