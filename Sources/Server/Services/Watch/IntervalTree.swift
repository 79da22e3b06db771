// An interval tree that finds the key ranges covering a key. Nodes are ordered by start key. Each stores the greatest
// end key of its subtree, so that a search skips subtrees that end too early.
//
// Clients choose the intervals and their order, so the tree is balanced (AVL), and no operation recurses. The nodes are
// stored in one array and refer to each other by index.

struct IntervalTree {
  private static let none = -1
  /// A taller tree would need more nodes than an Int32 can count.
  private static let heightMax = 46

  private struct Node {
    /// Nil in a free node, whose `left` is the next free node.
    var interval: WatchedInterval?
    /// The bounds point into `interval`, which keeps them alive. A nil `end` is unbounded.
    var begin: UnsafeRawBufferPointer
    var end: UnsafeRawBufferPointer?
    /// The greatest end in this subtree. Nil is unbounded.
    var maxEnd: UnsafeRawBufferPointer?
    var left = IntervalTree.none
    var right = IntervalTree.none
    var height = 1

    init(_ interval: WatchedInterval) {
      self.interval = interval
      begin = interval.keys.begin
      end = interval.keys.end
      maxEnd = end
    }

    mutating func extend(_ end: UnsafeRawBufferPointer?) {
      guard let mine = maxEnd else { return }
      guard let end else { return maxEnd = nil }
      if WatchedKeys.compare(end, mine) > 0 { maxEnd = end }
    }
  }

  private var nodes: [Node] = []
  private var root = none
  private var firstFree = none
  private(set) var count = 0
  /// The path from the root to the node being changed.
  private var way: [Int] = []

  /// The number of nodes on the longest path: at most 1.44 · log₂(count + 2).
  var height: Int { height(root) }

  private func height(_ place: Int) -> Int { place < 0 ? 0 : nodes[place].height }

  // MARK: Changes

  /// The interval with exactly these keys. O(log n).
  mutating func findOrInsert(_ keys: WatchedKeys) -> WatchedInterval {
    if let found = find(keys) { return found }
    let made = WatchedInterval(keys)
    let place = add(Node(made))
    guard let parent = way.last else {
      root = place
      return made
    }
    if isBefore(keys, parent) { nodes[parent].left = place } else { nodes[parent].right = place }
    settle()
    return made
  }

  /// Removes the interval with exactly these keys, if present. O(log n).
  mutating func remove(_ keys: WatchedKeys) {
    guard find(keys) != nil, var place = way.last else { return }
    if nodes[place].left >= 0, nodes[place].right >= 0 {
      // Replace the interval with its in-order successor, which has no left child.
      let emptied = place
      place = nodes[place].right
      way.append(place)
      while nodes[place].left >= 0 {
        place = nodes[place].left
        way.append(place)
      }
      nodes[emptied].interval = nodes[place].interval
      nodes[emptied].begin = nodes[place].begin
      nodes[emptied].end = nodes[place].end
    }
    way.removeLast()
    replace(place, by: max(nodes[place].left, nodes[place].right))
    free(place)
    settle()
  }

  /// Leaves in `way` the path to the interval, or to the node that would become its parent.
  private mutating func find(_ keys: WatchedKeys) -> WatchedInterval? {
    way.removeAll(keepingCapacity: true)
    var at = root
    while at >= 0, let interval = nodes[at].interval {
      way.append(at)
      let order = WatchedKeys.order(keys, interval.keys)
      if order == 0 { return interval }
      at = order < 0 ? nodes[at].left : nodes[at].right
    }
    return nil
  }

  private func isBefore(_ keys: WatchedKeys, _ place: Int) -> Bool {
    nodes[place].interval.map { WatchedKeys.order(keys, $0.keys) < 0 } ?? false
  }

