// Pages that are intact but stale: copies from another time, each with a valid checksum. Reads and edits give errors,
// or values that the key once had. They never trap, and never return another key's value.

import CNeedletail
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct ForeignPagesTests {
  /// One database at several moments, and every value that a key ever had.
  private struct History {
    var moments: [SimulatedPageStore] = []
    var values: [[UInt8]: Set<[UInt8]>] = [:]

    init(pageSize: Int) throws {
      let store = SimulatedPageStore()
      for life in 0..<5 {
        let database = try Database(store: store, path: "history", options: options(pageSize: pageSize))
        for round in 0..<4 {
          try database.write { batch in
            let tree = try batch.openTree("t")
            for i in stride(from: round, to: 300 + 60 * life, by: 3) {
              let key = Self.key(i, database.geometry.keyMax)
              let length = i % 25 == 0 ? 2 * pageSize + life : 4 + (i + life) % 30
              let value = Array("\(i)/\(life)/\(round)/".utf8) + [UInt8](repeating: 0x2E, count: length)
              try batch.put(tree, key, value)
              values[key, default: []].insert(value)
            }
            for i in stride(from: 5 * life + round, to: 300, by: 11) {
              _ = try batch.delete(tree, Self.key(i, database.geometry.keyMax))
            }
          }
          if round % 2 == 1 { try database.checkpoint() }
        }
        database.close()
        moments.append(store.processCrash())
      }
    }

    private static func key(_ i: Int, _ keyMax: Int) -> [UInt8] {
      [KeyShape.sharedPrefix, .equalHeads, .noPrefix][i % 3].key(i, keyMax: keyMax)
    }
  }

  @Test(arguments: seeds(4)) func pagesMixedInFromAnotherCheckpointNeverYieldAnotherKeysValue(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let pageSize = seed % 4 == 3 ? 4096 : 512
    let history = try History(pageSize: pageSize)
    var rejected = 0
    for _ in 0..<40 {
      let store = history.moments[random.below(history.moments.count)].processCrash()
      let other = history.moments[random.below(history.moments.count)]
      let used = 400 * 512 / pageSize
      for _ in 0...random.below(20) {
        let offset = random.below(used) * pageSize
        store.damage(other.bytes(at: offset, count: pageSize), at: offset)
      }
      do { try exercise(store, pageSize, history.values, &random) } catch is DatabaseError { rejected += 1 }
    }
    #expect(rejected > 0)
  }

  private func exercise(
    _ store: SimulatedPageStore, _ pageSize: Int, _ values: [[UInt8]: Set<[UInt8]>], _ random: inout SeededGenerator
  ) throws {
    let database = try Database(store: store, path: "mixed", options: options(pageSize: pageSize))
    defer { database.close() }
    let tree = try #require(database.tree(named: "t"))
    let keys = values.keys.sorted(by: lexicographic)
    var failure: DatabaseError?
    func attempt(_ body: () throws -> Void) throws {
      do { try body() } catch let error as DatabaseError { failure = error }
    }
    func read() throws {
      try database.withSnapshot { view in
        for key in keys {
          try attempt {
            guard let value = try view.tree(tree).value(key) else { return }
            #expect(values[key]?.contains(value) == true, "the value of another key")
          }
        }
      }
    }
    try read()
    for _ in 0..<4 {
      try attempt {
        try database.write { batch in
          for _ in 0..<20 {
            let key = keys[random.below(keys.count)]
            try attempt {
              switch random.below(8) {
              case 0: _ = try batch.deleteRange(tree, from: key, to: keys[random.below(keys.count)])
              case 1, 2, 3: _ = try batch.delete(tree, key)
              default: try batch.put(tree, key, values[key]?.first ?? [])
              }
            }
          }
        }
      }
      try attempt { try database.checkpoint() }
    }
    try read()
    try attempt { _ = try database.shrink() }
    if let failure { throw failure }
  }

  /// A branch refers to an intact page that is newer than the checkpoint. This happens if a checkpoint's meta page was
  /// lost and its pages were reused.
  @Test func aPageNewerThanTheCheckpointIsReportedAsCorrupt() throws {
    let patient = try Patient(pageSize: 512)
    let victim = patient.copy()
    let id = try #require(patient.find(.leaf).first)
    victim.edit(id) { MutablePageHeader($0).setTransaction(1 << 41) }
    let database = try victim.open()
    defer { database.close() }
    let tree = try #require(database.tree(named: "t"))
    let newer = DatabaseError.corrupt(page: PageID(id), reason: .transaction)
    var rejected = 0
    try database.withSnapshot { view in
      for key in patient.entries.keys {
        do {
          let value = try view.tree(tree).value(key)
          #expect(value == patient.entries[key])
        } catch let error as DatabaseError {
          #expect(error == newer)
          rejected += 1
        }
      }
    }
    #expect(rejected > 0)
    #expect(throws: newer) {
      try database.write { batch in for key in patient.entries.keys { try batch.put(tree, key, [1]) } }
    }
  }

  /// Two references to one page. Freeing it twice would later give it to two owners.
  @Test func putsAndRangeDeletesFailOnACorruptTreeThatReferencesOnePageTwice() throws {
    let patient = try Patient(pageSize: 512)
    let victim = patient.copy()
    let branch = try #require(patient.find(.branch, level: 1).first { BranchPage(patient.page($0)).count > 2 })
    victim.edit(branch) { page in
      let editor = BranchEditor(page, pageSize: 512)
      editor.setChild(1, editor.view.child(0))
      editor.setChecksum(1, editor.view.checksum(0))
    }
    let database = try victim.open(verifiesReads: false)
    defer { database.close() }
    let tree = try #require(database.tree(named: "t"))
    var rejected = 0
    for key in patient.entries.keys.sorted(by: lexicographic) {
      do { try database.write { try $0.put(tree, key, [1]) } } catch is DatabaseError { rejected += 1 }
    }
    #expect(rejected > 0)
    #expect(throws: DatabaseError.self) { try database.write { _ = try $0.deleteRange(tree, from: nil, to: nil) } }
  }

  /// After a lost write of a bitmap page, pages that the trees reach would be allocated as free.
  @Test func openRejectsAFileWhosePageAllocationBitmapIsFromAnOlderCheckpoint() throws {
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "lost", options: options(pageSize: 512))
    let tree = try database.write { try $0.openTree("t") }
    var bitmaps: [[UInt8]] = []
    for i in 0..<4 as Range<UInt8> {
      try database.write { for j in 0..<100 as Range<UInt8> { try $0.put(tree, [i, j], [i, j]) } }
      try database.checkpoint()
      bitmaps.append(store.bytes(at: 2 * metaSize, count: 2 * 512))
    }
    database.close()
    store.damage(bitmaps[1], at: 2 * metaSize)
    #expect(throws: DatabaseError.self) { try Database(store: store, path: "lost", options: options(pageSize: 512)) }
    store.damage(bitmaps[3], at: 2 * metaSize)
    try Database(store: store, path: "lost", options: options(pageSize: 512)).close()
  }
}
