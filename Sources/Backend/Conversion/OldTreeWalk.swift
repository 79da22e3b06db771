// Visits the entries of a file of versions 1 to 3 in key order, and verifies each page before it uses any of it.
//
// Levels decrease and no page is accepted twice, so a walk ends on any file. Its memory is three pages for each level,
// a bit for each page of the file, and the longest value.

import CNeedletail
import Glibc

/// `Failure` is what the caller's closures throw to end the walk.
final class OldTreeWalk<Failure: Error> {
  /// An entry as the tree stores it, and as its user sees it. They differ for a long key: see `LongKeys`.
  struct Entry {
    let storedKey: UnsafeRawBufferPointer
    let storedValue: UnsafeRawBufferPointer
    var key: UnsafeRawBufferPointer
    var value: UnsafeRawBufferPointer
  }

  typealias Body = (_ tree: Int, Entry) throws(Failure) -> Void
  /// Gets the first page of a damaged subtree or entry, which is skipped if this returns.
  typealias Damage = (_ tree: Int, _ page: PageID, _ entries: UInt64, DatabaseError) throws(Failure) -> Void

  private let descriptor: Int32
  private let checkpoint: OldCheckpoint
  private let live: Bitmap?
  private let damage: Damage
  private let pageSize: Int
  private let keyMax: Int
  /// For each level: the page, and room for two of its keys.
  private let levels: UnsafeMutableRawPointer
  // The checks of exclusivity would run for each entry, and the closures have no access to the walk.
  @exclusivity(unchecked) private(set) var reached: Bitmap
  @exclusivity(unchecked) private var run = UnsafeMutableRawBufferPointer(start: nil, count: 0)
  /// The tree's last long key, in the first `longLength` bytes.
  @exclusivity(unchecked) private var long = UnsafeMutableRawBufferPointer(start: nil, count: 0)
  @exclusivity(unchecked) private var longLength = 0
  @exclusivity(unchecked) private var tree = 0
  @exclusivity(unchecked) private var found = CheckReport.Tree(name: "")

  /// `live`: the pages in use, if the bitmap is to be trusted.
  init(_ descriptor: Int32, _ checkpoint: OldCheckpoint, live: Bitmap?, damage: @escaping Damage) {
    (self.descriptor, self.checkpoint, self.live, self.damage) = (descriptor, checkpoint, live, damage)
    (pageSize, keyMax) = (checkpoint.pageSize, PageGeometry.keyMax(pageSize: checkpoint.pageSize))
    levels = .allocate(byteCount: 3 * pageSize * (1 + (checkpoint.trees.map(\.level).max() ?? 0)), alignment: 16)
    reached = Bitmap(count: min(checkpoint.pages, max(0, Int(nt_file_size(descriptor))) / pageSize))
  }

  deinit {
    levels.deallocate()
    run.deallocate()
    long.deallocate()
  }

  @discardableResult func visit(tree: Int, _ body: Body) throws(Failure) -> CheckReport.Tree {
    let top = checkpoint.trees[tree]
    (self.tree, longLength) = (tree, 0)
    found = CheckReport.Tree(name: top.name, levels: top.root == 0 ? 0 : top.level + 1)
    guard top.root != 0 else { return found }
    try visit(top.root, at: OldPage.Place(level: top.level, entries: top.entries, newest: checkpoint.transaction), body)
    return found
  }

  private func visit(_ id: PageID, at place: OldPage.Place, _ body: Body) throws(Failure) {
    let bytes = levels + 3 * pageSize * place.level
    let page: OldPage
    do throws(DatabaseError) {
      try checkpoint.read(id, count: pageSize, descriptor, into: bytes)
      page = OldPage(bytes, level: place.level, pageSize: pageSize)
      if let reason = page.fault(tree: tree, at: place, keyMax: keyMax, buffer: bytes + pageSize) {
        throw .corrupt(page: id, reason: reason)
      }
      try reach(id, count: 1)
    } catch {
      return try damage(tree, id, place.entries, error)
    }
    found.usedBytes += UInt64(page.usedBytes)
    guard place.level > 0 else { return try visit(leaf: page, PageHeader(bytes), keyBuffer: bytes + pageSize, body) }
    found.branchPages += 1
    var below = OldPage.Place(
      level: place.level - 1, entries: 0, newest: PageHeader(bytes).transaction, high: place.low)
    var requested = 0
    for i in 0...page.count {
      while requested <= min(page.count, i + (2 << 20) / pageSize) { requested += request(childOf: page, requested) }
      below.low = below.high
      below.high = i < page.count ? page.key(i, in: bytes + pageSize * (1 + i % 2)) : place.high
      below.entries = page.entries(under: i)
      try visit(page.child(i), at: below, body)
    }
  }

