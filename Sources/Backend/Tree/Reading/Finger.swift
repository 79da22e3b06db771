// Finger search: a lookup that begins where the reader's last one has ended, for keys that come in order.
//
// It tries the expected entry, then searches the leaf, and only then descends. No fence keys are known here. So it
// compares the leaf's prefix, and takes a key for missing only if it lies between two entries.

import CDescent
import CNeedletail

/// A reader's state for one tree.
struct Finger {
  /// The last lookup's tree. Assembling that anew would be a fifth of a get's instructions.
  var tree: nt_pages
  /// The root for which `tree` is valid, or -1.
  var preparedRoot = -1
  /// The finger is in use while this is negative. Lookups near their predecessors count it down from `pause`.
  var wait = 0
  /// The last descent's place in its lowest branch.
  fileprivate var reference = 0
  /// The root above `leaf`, or 0 if there is no leaf.
  var root: PageID = 0
  /// Whether a leaf that no key is known to need may be read. It must not come from disk.
  var touchesAhead = false
  fileprivate var path: InlineArray<24, nt_path_step>
  fileprivate var leaf: LeafPage
  /// The last key's entry, and the expected distance to the next one.
  fileprivate var entry = 0
  fileprivate var stride = 0
  fileprivate var pause = 0
  /// Each lookup without a descent earns one. A descent or a turn pays two.
  fileprivate var credit = 0
  fileprivate var ahead: LeafAhead

  init(_ tree: nt_pages) {
    (self.tree, leaf, ahead) = (tree, LeafPage(tree.base), LeafAhead(tree.base))
    path = InlineArray(repeating: nt_path_step(page: tree.base, index: 0))
  }
}

/// These methods require that `tree` is prepared. Their keys and results are those of `PreparedTree`.
extension UnsafeMutablePointer<Finger> {
  @inline(__always) var isInUse: Bool { pointee.wait < 0 }

  // A stored property always has a pointer.
  @inline(__always) private var tree: PreparedTree { PreparedTree(pointer(to: \.tree).unsafelyUnwrapped) }
  @inline(__always) private var path: TreePath {
    UnsafeMutableRawPointer(pointer(to: \.path).unsafelyUnwrapped).assumingMemoryBound(to: nt_path_step.self)
  }
  @inline(__always) private var depth: Int { Int(pointee.tree.level) }
  @inline(__always) private var direction: Int { pointee.stride < 0 ? -1 : 1 }

  @inline(__always) func get(_ key: nt_span) -> nt_span { isInUse ? getNearby(key) : getFromRoot(key) }

  /// Fills `path`, and returns the key's leaf and its index there.
  @inline(__always) func seek(_ key: nt_span, _ path: TreePath) -> nt_span {
    guard !isInUse else { return seekNearby(key, path) }
    let (leaf, place) = tree.locate(key, path)
    watch(path)
    return nt_span(start: leaf.page, count: place.index)
  }

  /// Replaces the keys with their results. Descents and long strides of the finger cost extra, because the batch could have
  /// overlapped their cache misses.
  @inline(__always) func get(_ spans: UnsafeMutablePointer<nt_span>, count: Int) {
    var done = 0
    while isInUse, done < count {
      let credit = pointee.credit
      if _fastPath(spans[done].count > 0) { spans[done] = getNearby(spans[done]) }
      if _slowPath(pointee.credit < credit || abs(pointee.stride) > 4), isInUse { pay() }
      done &+= 1
    }
    guard done < count else { return }
    let repeats = tree.get(spans + done, count: count &- done)
    if depth > 0 { pointee.wait &-= repeats &* (count &- done) / 2 }
  }

  // MARK: Whether to use the finger

  @inline(never) private func getFromRoot(_ key: nt_span) -> nt_span {
    // The descent overwrites the path.
    pointee.root = 0
    return tree.get(key, path) { watch(path) }
  }

  /// Counts a descent to the same leaf as the last one, or to a neighbour.
  @inline(__always) private func watch(_ path: TreePath) {
    guard depth > 0 else { return }
    let reference = Int(bitPattern: path[depth &- 1].page) &+ path[depth &- 1].index
    pointee.wait &-= UInt(bitPattern: reference &+ 1 &- pointee.reference) <= 2 ? 1 : 0
    pointee.reference = reference
  }

  @inline(__always) private func earn() { if pointee.credit < 16 { pointee.credit &+= 1 } else { pointee.pause = 0 } }

  /// Random gets in a small tree often meet the same leaf. So each failure doubles the wait for the next attempt.
  private func pay() {
    pointee.credit &-= 2
    guard pointee.credit < -4 else { return }
    pointee.pause = Swift.min(2 &* pointee.pause &+ 1, 255)
    (pointee.wait, pointee.credit) = (pointee.pause, 0)
  }

  // MARK: Moving

  @inline(never) private func getNearby(_ key: nt_span) -> nt_span {
    let place = find(key)
    guard _fastPath(place.found) else { return nt_span(code: Swift.min(place.index, NT_MISSING)) }
    return tree.value(of: pointee.leaf, place.index)
  }

