// Overflow runs that move between trees: each has one owner, and keeps its birth and its checksums.

import TestSupport
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

extension WriteBatch {
  /// Moves a value from the tree "t" to "history", and deletes its entry.
  fileprivate func archive(_ key: [UInt8], edit: () throws(DatabaseError) -> Void = {}) throws {
    let (tree, history) = (try openTree("t"), try openTree("history"))
    try key.withUnsafeBytes { try moveRun(of: $0, in: tree, to: $0, in: history, edit: edit) }
    #expect(try delete(tree, key))
  }

  fileprivate func fill(_ numbers: Range<UInt8>) throws {
    for i in numbers {
      try put(try openTree("t"), [i], MovedRunTests.value(i))
      try spillIfNeeded()
    }
  }
}

struct MovedRunTests {
  fileprivate static func value(_ i: UInt8) -> [UInt8] { Array(repeating: i, count: 300 + 37 * Int(i)) }

  private func open(spills: Bool = false) throws -> Database {
    let store = SimulatedPageStore()
    store.poisonsReleased = true
    return try Database(store: store, path: "simulated", options: options(pageSize: 512, spills: spills))
  }

  private func expect(_ numbers: Range<UInt8>, in name: String, _ view: SnapshotView) throws {
    let tree = view.tree(try #require(view.tree(named: name)))
    #expect(tree.count == numbers.count)
    for i in numbers { #expect(try tree.value([i]) == Self.value(i)) }
  }

  @Test(arguments: [false, true], [false, true])
  func publishedAndNewRunsHaveOneOwnerAfterAMove(spills: Bool, aborts: Bool) throws {
    let database = try open(spills: spills)
    try database.write { try $0.fill(0..<20) }
    let result = try? database.write { batch in
      try batch.fill(20..<40)
      for i in UInt8(0)..<40 {
        try batch.archive([39 - i])
        try batch.spillIfNeeded()
      }
      if aborts { throw DatabaseError.closed }
      return true
    }
    #expect((result == nil) == aborts)
    try database.expectSound()
    try database.withSnapshot { try expect(aborts ? 0..<20 : 0..<40, in: aborts ? "t" : "history", $0) }
  }

  @Test func aReaderFromBeforeTheMoveKeepsARunThatItsNewOwnerFrees() throws {
    let database = try open()
    try database.write { try $0.fill(0..<20) }
    try database.withSnapshot { before in
      try database.write { for i in UInt8(0)..<20 { try $0.archive([i]) } }
      #expect(try database.write { try $0.deleteRange(try $0.openTree("history"), from: nil, to: nil) } == 20)
      try database.write { try $0.fill(20..<60) }
      try expect(0..<20, in: "t", before)
    }
    try database.expectSound()
  }

  @Test func anErrorDuringAMoveFailsTheBatchEvenIfItIsIgnored() throws {
    let database = try open()
    try database.write { try $0.fill(0..<3) }
    #expect(throws: DatabaseError.unsorted) {
      try database.write { _ = try? $0.archive([1]) { () throws(DatabaseError) in throw .unsorted } }
    }
    try database.expectSound()
    try database.withSnapshot { try expect(0..<3, in: "t", $0) }
  }

  @Test func aMoveKeepsACorruptValueDetectable() throws {
    let patient = try Patient(pageSize: 512)
    let key = try #require(patient.entries.filter { $0.value.count > 512 }.keys.min { $0.count < $1.count })
    for id in patient.runs { patient.edit(id) { $0.assumingMemoryBound(to: UInt8.self)[0] ^= 0x20 } }
    let database = try patient.open()
    try database.write { try $0.archive(key) }
    let owner = try #require(database.tree(named: "history"))
    #expect(throws: DatabaseError.self) { try database.withSnapshot { try $0.tree(owner).value(key) } }
  }

  @Test func shrinkingScrubAndSalvageHandleMovedRuns() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"), options(pageSize: 512))
    try database.write { batch in
      for i in UInt8(0)..<60 { try batch.put(try batch.openTree("filler"), [i], Array(repeating: 0, count: 100_000)) }
      try batch.fill(0..<100)
    }
    try database.write { batch in
      for i in UInt8(0)..<100 { try batch.archive([i]) }
      _ = try batch.deleteRange(try batch.openTree("filler"), from: nil, to: nil)
    }
    try database.checkpoint()
    do {
      let scrubber = try Scrubber(database)
      let steps = Array(sequence(first: scrubber.next()) { $0.endsPass ? nil : scrubber.next() })
      #expect(steps.flatMap(\.damage).isEmpty && steps.map(\.pages).reduce(0, +) > 400)
    }
    database.close()
    do {
      let salvage = try Salvage(directory.file("db"))
      var saved: [[UInt8]] = []
      salvage.run { saved.append(Array($2)) }
      #expect(salvage.losses.isEmpty && saved == (0..<100).map(Self.value))
    }
    let reopened = try Database.open(directory.file("db"))
    defer { reopened.close() }
    #expect(try reopened.shrink().outcome == .shrunk)
    try reopened.expectSound()
    try reopened.withSnapshot { try expect(0..<100, in: "history", $0) }
  }
}
