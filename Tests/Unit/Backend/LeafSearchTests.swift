// The searches and edits of one leaf. The page and the keys lie beside memory that faults.

import Testing

@testable import NeedletailBackend

struct LeafSearchTests {
  private let pages: GuardedMemory
  private let keys: GuardedMemory

  init() throws { (pages, keys) = (try GuardedMemory(count: 1 << 16), try GuardedMemory(count: 1 << 16)) }

  private func emptyLeaf(pageSize: Int, prefix: [UInt8], count: Int = 0, atEnd: Bool) -> (LeafEditor, LeafBuilder) {
    let page = pages.bytes.baseAddress! + (atEnd ? pages.bytes.count - pageSize : 0)
    MutablePageHeader(page).format(id: 9, transaction: 1, level: 0, tree: 0, pageSize: pageSize)
    let builder = LeafBuilder(page, pageSize: pageSize, count: count, prefix: prefix, prefixLength: prefix.count)
    return (LeafEditor(page, pageSize: pageSize), builder)
  }

  private func insert(_ key: [UInt8], at i: Int, into leaf: LeafEditor) {
    let value = StoredValue(bytes: UnsafeRawBufferPointer(start: nil, count: 0), isOverflow: false)
    leaf.insert(at: i, keys.place(key, atEnd: i % 2 == 0).baseAddress!, key.count, value: value)
  }

  /// Tags are stored in files. These values come from a separate implementation of the format's definition.
  @Test func theTagsOfKeysNeverChange() {
    let expected = [
      0x3fa9, 0x7d25, 0xbdf4, 0x42b8, 0x2fd8, 0x6bbe, 0x4288, 0x3715, 0xb306, 0xfc6d, 0xd795, 0x9d72, 0x24c6, 0xd41c,
      0xa2b3, 0x9233, 0xa535, 0x80eb, 0x3517, 0x5594, 0x6072, 0x4da9, 0x14e7, 0x7d18, 0xd343, 0x9830, 0xfa6a, 0xaf56,
      0x2609, 0x03b5, 0xfff8, 0xa743, 0x8c3c, 0x4581, 0xd157, 0xb1aa, 0xb95d, 0x84d1, 0x4fc8, 0xb83b,
    ]
    let text = (0..<40).map { UInt8((200 + 37 * $0) % 256) }
    for atEnd in [false, true] {
      #expect((1...40).map { keyTag(keys.place(Array(text[..<$0]), atEnd: atEnd).baseAddress!, $0) } == expected)
    }
  }

  @Test func theShapesWithEqualTagsHaveThem() {
    func tags(_ shape: KeyShape) -> Int {
      Set((0..<300).map { shape.key($0, keyMax: 100) }.map { keyTag($0, $0.count) }).count
    }
    #expect(tags(.equalTags) <= 100 && tags(.oneTag) == 1)
  }

  @Test(arguments: KeyShape.ofLeaves + [.zeros, .nested], seeds(2))
  func everySearchOfAnEditedLeafAgreesWithALinearOne(shape: KeyShape, seed: UInt64) throws {
    var random = SeededGenerator(seed)
    // Around the widths of the vectors, and the count from which the trie is searched with them.
    for count in [1, 2, 16, 17, 25, 26, 32, 33, 65, 600] {
      let geometry = PageGeometry(known: count <= 2 ? 512 : count <= 33 && shape != .deepForks ? 4096 : 65536)
      // A prefix would change the tags.
      let prefix = [UInt8](
        repeating: 47, count: [.equalTags, .oneTag].contains(shape) ? 0 : random.pick([0, 1, 7, 20]))
      let (leaf, _) = emptyLeaf(pageSize: geometry.pageSize, prefix: prefix, atEnd: random.chance(70))
      let all = (0..<2 * count).map { prefix + shape.key($0, keyMax: geometry.keyMax - prefix.count) }
      var sorted: [[UInt8]] = []
      for key in all.shuffled(using: &random) where sorted.count < count {
        guard leaf.free >= leafEntryOverhead + key.count else { break }
        let i = sorted.rank(of: key)
        guard i == sorted.count || sorted[i] != key else { continue }
        insert(key, at: i, into: leaf)
        sorted.insert(key, at: i)
        guard random.chance(20) else { continue }
        let gone = random.below(sorted.count)
        leaf.remove(at: gone)
        sorted.remove(at: gone)
      }
      if random.chance(50) {
        withUnsafeTemporaryAllocation(byteCount: geometry.pageSize, alignment: 8) {
          leaf.arrange(buffer: $0.baseAddress!)
        }
      }
      try #require(geometry.fault(in: leaf.page, level: 0) == nil, "seed \(seed), \(count) entries")
      try #require((0..<leaf.view.count).map(leaf.view.key) == sorted, "seed \(seed), \(count) entries")
      for key in all.shuffled(using: &random).prefix(40) {
        for probe in [key, key.neighbour(&random), prefix] where !probe.isEmpty {
          try compare(leaf, sorted, probe, &random, seed)
        }
      }
    }
  }