  @inline(never) private func seekNearby(_ key: nt_span, _ path: TreePath) -> nt_span {
    let place = find(key)
    for step in 0..<depth { path[step] = self.path[step] }
    return nt_span(start: pointee.leaf.page, count: place.index)
  }

  @inline(__always) private func find(_ key: nt_span) -> LeafPage.Place {
    // A comparison of long keys would wait for each of their cache lines in turn.
    if _slowPath(key.count > 128) { for line in 1..<5 { nt_prefetch(key.bytes + 64 &* line) } }
    guard _fastPath(pointee.root == pointee.tree.root) else { return descend(to: key) }
    let expected = pointee.entry &+ pointee.stride
    return _fastPath(isEntry(key, pointee.leaf, expected)) ? rest(at: (expected, true)) : move(to: key)
  }

  @inline(__always) private func hasPrefix(_ key: nt_span, of leaf: LeafPage) -> Bool {
    leaf.hasPrefix(of: key.bytes, key.count) || mutant(.fingerIgnoresPrefix) && leaf.prefixLength <= key.count
  }

  @inline(__always) private func isEntry(_ key: nt_span, _ leaf: LeafPage, _ i: Int) -> Bool {
    UInt(bitPattern: i) < UInt(bitPattern: leaf.count) && hasPrefix(key, of: leaf)
      && leaf.has(key.bytes, key.count, at: i, pageSize: pointee.tree.size)
  }

  /// After a missing key, the finger rests on the entry that it has passed.
  @inline(__always) private func rest(at place: LeafPage.Place) -> LeafPage.Place {
    pointee.entry = place.found || pointee.stride < 0 ? place.index : place.index &- 1
    earn()
    pointee.ahead.request(shareOf: place.index)
    return place
  }

  /// For a key that is not the expected entry of the leaf.
  @inline(never) private func move(to key: nt_span) -> LeafPage.Place {
    if let entry = stepToNeighbour(key) { return rest(at: (entry, true)) }
    let leaf = pointee.leaf
    guard hasPrefix(key, of: leaf) else { return descend(to: key) }
    let place = leaf.search(key.bytes, key.count, near: pointee.entry, pageSize: pointee.tree.size)
    guard place.found || place.index > 0 && place.index < leaf.count || mutant(.fingerTrustsEndOfLeaf) else {
      return descend(to: key)
    }
    if place.found {
      let before = exchange(&pointee.stride, with: place.index &- pointee.entry)
      // Random keys in one leaf turn back two times in three, and are faster by their tags.
      if before &* pointee.stride < 0 { pay() }
      if (before < 0) != (pointee.stride < 0) { lookAhead() }
    }
    return rest(at: place)
  }

  /// Moves to the next leaf if the key is its expected entry, and returns that.
  @inline(__always) private func stepToNeighbour(_ key: nt_span) -> Int? {
    let (beyond, count) = (pointee.entry &+ (pointee.stride == 0 ? 1 : pointee.stride), pointee.leaf.count)
    guard beyond < 0 || beyond >= count, let id = neighbour(direction), mayTouch(id),
      let next = tree.leaf(at: address(id), for: key)
    else { return nil }
    let entry = direction < 0 ? beyond &+ next.count : beyond &- count
    guard isEntry(key, next, entry) else { return nil }
    path[depth &- 1].index &+= direction
    pointee.leaf = next
    lookAhead()
    return entry
  }

  @inline(never) private func descend(to key: nt_span) -> LeafPage.Place {
    pay()
    let (leaf, place) = tree.locate(key, path)
    (pointee.leaf, pointee.root) = (leaf, place.index >= 0 && depth > 0 ? pointee.tree.root : 0)
    guard pointee.root != 0 else { return place }
    if pointee.stride == 0 { pointee.stride = 1 }
    pointee.entry = place.found || pointee.stride < 0 ? place.index : place.index &- 1
    lookAhead()
    return place
  }

  // MARK: The next leaf

  @inline(__always) private func address(_ id: PageID) -> UnsafeRawPointer {
    pointee.tree.base + Int(id) &* pointee.tree.size
  }

  /// The leaf at that distance, if the same branch has it.
  @inline(__always) private func neighbour(_ distance: Int) -> PageID? {
    let id = path[depth &- 1].child(at: distance)
    return id < pointee.tree.limit ? id : nil
  }

  @inline(__always) private func mayTouch(_ id: PageID) -> Bool {
    pointee.touchesAhead && pointee.tree.verified.map { VerifiedPages(bits: $0).contains(id) } != false
  }

  /// Chooses what the lookups in this leaf prefetch.
  private func lookAhead() {
    guard let next = neighbour(direction) else { return pointee.ahead = LeafAhead(pointee.leaf.page) }
    let later = neighbour(2 &* direction) ?? next
    for line in 0..<4 {
      nt_prefetch(address(next) + 64 &* line)
      nt_prefetch(address(later) + 64 &* line)
    }
    pointee.ahead = LeafAhead(LeafPage(address(next)), pageSize: pointee.tree.size, steps: pointee.leaf.count) {
      mayTouch(next)
    }
  }
}
