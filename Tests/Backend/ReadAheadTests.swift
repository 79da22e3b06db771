// Files that do not fit in memory. The kernel reads single pages of them, so the engine prefetches the next pages.
import Foundation
import Testing

@testable import NeedletailBackend

/// Serialized, because the tests set the process-wide threshold for a large file.
@Suite(.serialized) struct ReadAheadTests {
  private static let normal = MemoryLimit.bytes / 4 * 3

  private func withLarge<R>(_ bytes: UInt64, _ body: () throws -> R) rethrows -> R {
    // The first reading of the limits sets `large`.
    _ = Self.normal
    MemoryLimit.large.store(bytes, ordering: .relaxed)
    defer { MemoryLimit.large.store(Self.normal, ordering: .relaxed) }
    return try body()
  }

  @Test func theMappingHasMadvRandomOnlyWhileTheFileIsTooLargeForMemory() throws {
    try withLarge(12 << 20) {
      let directory = try TemporaryDirectory()
      func open() throws -> FilePageStore {
        try FilePageStore.open(
          directory.file("db"), create: true, readOnly: false, reservation: 1 << 30, hugePages: .always)
      }
      var store = try open()
      try #require(try !mappingFlags(at: store.base).isEmpty)
      try store.grow(to: 8 << 20)
      #expect(try !mappingFlags(at: store.base).contains("rr"))
      try store.grow(to: 16 << 20)
      #expect(try mappingFlags(at: store.base).contains("rr"))
      try store.truncate(to: 8 << 20)
      #expect(try !mappingFlags(at: store.base).contains("rr"))
      store.close()
      // Opened small, it is read in huge pages until it grows out of memory.
      store = try open()
      defer { store.close() }
      #expect(try !mappingFlags(at: store.base).contains("nh"))
      try store.grow(to: 16 << 20)
      let grown = try mappingFlags(at: store.base)
      #expect(grown.contains("rr") && !grown.contains("hg"))
    }
  }

  @Test func getsDoNotGuessTheirTreePathFromHintsWhenTheFileIsTooLargeForMemory() throws {
    let database = try Patient(pageSize: 512).open()
    func guesses() throws -> Bool { try database.withSnapshot { $0.tree(TreeID(0)).pages(gets: 1).guesses } }
    #expect(try guesses())
    #expect(try !withLarge(1 << 20, guesses))
  }

  /// The windows grow and cover every child once, in order, in both directions and from any start.
  @Test func scanReadaheadDoublesItsWindowUpTo64PagesAndRequestsEachChildOfABranchPageOnce() {
    let memory = UnsafeMutableRawPointer.allocate(byteCount: 4096, alignment: 64)
    defer { memory.deallocate() }
    memset(memory, 0, 4096)
    var contents = BranchContents()
    contents.children = (0...100).map { .init(id: PageID($0 + 10), live: 1) }
    contents.separators = (0..<100).map { [UInt8($0 + 1)] }
    MutablePageHeader(memory).format(id: 1, transaction: 1, level: 1, tree: 0, pageSize: 4096)
    contents.encode(into: memory, pageSize: 4096, prefix: UnsafeRawBufferPointer(start: nil, count: 0))
    let branch = BranchPage(UnsafeRawPointer(memory))
    #expect(branch.count == 100)
    for isForward in [true, false] {
      for start in [0, 1, 50, 99, 100] {
        var ahead = ReadAhead()
        var asked: [Int] = []
        var windows: [Int] = []
        for index in isForward ? Array(start...100) : Array((0...start).reversed()) {
          if let range = ahead.next(at: index, of: branch, isForward: isForward) {
            asked += isForward ? Array(range) : range.reversed()
            windows.append(range.count)
          }
          #expect(asked.contains(index), "entered before it was asked for")
        }
        #expect(asked == (isForward ? Array(start...100) : Array((0...start).reversed())))
        #expect(zip(windows, windows.dropFirst().dropLast()).allSatisfy { $1 == min(2 * $0, 64) })
      }
    }
  }