  private func visit(leaf: OldPage, _ header: PageHeader, keyBuffer: UnsafeMutableRawPointer, _ body: Body)
    throws(Failure)
  {
    found.leafPages += 1
    found.entries += UInt64(leaf.count)
    for i in 0..<leaf.count {
      if case .run(let first, _, let length) = leaf.value(i) { request(first, bytes: 32 + Int(min(length, 1 << 16))) }
    }
    for i in 0..<leaf.count {
      let key = leaf.key(i, in: keyBuffer)
      var (entry, page): (Entry, PageID)
      page = header.id
      do throws(DatabaseError) {
        let value: UnsafeRawBufferPointer
        switch leaf.value(i) {
        case .inline(let bytes): value = bytes
        case .run(let first, let crc, let length):
          page = first
          value = try readRun(first, crc: crc, length: length, newest: header.transaction)
        }
        entry = Entry(storedKey: key, storedValue: value, key: key, value: value)
        if key.count > keyMax { try joinLongKey(&entry, leaf: header.id) }
      } catch {
        try damage(tree, page, 1, error)
        continue
      }
      try body(tree, entry)
    }
  }

  /// A run has a page's header, whose checksum covers only the header. It may name another tree.
  private func readRun(
    _ first: PageID, crc: UInt32, length: UInt64, newest: UInt64
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    guard length <= Int32.max else { throw .corrupt(page: first, reason: .pageOutOfFile) }
    let (count, header) = (Int(length), try Self.reserve(32, in: &run))
    try checkpoint.read(first, count: 32, descriptor, into: header)
    let pages = (32 + count + pageSize - 1) / pageSize
    guard PageHeader(header).type == 3 else { throw .corrupt(page: first, reason: .kind) }
    guard UnsafeRawPointer(header).u32(24) == pages else { throw .corrupt(page: first, reason: .bounds) }
    guard PageHeader(header).transaction <= newest else { throw .corrupt(page: first, reason: .transaction) }
    try reach(first, count: pages)
    found.overflowPages += UInt64(pages)
    let value = try Self.reserve(count, in: &run)
    guard try readFully(descriptor, value, count: count, at: Int(first) * pageSize + 32),
      nt_crc32c(0, value, count) == crc
    else { throw .corrupt(page: first, reason: .checksum) }
    return UnsafeRawBufferPointer(start: value, count: count)
  }

  /// Also verifies that whole keys ascend as their labels do.
  private func joinLongKey(_ entry: inout Entry, leaf: PageID) throws(DatabaseError) {
    guard let key = entry.key.baseAddress, let value = entry.value.baseAddress, entry.value.count > 4,
      1...min(entry.value.count - 4, longKeyMax) ~= Int(value.u32(0)), 1 ..< .max ~= key.u64(keyMax)
    else { throw .corrupt(page: leaf, reason: .bounds) }
    let length = Int(value.u32(0))
    if longLength > 0, let last = long.baseAddress, memcmp(last, key, keyMax) == 0 {
      let lastRest = UnsafeRawBufferPointer(start: last + keyMax, count: longLength - keyMax)
      guard compareKeys(lastRest, .init(start: value + 4, count: length)) < 0 else {
        throw .corrupt(page: leaf, reason: .order)
      }
    }
    let whole = try Self.reserve(keyMax + length, in: &long)
    whole.copyMemory(from: key, byteCount: keyMax)
    (whole + keyMax).copyMemory(from: value + 4, byteCount: length)
    longLength = keyMax + length
    (entry.key, entry.value) = (.init(start: whole, count: longLength), .init(rebasing: entry.value[(4 + length)...]))
  }

  private func reach(_ first: PageID, count: Int) throws(DatabaseError) {
    guard Int(first) + count <= reached.count else { throw .corrupt(page: first, reason: .pageOutOfFile) }
    for page in Int(first)..<Int(first) + count {
      guard !reached.contains(page) else { throw .corrupt(page: PageID(page), reason: .sharedPage) }
      guard live?.contains(page) != false else { throw .corrupt(page: PageID(page), reason: .freePage) }
      reached.insert(page)
    }
  }

  /// Returns at least `count` bytes. If the buffer grows, it loses its contents.
  private static func reserve(
    _ count: Int, in buffer: inout UnsafeMutableRawBufferPointer
  ) throws(DatabaseError) -> UnsafeMutableRawPointer {
    if let start = buffer.baseAddress, count <= buffer.count { return start }
    let start = try Allocation.heap(count)
    buffer.deallocate()
    buffer = UnsafeMutableRawBufferPointer(start: start, count: count)
    return start
  }

  // MARK: Reading ahead

  /// Requests child `i` and those that follow it in the file too, and returns their number. The pages of an aged tree
  /// are scattered, so the kernel cannot guess them.
  private func request(childOf branch: OldPage, _ i: Int) -> Int {
    var count = 1
    while i + count <= branch.count, count * pageSize < 128 << 10,
      branch.child(i + count) == branch.child(i) &+ PageID(count)
    {
      count += 1
    }
    request(branch.child(i), bytes: count * pageSize)
    return count
  }

  private func request(_ first: PageID, bytes: Int) {
    posix_fadvise(descriptor, off_t(Int(first) * pageSize), off_t(bytes), POSIX_FADV_WILLNEED)
  }
}
