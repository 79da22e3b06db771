// A disk loses one write of a durable commit, which leaves the page as it was. Every read of a new process returns the
// right data or an error, and each tool names the page.

import CNeedletail
import Foundation
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct LostWriteTests {
  /// The stored entries of each tree with a root. The packed trees are among those of their container.
  private typealias Contents = [[[UInt8]: [UInt8]]]

  @Test(arguments: PageGeometry.pageSizes, seeds(1))
  func eachLostPageWriteIsAnErrorThatNamesThePage(pageSize: Int, seed: UInt64) throws {
    var random = SeededGenerator(seed ^ UInt64(pageSize))
    let store = SimulatedPageStore(capacity: 64 << 20)
    let database = try Database(store: store, path: "lost", options: options(pageSize: pageSize, spills: true))
    defer { database.close() }
    // Each page as it is, and as it was before its last write in this commit.
    var (current, before) = ([Int: [UInt8]](), [Int: [UInt8]]())
    for page in 0..<Int(store.size) / pageSize { current[page] = store.bytes(at: page * pageSize, count: pageSize) }
    store.observer = { [unowned store] operation in
      guard case .write(let offset, let count) = operation else { return }
      for page in Int(offset) / pageSize..<(Int(offset) + count) / pageSize {
        let old = current.updateValue(store.bytes(at: page * pageSize, count: pageSize), forKey: page)
        before[page] = old ?? [UInt8](repeating: 0, count: pageSize)
      }
    }
    var reasons: Set<CorruptionReason> = []
    // With a few seeds, the first commits overwrite no page that has a valid older version.
    for commit in 0..<40 where commit < 9 || !reasons.contains(.stale) {
      before = [:]
      try edit(database, entries: commit == 0 ? 60 : 1 + random.below(commit % 3 == 0 ? 12 : 2), &random)
      guard commit > 3 else { continue }
      let (map, contents) = (try PageMap(store), try contents(of: database))
      for (page, old) in before.sorted(by: { $0.key < $1.key }) where old != current[page] {
        let image = store.processCrash()
        image.damage(old, at: page * pageSize)
        if database.space.layout.isReserved(page) {
          // Nothing in the file can show the loss of a meta page.
          guard page >= FileLayout.metaPages(pageSize: pageSize) else { continue }
          #expect(throws: DatabaseError.self) {
            try Database(store: image, path: "image", options: options(pageSize: 512))
          }
          continue
        }
        // An error names the first page of a run, and its padding holds nothing.
        let run = map.runs.first { run in
          let start = Int(run.first) * pageSize
          return image.bytes(at: start, count: run.length) != store.bytes(at: start, count: run.length)
        }
        let named = map.treePages.contains(page) ? PageID(page) : run?.first
        reasons.formUnion(try examine(image, contents, named: named, "seed \(seed), commit \(commit), page \(page)"))
      }
    }
    #expect(reasons.contains(.stale), "seed \(seed)")
  }

  /// All such blocks of one length have the same CRC.
  @Test func aLostValueThatEndsWithItsOwnCRCIsAnError() throws {
    func block(_ byte: UInt8) -> [UInt8] {
      let data = [UInt8](repeating: 0, count: 507) + [byte]
      return data + withUnsafeBytes(of: nt_crc32c(0, data, data.count)) { Array($0) }
    }
    #expect(nt_crc32c(0, block(1), 512) == nt_crc32c(0, block(2), 512))
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "blocks", options: options(pageSize: 512))
    try database.write { try $0.put($0.openTree("t"), [1], block(2)) }
    try database.checkpoint()
    let first = try PageMap(store).runs[0].first
    store.damage(block(1), at: Int(first) * 512)
    #expect(try database.check().problems.map(\.page) == [first])
  }

  /// The process has written the value itself, so a read does not verify it.
  @Test func aShrinkDoesNotGiveALostValueANewChecksum() throws {
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "shrink", options: options(pageSize: 4096))
    try database.write { batch in
      try batch.put(batch.openTree("t"), [0], [UInt8](repeating: 1, count: 8 << 20))
      try batch.put(batch.openTree("t"), [1], [UInt8](repeating: 1, count: 5000))
    }
    try database.write { _ = try $0.delete(TreeID(0), [0]) }
    try database.checkpoint()
    let first = try PageMap(store).runs[0].first
    store.damage([UInt8](repeating: 0, count: 4096), at: Int(first) * 4096)
    #expect(throws: DatabaseError.corrupt(page: first, reason: .checksum)) { try database.shrink() }
  }

  /// Most edits hit a few keys and keep their length, so that a page's old version differs in nothing but a value.
  private func edit(_ database: Database, entries: Int, _ random: inout SeededGenerator) throws {
    let pageSize = database.geometry.pageSize
    try database.write { batch in
      for _ in 0..<entries {
        let number = random.below(entries > 2 ? 40 : 3)
        let name = number % 3 == 2 ? String(repeating: "packed ", count: 5) : number % 13 == 1 ? "small" : "large"
        let (place, key) = (try batch.findOrCreateTree(name), Array("key \(number)".utf8))
        let length = number % 13 == 1 ? 8 : number % 7 == 2 ? pageSize * (1 + number % 3) : pageSize / 5
        let value = [UInt8](repeating: UInt8(random.below(256)), count: length)
        if random.chance(10) {
          _ = try batch.delete(key.span.bytes, in: place)
        } else {
          try batch.put(key.span.bytes, value.span.bytes, in: place)
        }
      }
    }
    try database.checkpoint()
  }

  private func contents(of database: Database) throws -> Contents {
    try database.withSnapshot { view in
      try (0..<view.treeCount).map { number in
        var cursor = view.tree(TreeID(UInt8(number))).cursor()
        var entries: [[UInt8]: [UInt8]] = [:]
        var more = try cursor.first()
        while more {
          entries[try Array(cursor.key)] = try Array(cursor.value)
          more = try cursor.next()
        }
        return entries
      }
    }
  }

  /// `named` is nil if nothing reaches the lost page. Returns the reasons that the check gives.
  private func examine(_ image: SimulatedPageStore, _ expected: Contents, named: PageID?, _ label: String) throws
    -> [CorruptionReason]
  {
    let fixture = try SharedFixture()
    try Data(bytes: image.base, count: Int(image.size)).write(to: URL(filePath: fixture.path))
    do {
      let salvage = try Salvage(fixture.path)
      salvage.run { #expect(expected[$0][Array($1)] == Array($2), "\(label)") }
      #expect(salvage.losses.map(\.page) == named.map { [$0] } ?? [], "\(label)")
    }
    // The second reader takes the roots from shared memory.
    let (first, second) = (try fixture.reader(), try fixture.reader())
    let writer = try Database(store: image, path: "image", options: options(pageSize: 512))
    defer { for database in [first, second, writer] { database.close() } }
    let problems = try writer.check().problems.filter { $0.reason != .leakedPage }
    #expect(problems.map(\.page) == named.map { [$0] } ?? [], "\(label)")
    let scrubber = try Scrubber(writer)
    let steps = sequence(first: scrubber.next()) { $0.endsPass ? nil : scrubber.next() }
    #expect(Set(steps.flatMap(\.damage).map(\.page)) == Set(problems.map(\.page)), "\(label)")

    func failures(_ read: (TreeID, _ key: [UInt8]) throws -> [UInt8]?) throws -> Set<PageID> {
      var pages: Set<PageID> = []
      for (number, entries) in expected.enumerated() {
        for (key, value) in entries {
          do {
            let isRight = try read(TreeID(UInt8(number)), key) == value
            #expect(isRight, "\(label)")
          } catch DatabaseError.corrupt(let page, _) { pages.insert(page) }
        }
      }
      return pages
    }
    let found = try failures { tree, key in try second.withSnapshot { try $0.tree(tree).value(key) } }
    #expect(found.isSubset(of: problems.map(\.page)), "\(label)")
    #expect((try? contents(of: first)) == (named == nil ? expected : nil), "\(label)")
    // An edit copies its path before it reads, and must not give an old page a new checksum.
    try writer.write { batch in
      let edited = try failures { tree, key in
        try key.withUnsafeBytes { try batch.locate(tree, $0).value.map { Array($0) } }
      }
      #expect(edited == found, "\(label)")
    }
    return problems.map(\.reason)
  }
}