  /// Scans, batched gets, edits and large values work in a file that counts as large. A scan's leaves are in memory
  /// before the scan reaches them.
  @Test(arguments: [true, false]) func scansOfALargeFilePrefetchLeaves(isForward: Bool) throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    let n = 40_000
    let long = [UInt8](repeating: 7, count: 300_000)
    func key(_ i: Int) -> [UInt8] { Array(String(format: "%08d", i).utf8) }
    func value(_ i: Int) -> [UInt8] { i == n / 2 ? long : [UInt8](repeating: UInt8(i % 251), count: 80) }
    try Self.withDatabase(path) { database in
      try database.write { batch in
        let tree = try batch.openTree("t")
        for i in 0..<n { try batch.put(tree, key(i), value(i)) }
      }
      try database.checkpoint()
    }
    let isForgotten = try forget(path)
    try withLarge(1 << 20) {
      try Self.withDatabase(path) { database in
        let id = try #require(database.tree(named: "t"))
        try database.withSnapshot { view in
          var cursor = view.tree(id).cursor()
          _ = try isForward ? cursor.first() : cursor.last()
          let before = try resident(path)
          var leaves: Set<Int> = []
          for count in 0..<n {
            let i = isForward ? count : n - 1 - count
            try #require(try cursor.isValid && [UInt8](cursor.key) == key(i))
            #expect(try cursor.value.elementsEqual(value(i)))
            if leaves.insert((try cursor.value.baseAddress! - view.base) >> Int(view.shift)).inserted,
              leaves.count == 5,
              isForgotten
            {
              // Four of the five leaves were touched after `before`. The prefetch windows had 4 and 8 pages.
              #expect(try waits { try resident(path) >= before + 12 })
            }
            _ = try isForward ? cursor.next() : cursor.previous()
          }
          let isValid = cursor.isValid
          #expect(!isValid)
          let some = stride(from: 0, to: n, by: 611).map { $0 } + [n / 2]
          #expect(try view.tree(id).values(some.map(key) + [[1]]) == some.map(value) + [nil])
        }
        try database.write { batch in
          let keys = stride(from: 0, to: n, by: 997).map { key($0) }
          batch.prefetch(id, keys)
          for key in keys { try batch.put(id, key, [1]) }
        }
        #expect(try database.check().problems.isEmpty)
      }
    }
  }

  /// After eight overflow values, the windows have requested at least four more, but not the whole leaf's.
  @Test(arguments: [true, false]) func scansOfALargeFilePrefetchOverflowValues(isForward: Bool) throws {
    let directory = try TemporaryDirectory()
    let (path, n, pages) = (directory.file("db"), 400, 5)
    func value(_ i: Int) -> [UInt8] { [UInt8](repeating: UInt8(i % 251), count: pages * 4_096 - 100) }
    try Self.withDatabase(path) { database in
      try database.write { batch in
        let tree = try batch.openTree("t")
        for i in 0..<n { try batch.put(tree, Array(String(format: "%08d", i).utf8), value(i)) }
      }
      try database.checkpoint()
    }
    let isForgotten = try forget(path)
    try withLarge(1 << 20) {
      try Self.withDatabase(path) { database in
        let id = try #require(database.tree(named: "t"))
        try database.withSnapshot { view in
          var cursor = view.tree(id).cursor()
          _ = try isForward ? cursor.first() : cursor.last()
          let before = try resident(path)
          for count in 0..<n {
            let found = try cursor.entry.value
            #expect(found.elementsEqual(value(isForward ? count : n - 1 - count)))
            if count == 7, isForgotten {
              #expect(try waits { try resident(path) >= before + 12 * pages })
              #expect(try resident(path) <= before + 40 * pages)
            }
            _ = try isForward ? cursor.next() : cursor.previous()
          }
        }
      }
    }
  }

  private static func withDatabase(_ path: String, _ body: (Database) throws -> Void) throws {
    let database = try Database.open(path)
    defer { database.close() }
    try body(database)
  }

  /// Polls `condition`, because prefetched pages arrive asynchronously.
  private func waits(_ condition: () throws -> Bool) throws -> Bool {
    let deadline = Date() + 60
    while try !condition() {
      guard Date() < deadline else { return false }
      usleep(1000)
    }
    return true
  }

  /// Evicts the file from the page cache. Returns false if the file system keeps it.
  private func forget(_ path: String) throws -> Bool {
    let descriptor = open(path, O_RDWR)
    try #require(descriptor >= 0 && fsync(descriptor) == 0)
    defer { close(descriptor) }
    posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED)
    return try resident(path) == 0
  }

  /// Pages of the file that are in memory.
  private func resident(_ path: String) throws -> Int {
    let descriptor = open(path, O_RDWR)
    try #require(descriptor >= 0)
    defer { close(descriptor) }
    let size = Int(lseek(descriptor, 0, SEEK_END))
    let memory = try #require(mmap(nil, size, PROT_READ, MAP_SHARED, descriptor, 0))
    defer { munmap(memory, size) }
    var pages = [UInt8](repeating: 0, count: (size + 4095) / 4096)
    try #require(mincore(memory, size, &pages) == 0)
    return pages.reduce(0) { $0 + Int($1 & 1) }
  }
}
