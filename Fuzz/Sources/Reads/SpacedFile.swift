// A database whose leaves lie apart. The address sanitizer cannot see a page's end inside a mapping, but it can watch the gaps.

import Glibc

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct SpacedFile: @unchecked Sendable {
  static let names = [
    "own root", "the first name that is too long for a root", "the second name that is too long for a root",
  ]
  /// Sorted. They have ties, and some are too long for a page.
  static let keys = (0..<240).map { i -> [UInt8] in
    i % 24 == 0 ? [UInt8](repeating: 0x2F, count: 110) + Moments.key(i) : i % 7 == 0 ? [UInt8(i)] : Moments.key(i)
  }.sorted { $0.lexicographicallyPrecedes($1) }
  static let intact = SpacedFile()

  private static let (pageSize, firstLeaf, spacing) = (Moments.pageSize, 512, 8)

  private(set) var store = SimulatedPageStore(capacity: 4 << 20)
  private var leaves: [Int] = []
  private var branches: [Int] = []

  private init() {
    do { for root in try load() { spread(below: root) } } catch { preconditionFailure("no database: \(error)") }
    store.reseal(pageSize: Self.pageSize)
  }

  /// Returns the roots.
  private func load() throws -> [Int] {
    let database = try Database(store: store, path: "fuzz", options: Moments.options)
    defer { database.close() }
    try database.update(.durable) { update in
      for name in Self.names {
        for (i, key) in Self.keys.enumerated() {
          try update.put(key, [UInt8](repeating: UInt8(i), count: i % 25 == 0 ? 700 : i % 20), in: update.tree(name))
        }
      }
    }
    return database.readers.current.pointee.rootList.map { Int($0.page) }.filter { $0 != 0 }
  }

  /// Moves the leaves to free pages. Only a writer would notice.
  private mutating func spread(below id: Int) {
    let branch = BranchPage(page(id))
    branches.append(id)
    for i in 0...branch.count {
      let (child, place) = (Int(branch.child(i)), Self.firstLeaf + leaves.count * Self.spacing)
      precondition(child < Self.firstLeaf - 1 && (place + Self.spacing) * Self.pageSize <= store.size)
      guard branch.level == 1 else {
        spread(below: child)
        continue
      }
      edit(place, copying: child) { MutablePageHeader($0).setID(PageID(place)) }
      edit(id) { BranchEditor($0, pageSize: Self.pageSize).setChild(i, PageID(place)) }
      leaves.append(place)
    }
  }

  private func page(_ id: Int) -> UnsafeRawPointer { store.base + id * Self.pageSize }

  private func edit(_ id: Int, copying source: Int? = nil, _ body: (UnsafeMutableRawPointer) -> Void) {
    var bytes = store.bytes(at: (source ?? id) * Self.pageSize, count: Self.pageSize)
    bytes.withUnsafeMutableBytes { bytes in
      guard let page = bytes.baseAddress else { return }
      body(page)
      MutablePageHeader(page).seal(pageSize: Self.pageSize)
    }
    store.damage(bytes, at: id * Self.pageSize)
  }

  /// A copy with that many changed fields, and with valid checksums.
  func forged(changes: Int, _ input: inout Input) -> SpacedFile {
    var copy = self
    copy.store = store.processCrash()
    var id = leaves[0]
    for _ in 0..<changes {
      if input.bool() { id = input.pick(input.byte() < 240 ? leaves : branches) }
      let offset = min(field(of: id, &input), Self.pageSize - 2)
      let (old, small) = (copy.page(id).u16(offset), Int(input.byte()))
      let value = input.pick([
        small, Self.pageSize - small, old + small - 128, old ^ overflowFlag, Int(input.number(2)),
      ])
      copy.edit(id) { $0.setU16(offset, value) }
    }
    copy.store.reseal(pageSize: Self.pageSize)
    return copy
  }

  /// Any offset, or one in the header, or in an entry's tag, slot, fork, lengths or value.
  private func field(of id: Int, _ input: inout Input) -> Int {
    let (leaf, number) = (LeafPage(page(id)), Int(input.number(2)))
    guard leaf.header.level == 0 else { return number % Self.pageSize }
    let i = Int(input.byte()) % leaf.count
    let record = leaf.recordOffset(i, count: leaf.count)
    return input.pick([
      number % Self.pageSize, number % headerSize, LeafPage.tagOffset(i),
      LeafPage.slotOffset(i, count: leaf.count), LeafPage.depthOffset(i, count: leaf.count),
      LeafPage.byteOffset(i, count: leaf.count),
      record, record + 2, leaf.valueOffset(record) + number % overflowReferenceSize,
    ])
  }

  /// Whether the bytes lie inside one leaf or one overflow run.
  func holds(_ bytes: UnsafeRawBufferPointer) -> Bool {
    guard let start = bytes.baseAddress.map({ $0 - store.base }) else { return false }
    // An empty value may begin at its page's end.
    let (id, end) = ((start - 1) / Self.pageSize, start + bytes.count)
    return PageHeader(page(id)).kind == PageHeader.kind(level: 0) && end <= (id + 1) * Self.pageSize
      || runs.contains { $0.lowerBound <= start && end <= $0.upperBound }
  }

  /// Without the sanitizer, this only runs `body`.
  func watchingGaps(_ body: () -> Void) {
    let referenced = referencedPages
    for leaf in leaves {
      for id in leaf + 1..<leaf + Self.spacing where !referenced.contains(id) { Self.poison?(page(id), Self.pageSize) }
    }
    body()
    Self.unpoison?(store.base, Int(store.size))
  }

  private typealias Mark = @Sendable @convention(c) (UnsafeRawPointer, Int) -> Void
  private static let poison = unsafeBitCast(dlsym(nil, "__asan_poison_memory_region"), to: Mark?.self)
  private static let unpoison = unsafeBitCast(dlsym(nil, "__asan_unpoison_memory_region"), to: Mark?.self)

  /// The bytes of the file that the leaves refer to, whether or not their references are forged.
  private var runs: [Range<Int>] {
    leaves.map { LeafPage(page($0)) }.filter { $0.isWellFormed(pageSize: Self.pageSize) }.flatMap { leaf in
      (0..<leaf.count).compactMap { i -> Range<Int>? in
        let record = leaf.recordOffset(i, count: leaf.count)
        guard record <= Self.pageSize - 4, record + leaf.recordLength(record) <= Self.pageSize,
          let run = leaf.overflow(at: record)
        else { return nil }
        let start = Int(run.first) * Self.pageSize
        return (start..<start + run.length).clamped(to: 0..<Int(store.size))
      }
    }
  }

  /// A forged reference may lead into a gap, whose page must then be read.
  private var referencedPages: Set<Int> {
    // The miss meter samples the pages of a run.
    var found = Set(runs.flatMap { $0.lowerBound / Self.pageSize...$0.upperBound / Self.pageSize })
    // The fast descent checks only that the heads and children lie inside the page.
    for branch in branches.map({ BranchPage(page($0)) }) where branch.count * 13 + 128 <= Self.pageSize {
      found.formUnion((0...branch.count).map { Int(branch.child($0)) })
    }
    return found
  }
}
