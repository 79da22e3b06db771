// A lack of memory is an error. Tests/Embedding/C/memory has the tests under real limits, which need a process of their own.

import Foundation
import Testing

@testable import NeedletailBackend

struct AllocationTests {
  private typealias Entries = [[UInt8]: [UInt8]]

  /// Edits of every kind, and a model of them. Equal seeds give equal edits.
  private struct Edits {
    static let names = ["own root", String(repeating: "packed", count: 8)]
    var random: SeededGenerator
    var trees: [String: Entries] = [:]
    let geometry: PageGeometry

    private mutating func key() -> [UInt8] {
      KeyShape.allCases[random.below(KeyShape.allCases.count)].key(random.below(60), keyMax: geometry.keyMax)
    }

    mutating func run(_ count: Int, in update: borrowing Update) throws {
      for _ in 0..<count {
        let name = Self.names[random.below(2)]
        let (tree, key) = (try update.tree(name), key())
        switch random.below(20) {
        case 0:
          let end = key.dropLast() + [255]
          _ = try update.delete(from: key, to: Array(end), in: tree)
          trees[name] = trees[name]?.filter { lexicographic($0.key, key) || !lexicographic($0.key, Array(end)) }
        case 1, 2:
          _ = try update.delete(key, in: tree)
          trees[name]?[key] = nil
        case 3: #expect(try update.get(key, in: tree) == trees[name]?[key])
        default:
          let length = random.below(30) == 0 ? 300_000 : random.below(geometry.pageSize * 5 / 8)
          let value = [UInt8](repeating: UInt8(random.below(256)), count: length)
          try update.put(key, value, in: tree)
          trees[name, default: [:]][key] = value
        }
      }
    }

    func check(_ database: Database) throws {
      try database.expectSound()
      try database.update(.published) { update in
        for (name, entries) in trees {
          let tree = try update.tree(name)
          #expect(update.count(in: tree) == entries.count)
          #expect(try entries.allSatisfy { try update.get($0.key, in: tree) == $0.value })
        }
      }
    }
  }

  /// Runs `body` while the allocation of that number fails. Returns its error, or nil if it made fewer allocations.
  private func failing(allocation: Int, _ body: () throws -> Void) throws -> DatabaseError? {
    Allocation.failsAfter.store(allocation, ordering: .relaxed)
    defer { Allocation.failsAfter.store(0, ordering: .relaxed) }
    do { try body() } catch DatabaseError.outOfMemory(let bytes, let limit) {
      return .outOfMemory(bytes: bytes, limit: limit)
    }
    #expect(Allocation.failsAfter.load(ordering: .relaxed) > 0, "allocation \(allocation) failed without an error")
    return nil
  }

  private func open(_ path: String, pageSize: Int = 4096, spills: Bool = false) throws -> Database {
    var options = options(pageSize: pageSize, spills: spills)
    options.savesAtClose = false
    return try Database.open(path, options)
  }

  /// With pages of 64 KiB a slab has only four, so that splits and range deletions need new slabs too.
  @Test(arguments: [(4096, false), (4096, true), (65536, false)], seeds(1))
  func eachFailedAllocationOfAnUpdateIsAnErrorAndTheNextUpdateCommits(
    shape: (pageSize: Int, spills: Bool), seed: UInt64
  )
    throws
  {
    let directory = try TemporaryDirectory()
    let (original, path) = (directory.file("original"), directory.file("db"))
    var before = Edits(random: SeededGenerator(seed), geometry: try PageGeometry(pageSize: shape.pageSize))
    try open(original, pageSize: shape.pageSize).update(.durable) { try before.run(60, in: $0) }
    var failures = 0
    while true {
      unlink(path)
      try FileManager.default.copyLive(original, to: path)
      let database = try open(path, pageSize: shape.pageSize, spills: shape.spills)
      defer { database.close() }
      var edits = before
      let error = try failing(allocation: failures + 1) {
        try database.update(.published) { try edits.run(50, in: $0) }
      }
      guard error != nil else {
        try edits.check(database)
        break
      }
      failures += 1
      edits = before
      try edits.check(database)
      try database.update(.published) { try edits.run(5, in: $0) }
      try edits.check(database)
    }
    #expect(failures >= 3, "seed \(seed)")
  }

