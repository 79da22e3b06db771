// Public updates that change more than they may keep in memory.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct LargeUpdateTests {
  enum Edit: CaseIterable {
    case put, putLarge, append, overwrite, delete, deleteRange, cursorPut, cursorDelete
  }

  private typealias Entries = [[UInt8]: [UInt8]]
  private struct Abandoned: Error {}
  private static let pagesMax = 16
  private static let count = 1_500

  private func key(_ i: Int) -> [UInt8] { [UInt8(i >> 8), UInt8(i & 255)] }
  private func value(_ i: Int, _ length: Int = 40) -> [UInt8] { [UInt8](repeating: UInt8(i & 255), count: length) }

  private func open(_ store: SimulatedPageStore) throws -> Database {
    var options = options(pageSize: 512)
    options.batchBytes = Self.pagesMax * 512
    return try Database(store: store, path: "large", options: options)
  }

  /// Stores the even keys durably.
  private func fill(_ database: Database) throws -> Entries {
    let entries = Dictionary(uniqueKeysWithValues: (0..<Self.count).map { (key(2 * $0), value($0)) })
    try database.update(.durable) { update in
      let tree = try update.tree("t")
      for i in 0..<Self.count { try update.append(key(2 * i), value(i), in: tree) }
    }
    return entries
  }

  private func expect(_ database: Database, _ entries: Entries) throws {
    let tree = try #require(database.tree(named: "t"))
    try database.withSnapshot { try $0.tree(tree).compare(entries) }
    try database.expectSound()
  }

  /// Makes scattered edits of one kind, and checks the dirty pages after each.
  private func apply(_ edit: Edit, _ update: borrowing Update, _ entries: inout Entries) throws {
    let tree = try update.tree("t")
    var cursor = try update.cursor(in: tree)
    var dirtyMax = 0
    for step in 0..<Self.count / 2 {
      var name = key(2 * (step * 7 % Self.count))
      var new: [UInt8]? = nil
      switch edit {
      case .put, .putLarge, .overwrite:
        if edit != .overwrite { name[1] += 1 }
        new = value(step, edit != .putLarge ? 50 : step % 100 == 0 ? 30_000 : 900)
        try update.put(name, new ?? [], in: tree)
      case .append:
        (name, new) = (key(2 * Self.count + step), value(step))
        try update.append(name, value(step), in: tree)
      case .delete: _ = try update.delete(name, in: tree)
      case .deleteRange: _ = try update.delete(from: name, to: name + [0], in: tree)
      case .cursorPut:
        new = value(step, 50)
        _ = try cursor.seek(name)
        try cursor.put(value(step, 50))
      case .cursorDelete:
        _ = try cursor.seek(name)
        try cursor.delete()
      }
      entries[name] = new
      dirtyMax = max(dirtyMax, update.batch.scratch.pages)
      let found = try update.get(name, in: tree)
      try #require(found == new)
    }
    let hasSpilled = update.batch.spillBudget.hasSpilled
    #expect(hasSpilled && dirtyMax <= Self.pagesMax)
  }

  @Test(arguments: Edit.allCases) func aLargeUpdateIsAtomicAndBoundedInMemory(_ edit: Edit) throws {
    let store = SimulatedPageStore()
    let database = try open(store)
    let before = try fill(database)
    var after = before
    var random = SeededGenerator(1)
    var images: [SimulatedPageStore] = []
    #expect(throws: Abandoned.self) {
      try database.update(.published) { update in
        try apply(edit, update, &after)
        images = SimulatedPageStore.Survival.allCases.map { store.powerCut($0, using: &random) }
        throw Abandoned()
      }
    }
    for image in images { try expect(open(image), before) }
    try expect(database, before)

    after = before
    try database.update(.durable) { try apply(edit, $0, &after) }
    try expect(database, after)
    try expect(open(store.powerCut(.none, using: &random)), after)
  }

  @Test func aCursorVisitsEachEntryOnceWhileItsTransactionCreatesTreesAndEvictsDirtyPages() throws {
    let database = try open(SimulatedPageStore())
    try database.update(.published) { update in
      // A name this long puts a tree into the shared one, where creating another tree moves its entries.
      let prefix = String(repeating: "n", count: 40)
      let tree = try update.tree(prefix)
      for i in 0..<500 { try update.put(key(i), value(i), in: tree) }
      var cursor = try update.cursor(in: tree)
      var values: [[UInt8]?] = []
      var more = try cursor.first()
      while more, values.count <= 500 {
        _ = try update.tree(prefix + String(values.count))
        values.append(try cursor.value())
        try #require(update.batch.scratch.pages <= Self.pagesMax)
        more = try cursor.next()
      }
      #expect(values == (0..<500).map { value($0) })
    }
    try database.expectSound()
  }

  @Test func aPutStoresTheCorrectValueWhenItsSourceBytesLieInTheSameUpdatesPages() throws {
    let database = try open(SimulatedPageStore())
    let large = value(7, 3_000)
    try database.update(.published) { update in
      let tree = try update.tree("t")
      try update.put(key(0), large, in: tree)
      for i in 1..<100 {
        let batch = update.batch
        guard let own = try key(i - 1).withUnsafeBytes({ try batch.get(tree.place.id, $0) }) else { throw Abandoned() }
        try update.put(key(i), RawSpan(_unsafeBytes: own), in: tree)
      }
    }
    try expect(database, Dictionary(uniqueKeysWithValues: (0..<100).map { (key($0), large) }))
  }

  @Test func aFailedWriteOfEvictedDirtyPagesAbortsTheTransactionEvenIfPutErrorsAreIgnored() throws {
    let store = SimulatedPageStore()
    let database = try open(store)
    let before = try fill(database)
    store.faults[store.operations] = .noSpace
    #expect(throws: DatabaseError.self) {
      try database.update(.published) { update in
        let tree = try update.tree("t")
        for i in 0..<Self.count { try? update.put(key(i), value(1), in: tree) }
      }
    }
    try expect(database, before)
  }

  /// The deletions touch every leaf before they empty any, and the file has no space for those copies.
  @Test func aTransactionThatTouchesEveryLeafCanDeleteAllKeysOnAFullDisk() throws {
    let store = SimulatedPageStore()
    let database = try open(store)
    store.spaceLimit = store.size
    var stored = 0
    while true {
      do {
        try database.update(.durable) { update in
          let tree = try update.tree("t")
          for i in stored..<stored + 50 { try update.append(key(i), value(i, 80), in: tree) }
        }
      } catch DatabaseError.noSpace { break }
      stored += 50
    }
    try #require(stored > 5_000)
    try database.update(.published) { update in
      let tree = try update.tree("t")
      for i in Array(stride(from: 0, to: stored, by: 2)) + stride(from: 1, to: stored, by: 2) {
        _ = try update.delete(key(i), in: tree)
      }
    }
    try expect(database, [:])
  }
}
