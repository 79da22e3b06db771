// What the server uses to keep its reactors off the disk: guarded views, and scans of a known extent.
import Glibc
import Testing

@testable import NeedletailBackend

extension ColdReadTests {
  private func scan(_ cursor: inout Cursor, from key: [UInt8], count: Int, direction: Int) throws -> [[UInt8]] {
    _ = try key.withUnsafeBytes { try cursor.seek($0) }
    return try (0..<count).map { i in
      if i > 0 || direction < 0 { _ = try cursor.step(direction) }
      return Array(try cursor.entry.value)
    }
  }

  /// A file this small counts as cached, so one check admits all its pages, except the values that lack their last page.
  @Test func aCheckOfManyPagesAdmitsNoValueWithAGap() throws {
    let file = try ColdFile(count: 30, size: 10_000)
    try file.with(fits: true) { database in
      try database.withSnapshot { view in
        try #require(!database.expectsMisses)
        let gaps = try stride(from: 0, to: 30, by: 3).map { i in
          let value = try #require(try file.key(i).withUnsafeBytes { try view.tree(TreeID(0)).get($0) })
          return (try #require(value.baseAddress) + value.count - 1 - view.base) / 4096
        }
        _ = try view.tree(TreeID(0)).values((0..<30).map(file.key))
        try file.evict(from: database)
        let descriptor = open(file.path, O_RDONLY)
        defer { close(descriptor) }
        posix_fadvise(descriptor, 0, 0, POSIX_FADV_RANDOM)
        var byte: UInt8 = 0
        for page in 0..<Int(view.source.limit) where !gaps.contains(page) { pread(descriptor, &byte, 1, page * 4096) }
        let residency = try #require(ResidencyGuard(view))
        let missing = (0..<30).filter { (try? residency.guarded(view).tree(TreeID(0)).value(file.key($0))) == nil }
        #expect(missing == Array(stride(from: 0, to: 30, by: 3)) && residency.checks < 15)
      }
    }
  }

  @Test(arguments: [100, 1_200, 10_000], [1, -1]) func aGuardedViewNeverReadsFromTheDisk(size: Int, direction: Int)
    throws
  {
    let file = try ColdFile(count: 3_000, size: size)
    let expected = (0..<20).map { file.value(direction > 0 ? 1_500 + $0 : 1_499 - $0) } + [file.value(2_500)]
    try file.with { database in
      try database.withSnapshot { view in
        let residency = try #require(ResidencyGuard(view))
        func read() throws -> [[UInt8]?] {
          let tree = residency.guarded(view).tree(TreeID(0))
          var cursor = tree.cursor()
          return try scan(&cursor, from: file.key(1_500), count: 20, direction: direction)
            + tree.values([file.key(2_500)])
        }
        // The second time, the pages have been verified.
        for _ in 0..<2 {
          try file.evict(from: database)
          residency.forget()
          var (values, loaded): ([[UInt8]?]?, Int) = (nil, 0)
          while values == nil, loaded < 1_000 {
            values = try? read()
            guard values == nil else { break }
            let missing = try #require(residency.missing)
            view.load([missing])
            residency.noteLoad(of: missing)
            loaded += missing.count
          }
          let cached = (0..<view.source.limit).count { cachedBytes(view.source.address($0), 1) == 1 }
          #expect(values == expected && loaded > 0 && cached <= loaded)
        }
      }
    }
  }

  @Test(arguments: [1_200, 10_000]) func aBackgroundScanLeavesThePageCacheAsItWas(size: Int) throws {
    let file = try ColdFile(count: 3_000, size: size)
    try file.with { database in
      try database.withSnapshot { view in
        func cached() -> Set<Int> {
          Set((0..<view.source.limit).filter { cachedBytes(view.source.address($0), 1) == 1 }.map { Int($0) })
        }
        _ = try view.tree(TreeID(0)).values(file.picks(20).map(file.key))
        let before = cached()
        let (values, during) = try view.withoutEvicting { view in
          var cursor = view.tree(TreeID(0)).cursor()
          return (try scan(&cursor, from: file.key(0), count: file.count, direction: 1), cached())
        }
        #expect(values == (0..<file.count).map(file.value))
        #expect(during.subtracting(before).count < 200 && view.source.limit > 900)
        #expect(before.isSubset(of: cached()) && cached().subtracting(before).count < 20)
      }
    }
  }

  @Test(arguments: [1_200, 10_000], [(1, true), (1, false), (-1, true), (-1, false)])
  func aScanOfAKnownExtentRequestsExactlyItsPages(size: Int, shape: (direction: Int, hasLimit: Bool)) throws {
    let file = try ColdFile(count: 3_000, size: size, isAged: true)
    let (start, end) = (1_500, 1_500 + shape.direction * (shape.hasLimit ? 1_000 : 60))
    try file.with { database in
      try database.withTree(isCold: true) { tree in
        func cachedPages() -> Int { (0..<tree.source.limit).count { cachedBytes(tree.source.address($0), 1) == 1 } }
        var cursor = tree.cursor()
        try file.evict(from: database)
        file.key(min(start, end)).withUnsafeBytes { lower in
          file.key(max(start, end)).withUnsafeBytes { upper in
            cursor.request(
              ScanExtent(
                lower: lower, upper: upper, descends: shape.direction < 0, entriesMax: shape.hasLimit ? 60 : .max))
          }
        }
        let requests = tree.source.requests
        let values = try scan(&cursor, from: file.key(start), count: 60, direction: shape.direction)
        #expect(values.last == file.value(shape.direction > 0 ? start + 59 : start - 60))
        #expect(requests > 0 && tree.source.requests <= requests + 1)
        #expect(cachedPages() <= (size == 1_200 ? 20 : 180) + 12)
      }
    }
  }
}
