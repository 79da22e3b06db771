// Reads of files that are not in the page cache. The tests count requests, faults and bytes.
import CNeedletail
import Foundation
import Testing

@testable import NeedletailBackend

/// Serialized, because the tests set the process-wide threshold for a large file.
@Suite(.serialized, .enabled(if: ColdFile.isAvailable, "tmpfs has no disk")) struct ColdReadTests {
  // MARK: Gets

  @Test(arguments: [5_000, 100_000]) func tenGetsReadLessThanAMegabyte(count: Int) throws {
    let file = try ColdFile(count: count, size: 200)
    let bytes = try file.with(fits: true) { database in
      try database.withTree { (tree) throws in
        for i in file.picks(10) { #expect(try tree.value(file.key(i)) == file.value(i)) }
      }
      database.cache?.awaitWarming()
      #expect(cachedBytes(database.store.base, 1 << 20) < 500_000)
    }
    #expect(bytes < 1_000_000)
  }

  @Test(arguments: [true, false]) func missesAndNotTheFilesSizeSelectTheMode(verifiesReads: Bool) throws {
    let file = try ColdFile(count: 100_000, size: 200)
    file.options.verifiesReads = verifiesReads
    let keys = file.picks(500).map(file.key)
    try file.with { database in
      try database.withTree { tree in
        // The second time, the pages have been verified.
        for _ in 0..<2 {
          for key in keys { _ = try tree.value(key) }
          #expect(tree.source.isCold)
          for _ in 0..<30 { _ = try tree.values(keys) }
          let requests = tree.source.requests
          if try bytesRead({ _ = try tree.values(keys) }) == 0 { #expect(tree.source.requests == requests) }
          try file.evict(from: database)
        }
      }
    }
  }

  /// The value exceeds what any disk reads for one call. It is read unverified, verified, and with only its ends cached.
  @Test func aLargeValueIsRequestedInPieces() throws {
    let file = try ColdFile(count: 2, size: 20 << 20)
    try file.with { database in
      for evicted in [0..<0, 0..<0, 24 << 20..<36 << 20] {
        try file.evict(evicted, from: database)
        try database.withTree { tree in
          let before = ThreadReads()
          let isEqual = try tree.value(file.key(1)) == file.value(1)
          #expect(isEqual && tree.source.requests >= 160 && ThreadReads().waits - before.waits < 1_000)
        }
      }
    }
  }

  @Test(arguments: [(100_000, 200), (5_000, 6_000)]) func aBatchRequestsEveryPageThatItReads(count: Int, size: Int)
    throws
  {
    let file = try ColdFile(count: count, size: size)
    let picks = file.picks(700)
    try file.with { database in
      try database.withTree(isCold: true) { tree in
        var values: [[UInt8]?] = []
        let bytes = try bytesRead { values = try tree.values(picks.map(file.key) + [[1]]) }
        #expect(values == picks.map(file.value) + [nil])
        let pages = size / 4_096 + 1
        #expect(tree.source.requests * pages >= bytes / 4_096 * 9 / 10 && bytes < 850 * pages * 4_096)
      }
    }
  }

  @Test(arguments: [(60_000, 200), (2_000, 6_000)]) func getsInKeyOrderReadAhead(count: Int, size: Int) throws {
    let file = try ColdFile(count: count, size: size)
    try file.with { database in
      try database.withTree(isCold: true) { tree in
        let rounds = try (0..<count).count { i in try bytesRead { _ = try tree.value(file.key(i)) } > 0 }
        #expect(rounds < 400, "for over 3,000 pages")
      }
    }
  }

  @Test func aPrefetchStartsTheReadsOfItsEdits() throws {
    let file = try ColdFile(count: 100_000, size: 200)
    let keys = file.picks(300).map(file.key)
    try file.with { database in
      try database.write { batch in
        for key in keys.prefix(100) { try batch.put(TreeID(0), key, file.value(0)) }
        let ahead = bytesRead { batch.prefetch(TreeID(0), keys) }
        let later = try bytesRead { for key in keys { try batch.put(TreeID(0), key, file.value(0)) } }
        #expect(ahead > 150 * 4_096 && later < ahead / 5)
      }
    }
  }

  // MARK: Scans

  /// Requests for one branch or leaf at a time, or of 64 pages, would take well over 100 rounds.
  @Test(arguments: [(150_000, 200), (8_000, 3_000)], [1, -1])
  func aScanReadsInFewRoundsOfBoundedSize(records: (count: Int, size: Int), direction: Int) throws {
    let file = try ColdFile(count: records.count, size: records.size, isAged: true)
    file.options.hugePages = false
    var rounds = try roundsOfScan(file, direction: direction)
    // Some kernels evict idle pages at any time. If that hits a requested page, the scan rightly cuts its window.
    for _ in 0..<2 where rounds.count >= 70 { rounds = try roundsOfScan(file, direction: direction) }
    #expect(rounds.count < 70 && 1 << 20...5 << 20 ~= rounds.max() ?? 0, "\(rounds)")
  }

  /// Checks each entry of a full scan, and returns the bytes of each step that read from disk.
  private func roundsOfScan(_ file: ColdFile, direction: Int) throws -> [Int] {
    var (rounds, wrong) = ([Int](), 0)
    try file.with { database in
      try database.withTree(isCold: true) { tree in
        var cursor = tree.cursor()
        for step in 0..<file.count {
          let bytes = try bytesRead {
            _ = try step > 0 ? cursor.step(direction) : direction > 0 ? cursor.first() : cursor.last()
            let (entry, i) = (try cursor.entry, direction > 0 ? step : file.count - 1 - step)
            if Array(entry.key) != file.key(i) || Array(entry.value) != file.value(i) { wrong += 1 }
          }
          if bytes > 0 { rounds.append(bytes) }
          if step == 100 { #expect(rounds.reduce(0, +) < 100_000 + 500 * file.size) }
        }
      }
    }
    #expect(wrong == 0)
    return rounds
  }

  @Test func aScanRequestsItsPagesAgainAfterTheirEviction() throws {
    let file = try ColdFile(count: 100_000, size: 200, isAged: true)
    try file.with { database in
      try database.withTree(isCold: true) { tree in
        var cursor = tree.cursor()
        try cursor.first()
        for _ in 0..<30_000 { try cursor.next() }
        // Waits for the requested pages, which could not be evicted on their way.
        for i in stride(from: 30_000, to: 50_000, by: 10) { _ = try tree.value(file.key(i)) }
        tree.source.assumeMisses()
        try file.evict(from: database)
        #expect(try (0..<20_000).count { _ in try bytesRead { try cursor.next() } > 0 } < 60)
      }
    }
  }

  @Test func walksOfWholeTreesRequestTheirPages() throws {
    let file = try ColdFile(count: 100_000, size: 200)
    let walks: [(Database) throws -> Bool] = [
      { try $0.check().isClean }, { try $0.treeStatistics()[0].entries == 100_000 },
      { try $0.write { try $0.deleteRange(TreeID(0), from: nil, to: nil) } == 100_000 },
    ]
    for walk in walks {
      let before = ThreadReads()
      try file.with { (database) throws in #expect(try walk(database)) }
      #expect(ThreadReads().waits - before.waits < 1_500, "of 5,500 leaves")
    }
  }

  // MARK: Warming

  @Test(arguments: [true, false]) func persistentMissesWarmTheFileAndEndTheAdviceForRandomReads(hugePages: Bool) throws
  {
    let file = try ColdFile(count: 150_000, size: 200)
    (file.options.hugePages, file.options.readOnly) = (hugePages, true)
    let possible = try hugeBytesByFaults(file)
    try file.with(fits: true) { database in
      #expect(try mappingFlags(at: database.store.base).contains("rr"))
      try database.withTree { tree in
        // How many gets that takes depends on the disk, but at the latest a twelfth of the pages must miss.
        for i in file.picks(5_000) where database.expectsMisses {
          _ = try tree.value(file.key(i))
          database.cache?.awaitWarming()
        }
        #expect(try !mappingFlags(at: database.store.base).contains("rr"))
        let before = ThreadReads()
        for i in file.picks(5_000) { _ = try tree.value(file.key(i)) }
        #expect(ThreadReads().waits - before.waits < 500)
      }
      let huge = try hugeBytes(at: database.store.base)
      #expect(database.hugePages?.areRequested == true ? huge >= possible / 2 : huge == 0)
    }
  }

  @Test func withoutWarmingOnlyTheMissedPagesAreRead() throws {
    let file = try ColdFile(count: 150_000, size: 200)
    file.options.warmsCache = false
    try file.with(fits: true) { database in
      database.startWarming()
      try database.withTree { tree in
        for i in file.picks(1_500) { _ = try tree.value(file.key(i)) }
      }
      database.cache?.awaitWarming()
      let regions = stride(from: 0, to: Int(database.store.size), by: 2 << 20)
      #expect(regions.reduce(0) { $0 + cachedBytes(database.store.base + $1, 2 << 20) } < 1_700 * 4_096)
    }
  }

  @Test func aBranchsSiblingsAreRequestedInGroups() throws {
    let file = try ColdFile(count: 150_000, size: 200)
    try file.with { database in
      try database.withTree { tree in
        let root = BranchPage(try tree.source.root(tree.root))
        try #require(tree.root.level == 2 && root.count > 16)
        tree.source.meter?.follow(.init(branches: 8))
        #expect(7 * 4_096..<16 * 4_096 ~= bytesRead { tree.source.requestSiblings(of: 11, in: root) })
        let reads = (8...16).map { i in bytesRead { nt_touch(tree.source.address(root.child(i))) } }
        #expect(reads.indices.filter { reads[$0] > 0 } == [3, 8])
      }
    }
  }

  @Test func aFileThatOutgrowsTheMemoryLosesTheKernelsReadAhead() throws {
    let file = try ColdFile(count: 1, size: 1)
    try file.with { database in
      #expect(try !mappingFlags(at: database.store.base).contains("rr"))
      try database.withTree { #expect(!$0.source.isLargerThanMemory) }
      try database.write { try $0.put(TreeID(0), [1], [UInt8](repeating: 1, count: 4 << 20)) }
      #expect(try mappingFlags(at: database.store.base).contains("rr") && database.isLargerThanMemory)
      try database.withTree { tree in
        _ = try tree.value([2])
        #expect(tree.source.isLargerThanMemory && tree.finger?.pointee.touchesAhead == false)
      }
    }
  }

  @Test func warmingLosesNoWriteAndEndsWithTheDatabase() throws {
    let file = try ColdFile(count: 100_000, size: 200)
    for round in 0..<10 {
      try file.with(fits: true) { database in
        #expect(try mappings().contains(file.path))
        for i in file.picks(20, from: 20 * round) {
          database.startWarming()
          try database.write { try $0.put(TreeID(0), file.key(i), [1]) }
        }
      }
      #expect(try !mappings().contains(file.path))
    }
    try file.with { database in
      #expect(try database.check().isClean)
      try database.withTree { (tree) throws in
        #expect(try tree.values(file.picks(200).map(file.key)).allSatisfy { $0 == [1] })
      }
    }
  }

  /// What this kernel provides if every fault asks for a huge page.
  private func hugeBytesByFaults(_ file: ColdFile) throws -> Int {
    try file.evict()
    let descriptor = open(file.path, O_RDONLY)
    defer { close(descriptor) }
    let size = lseek(descriptor, 0, SEEK_END)
    let mapping = try FileMapping(descriptor, capacity: UInt64(size), writable: false)
    defer { mapping.unmap() }
    madvise(mapping.address, size, MADV_HUGEPAGE)
    for offset in stride(from: 0, to: size, by: 1 << 20) {
      blackHole(mapping.address.load(fromByteOffset: offset, as: UInt8.self))
    }
    return try hugeBytes(at: mapping.address)
  }

  private func mappings() throws -> String {
    String(decoding: try FileHandle(forReadingAtPath: "/proc/self/smaps")?.readToEnd() ?? Data(), as: UTF8.self)
  }

  private func hugeBytes(at address: UnsafeRawPointer) throws -> Int {
    let lines = try mappings().split(separator: "\n")
    let own = lines.drop { !$0.hasPrefix(String(UInt(bitPattern: address), radix: 16) + "-") }
    return try #require(own.first { $0.hasPrefix("FilePmdMapped:") }.flatMap { Int($0.split(separator: " ")[1]) }) << 10
  }
}