  private func compare(
    _ editor: LeafEditor, _ sorted: [[UInt8]], _ probe: [UInt8], _ random: inout SeededGenerator, _ seed: UInt64
  ) throws {
    let (leaf, size, key) = (editor.view, editor.pageSize, keys.place(probe, atEnd: random.chance(70)))
    let (bytes, index) = (key.baseAddress!, sorted.firstIndex { !$0.precedes(probe) } ?? sorted.count)
    let found = index < sorted.count && sorted[index] == probe
    var isRight = leaf.place(of: key, pageSize: size) == index
    if leaf.hasPrefix(of: bytes, key.count) {
      let guesses = [-1, index - 2, index - 1, index, index + 1, index + 2, random.below(leaf.count + 2)]
      isRight =
        isRight && leaf.search(bytes, key.count, pageSize: size) == (index, found)
        && leaf.find(bytes, key.count, tag: keyTag(bytes, key.count), pageSize: size) == (found ? index : nil)
        && guesses.allSatisfy { leaf.search(bytes, key.count, near: $0, pageSize: size) == (index, found) }
    }
    try #require(isRight, "seed \(seed): \(probe) belongs at \(index) of \(sorted.count)")
  }

  /// A fork's depth counts from the prefix, and has a limit. So a new prefix moves forks across that limit.
  @Test func aLeafStaysValidUnderAnyNewPrefix() throws {
    let (geometry, front) = (PageGeometry(known: 16384), [UInt8](repeating: 7, count: 300))
    let sorted = (0..<14).map { front + KeyShape.deepForks.key($0 / 7 * 35 + $0 % 7, keyMax: 1000) }.sorted(
      by: lexicographic)
    let (leaf, _) = emptyLeaf(pageSize: geometry.pageSize, prefix: [], atEnd: true)
    for (i, key) in sorted.enumerated() { insert(key, at: i, into: leaf) }
    for length in [300, 299, 301, 302, 303, 400, 553, 302, 0] {
      let old = [UInt8](UnsafeRawBufferPointer(start: leaf.page, count: geometry.pageSize))
      var (_, builder) = emptyLeaf(
        pageSize: geometry.pageSize, prefix: Array(sorted[0][..<length]), count: sorted.count, atEnd: true)
      old.withUnsafeBytes { old in
        for part in [0..<5, 5..<14] {
          builder.append(LeafPage(old.baseAddress!), from: part.lowerBound, to: part.upperBound)
        }
      }
      try #require(geometry.fault(in: leaf.page, level: 0) == nil, "\(length)")
      #expect((0..<leaf.view.count).map(leaf.view.key) == sorted, "\(length)")
    }
  }

  @Test(arguments: [512, 4096], seeds(2))
  func searchesOfArbitraryBytesEndAtAPlaceInsideTheLeaf(pageSize: Int, seed: UInt64) throws {
    var random = SeededGenerator(seed)
    for _ in 0..<60 {
      let (editor, _) = emptyLeaf(pageSize: pageSize, prefix: [], atEnd: random.chance(70))
      let (leaf, header, prefix) = (editor.view, MutablePageHeader(editor.page), random.pick([0, 1, 20]))
      // Small numbers are plausible lengths and depths, and the others are offsets around the page's end.
      for offset in stride(from: headerSize, to: pageSize, by: 2) {
        editor.page.setU16(
          offset,
          random.chance(60)
            ? random.below(4) : random.chance(90) ? pageSize + 4 - random.below(60) : random.below(65536))
      }
      let most = (pageSize - headerSize - prefix) / leafEntryOverhead
      header.setCount(random.chance(30) ? most : random.below(most))
      header.setPrefixLength(prefix)
      try #require(leaf.isWellFormed(pageSize: pageSize))
      for _ in 0..<20 {
        let rest = (0..<random.below(40) + (prefix == 0 ? 1 : 0)).map { _ in UInt8(random.below(3)) }
        let key = keys.place(UnsafeRawBufferPointer(start: leaf.prefix, count: prefix) + rest, atEnd: random.chance(70))
        let bytes = key.baseAddress!
        let places: [LeafPage.Place] = [
          leaf.search(bytes, key.count, pageSize: pageSize),
          leaf.search(bytes, key.count, near: random.below(most), pageSize: pageSize),
          leaf.find(bytes, key.count, tag: random.below(4), pageSize: pageSize).map { ($0, true) } ?? (0, false),
        ]
        try #require(places.allSatisfy { $0.index >= 0 && $0.index + ($0.found ? 1 : 0) <= leaf.count }, "seed \(seed)")
      }
    }
  }
}