  private mutating func add(_ node: Node) -> Int {
    count += 1
    guard firstFree >= 0 else {
      nodes.append(node)
      return nodes.count - 1
    }
    let place = firstFree
    firstFree = nodes[place].left
    nodes[place] = node
    return place
  }

  private mutating func free(_ place: Int) {
    count -= 1
    nodes[place].interval = nil
    nodes[place].left = firstFree
    firstFree = place
    guard count == 0 else { return }
    nodes = []
    firstFree = IntervalTree.none
  }

  // MARK: Balance

  /// Replaces the child `place` of the last node in `way`, or the root if `way` is empty.
  private mutating func replace(_ place: Int, by other: Int) {
    guard let parent = way.last else { return root = other }
    if nodes[parent].left == place { nodes[parent].left = other } else { nodes[parent].right = other }
  }

  /// Rebalances the nodes of `way`, bottom up.
  private mutating func settle() {
    while let place = way.popLast() {
      let top = balance(place)
      if top != place { replace(place, by: top) }
    }
  }

  /// Rebalances the subtree at `place` and returns its new root.
  private mutating func balance(_ place: Int) -> Int {
    let (left, right) = (nodes[place].left, nodes[place].right)
    let lean = height(left) - height(right)
    if lean > 1 {
      if height(nodes[left].left) < height(nodes[left].right) { nodes[place].left = rotateLeft(left) }
      return rotateRight(place)
    }
    if lean < -1 {
      if height(nodes[right].right) < height(nodes[right].left) { nodes[place].right = rotateRight(right) }
      return rotateLeft(place)
    }
    update(place)
    return place
  }

  private mutating func rotateLeft(_ place: Int) -> Int {
    let top = nodes[place].right
    nodes[place].right = nodes[top].left
    nodes[top].left = place
    update(place)
    update(top)
    return top
  }

  private mutating func rotateRight(_ place: Int) -> Int {
    let top = nodes[place].left
    nodes[place].left = nodes[top].right
    nodes[top].right = place
    update(place)
    update(top)
    return top
  }

  private mutating func update(_ place: Int) {
    let (left, right) = (nodes[place].left, nodes[place].right)
    nodes[place].height = max(height(left), height(right)) + 1
    nodes[place].maxEnd = nodes[place].end
    if left >= 0 { nodes[place].extend(nodes[left].maxEnd) }
    if right >= 0 { nodes[place].extend(nodes[right].maxEnd) }
  }

  // MARK: Search

  /// Calls `body` with each interval that contains `key`, until it returns false. Returns the number of nodes visited:
  /// O(log n) per interval found, and O(log n) if there is none.
  @discardableResult
  func forEach(covering key: UnsafeRawBufferPointer, _ body: (WatchedInterval) -> Bool) -> Int {
    guard root >= 0 else { return 0 }
    return withUnsafeTemporaryAllocation(of: Int.self, capacity: IntervalTree.heightMax + 1) { waiting in
      waiting[0] = root
      var waitingCount = 1
      var looked = 0
      while waitingCount > 0 {
        waitingCount -= 1
        let place = waiting[waitingCount]
        looked += 1
        if let maxEnd = nodes[place].maxEnd, WatchedKeys.compare(maxEnd, key) <= 0 { continue }
        if nodes[place].left >= 0 {
          waiting[waitingCount] = nodes[place].left
          waitingCount += 1
        }
        // The intervals in the right subtree start even later.
        guard WatchedKeys.compare(nodes[place].begin, key) <= 0 else { continue }
        if nodes[place].right >= 0 {
          waiting[waitingCount] = nodes[place].right
          waitingCount += 1
        }
        if nodes[place].end.map({ WatchedKeys.compare(key, $0) < 0 }) ?? true, let found = nodes[place].interval {
          guard body(found) else { break }
        }
      }
      return looked
    }
  }

  func forEach(_ body: (WatchedInterval) -> Void) {
    for node in nodes { if let interval = node.interval { body(interval) } }
  }
}