  @Test func anUpdateContinuesAfterAValueThatDidNotFit() throws {
    let directory = try TemporaryDirectory()
    let database = try open(directory.file("db"))
    try database.update(.published) { update in
      let tree = try update.tree("t")
      try update.put("key", "old", in: tree)
      let error = try failing(allocation: 1) { try update.put("key", String(repeating: "v", count: 9000), in: tree) }
      guard case .outOfMemory = error else { throw Difference("\(String(describing: error))") }
      #expect(try update.get("key", in: tree) == Array("old".utf8))
    }
    #expect(try database.read { try $0.tree("t").count } == 1)
    try database.expectSound()
  }

  /// A put removes the old entry before it splits the leaf.
  @Test func anUpdateWhosePagesDidNotFitIsRolledBackEvenIfItCatchesTheError() throws {
    let directory = try TemporaryDirectory()
    let database = try open(directory.file("db"))
    let error = try failing(allocation: 2) {
      try database.update(.published) { update in
        let tree = try update.tree("t")
        for i in 0..<500 { try? update.put("\(i)", String(repeating: "v", count: 1000), in: tree) }
      }
    }
    #expect(error != nil)
    #expect(try database.treeStatistics().isEmpty)
  }

  // MARK: The readers' tables

  private func dataBytes() throws -> Int {
    let file = try #require(fopen("/proc/self/statm", "r"))
    defer { fclose(file) }
    var line = [UInt8](repeating: 0, count: 200)
    let fields = String(decoding: line[..<fread(&line, 1, 200, file)], as: UTF8.self).split(separator: " ")
    return try #require(Int(fields[5])) * Int(getpagesize())
  }

  @Test(arguments: [false, true]) func anEmptyDatabaseTakesLittleOfTheDataLimit(takesTurns: Bool) throws {
    let directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    options.takesTurns = takesTurns
    let before = try dataBytes()
    let databases = try (0..<10).map { try Database.open(directory.file("\($0)"), options) }
    #expect(try dataBytes() - before < 20 << 20)
    for database in databases { database.close() }
  }

  /// The first step of the verified bits covers 64 MiB in pages of 512 bytes.
  @Test func theVerifiedBitsFollowAFileThatThisOrAnotherWriterGrows() throws {
    let directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    (options.pageSize, options.takesTurns) = (512, true)
    let writers = try (0..<2).map { _ in try Database.open(directory.file("db"), options) }
    let reader = try Database.open(directory.file("db"), options)
    let value = [UInt8](repeating: 7, count: 1 << 20)
    try writers[0].update(.published) { update in
      for i in 0..<UInt8(70) { try update.put([i], value, in: update.tree("t")) }
    }
    try writers[1].update(.published) { try $0.put([70], value, in: $0.tree("t")) }
    for i in 0...UInt8(70) { #expect(try reader.read { try $0.tree("t").get([i])?.byteCount } == value.count) }
  }

  @Test func anUpdateFailsWithoutLatchingIfTheVerifiedBitsCannotGrow() throws {
    let directory = try TemporaryDirectory()
    let database = try open(directory.file("db"), pageSize: 512)
    let value = [UInt8](repeating: 7, count: 64 << 20)
    // The value, the room for the batch's lists, and the bits.
    let error = try failing(allocation: 3) {
      try database.update(.published) { try $0.put([1], value, in: $0.tree("t")) }
    }
    #expect(error?.description.hasPrefix("cannot allocate 65536 bytes within ") == true)
    #expect(database.statistics.fileBytes < 1 << 20)
    try database.update(.durable) { try $0.put([1], [2], in: $0.tree("t")) }
    try database.expectSound()
  }
}
