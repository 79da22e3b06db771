// A batched get whose pages may be on disk. All lookups advance one level at a time, and request that level's pages
// together. So a batch waits for the disk about once for each level, instead of once for each key.
//
// This only loads pages. The usual lookups then find the results, and report any corruption.

import CNeedletail

extension TreeView {
  typealias Keys = UnsafeBufferPointer<UnsafeRawBufferPointer>

  /// Gets at least the first of the keys, and returns how many. Sets `isTooLarge` if their values may not fit in memory.
  @inline(never)
  func getCold(_ keys: Keys, into values: UnsafeMutablePointer<UnsafeRawBufferPointer?>, isTooLarge: inout Bool)
    throws(DatabaseError) -> Int
  {
    let some = Keys(rebasing: keys.prefix(source.windowPages))
    let count = request(some, valuePages: source.valuePagesMax)
    if count < some.count { isTooLarge = true }
    guard count > 0 else {
      values[0] = try get(keys[0])
      return 1
    }
    let loaded = TreeView(source: source.unmetered, root: root)
    for i in 0..<count {
      // A long key may need the runs of other keys with the same first bytes.
      values[i] =
        try keys[i].count > source.keyMax
        ? get(keys[i]) : source.waiting { () throws(DatabaseError) in try loaded.get(keys[i]) }
    }
    return count
  }

  /// The same as `request(_:valuePages:)`.
  @discardableResult package func request(_ keys: [UnsafeRawBufferPointer], valueBytes: Int) -> Int {
    keys.withUnsafeBufferPointer { $0.isEmpty ? 0 : request($0, valuePages: valueBytes >> Int(source.shift)) }
  }

  /// Requests the keys' leaves, and waits for the branches above them. With `valuePages`, it waits for the leaves too, and
  /// requests their large values. Returns the number of keys that it has covered before their values exceeded that.
  @discardableResult func request(_ keys: Keys, valuePages: Int) -> Int {
    var requests = BatchRequests(source)
    defer { requests.finish() }
    let source = source.unmetered
    guard root.page != 0, root.level < depthLimit, let top = try? source.root(root) else { return keys.count }
    var ways = keys.map { way(of: $0, from: top) }
    requests.add(root.page)
    for level in (0..<Int(root.level)).reversed() {
      for i in ways.indices {
        if let id = requests.timing({ ways[i]?.step(source, toLevel: level) }) {
          requests.add(id)
        } else {
          ways[i] = nil
        }
      }
      requests.submit(renews: level == 0)
    }
    guard valuePages > 0 else { return keys.count }
    defer { requests.submit(renews: true) }
    var room = valuePages
    for i in ways.indices {
      guard let way = ways[i] else { continue }
      let run = requests.timing { way.run(source) }
      noteUse(of: way)
      guard let run else { continue }
      guard run.pages <= room else { return i }
      requests.add(run.first, count: run.pages)
      room -= run.pages
    }
    return keys.count
  }

  private func noteUse(of way: Way) {
    guard source.scratch == nil, let leaf = way.child.map(BranchPage(way.page).child), leaf < source.limit else {
      return
    }
    source.meter?.noteUse(of: source.address(leaf) - source.base, below: way.page - source.base)
  }

  private func way(of key: UnsafeRawBufferPointer, from top: UnsafeRawPointer) -> Way? {
    // A long key lies near its first bytes.
    let length = min(key.count, source.keyMax)
    guard let bytes = key.baseAddress, length > 0, (try? hasTreePrefix(top, bytes, length)) == true else { return nil }
    return Way(key: bytes, length: length, page: top)
  }
}

extension PageSource {
  /// How many keys to pass to a batched get at a time, for a caller that would choose `warm` for cached pages.
  @inline(__always) func batchSize(warm: Int) -> Int { isCold ? max(warm, windowPages) : warm }
}

/// The pages of a batch, which must all be cached at the same time.
private struct BatchRequests {
  private static var renewalsMax: Int { 3 }
  /// The time for requesting a cached page.
  private static var request_ns: Int { 2_000 }

  private var requests: PageRequests
  private let source: PageSource
  private var longestWait_ns = 0
  private var runs: [(first: PageID, count: Int)] = []
  private var submitted = 0
  /// Near the root, many keys share a page.
  private var recent = InlineArray<256, PageID>(repeating: 0)

  init(_ source: PageSource) { (requests, self.source) = (PageRequests(source), source) }

  mutating func add(_ first: PageID, count: Int = 1) {
    guard exchange(&recent[Int(first % 256)], with: first) != first else { return }
    runs.append((first, count))
    // The lookups that verify these pages have no meter.
    if first < source.limit, source.verified?.contains(first) == false { source.noteFirstUse(pages: count) }
  }

  /// In a full cache, the new pages evict some of the batch's other pages, each of which would then be read alone.
  /// `renews` repeats all requests while that is expected to save time.
  mutating func submit(renews: Bool) {
    var first = exchange(&submitted, with: runs.count)
    guard first < runs.count else { return }
    defer { requests.finish() }
    for _ in 0...Self.renewalsMax {
      let before = renews ? ThreadReads() : nil
      for run in runs[first...] { requests.add(run.first, count: run.count) }
      requests.submit()
      guard let before, isRenewalDue(afterReading: ThreadReads().bytes - before.bytes) else { return }
      first = 0
    }
  }

  private func isRenewalDue(afterReading bytes: Int) -> Bool {
    let evicted = Double(runs.reduce(0) { $0 + $1.count }) * Double(bytes) / Double(MemoryLimit.bytes)
    return (evicted - 1) * Double(source.meter?.latency_ns ?? 0) > Double(runs.count * Self.request_ns)
  }

  /// Runs a read of a requested page. The longest stands for the disk's latency.
  @inline(__always) mutating func timing<R>(_ read: () -> R) -> R {
    let start = nt_rough_nanoseconds()
    defer {
      let took_ns = nt_rough_nanoseconds() &- start
      longestWait_ns = max(longestWait_ns, took_ns)
      source.meter?.noteWait(took_ns)
    }
    return read()
  }

  func finish() { if longestWait_ns >= MissPolicy.slow_ns { source.meter?.noteLatency(longestWait_ns) } }
}

/// How far one lookup has come.
private struct Way {
  let key: UnsafeRawPointer
  let length: Int
  var page: UnsafeRawPointer
  /// The child of `page` that has been requested. Nil at the root.
  var child: Int?

  /// Waits for the requested branch, and returns its child for the key. Nil if the branch is corrupt.
  mutating func step(_ source: PageSource, toLevel level: Int) -> PageID? {
    guard let branch = enter(source, level: level + 1).map(BranchPage.init),
      let index = branch.checkedChildIndex(key, length, pageSize: source.pageSize)
    else { return nil }
    (page, child) = (branch.page, index)
    return branch.child(index)
  }

  /// Waits for the requested leaf, and returns the key's overflow run.
  func run(_ source: PageSource) -> (first: PageID, pages: Int, length: Int)? {
    guard let leaf = enter(source, level: 0).map(LeafPage.init), leaf.isWellFormed(pageSize: source.pageSize),
      leaf.prefixLength <= length
    else { return nil }
    let (index, isFound) = leaf.search(key, length, pageSize: source.pageSize)
    return isFound || length == source.keyMax && index < leaf.count ? source.run(index, of: leaf) : nil
  }

  private func enter(_ source: PageSource, level: Int) -> UnsafeRawPointer? {
    guard let child else { return page }
    return try? source.child(BranchPage(page), child, level: level)
  }
}
