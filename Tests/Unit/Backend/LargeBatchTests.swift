// Batches that change more than their memory budget. `CrashTests.aCrashWhileEvictingUncommittedPagesRecoversToAnIntactCheckpoint` and
// `ErrorInjectionTests.anIOErrorWhileEvictingUncommittedPagesLeavesTheDatabaseRecoverable` cover crashes and errors.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct LargeBatchTests {
  /// Neither memory nor the file grows when one batch changes the same entries repeatedly.
  @Test func aLargeBatchStaysWithinItsMemoryBudget() throws {
    var options = options(pageSize: 512)
    options.batchBytes = 64 * options.pageSize
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "large", options: options)
    let tree = try database.write { try $0.openTree("t") }
    let size = store.size
    let keys = (0..<1_000).map { Array("key \($0 + 1_000)".utf8) }
    var most = 0
    try database.write { batch in
      for round in 0..<40 {
        for key in keys {
          try batch.put(tree, key, [UInt8](repeating: UInt8(round), count: 100 + round))
          try batch.spillIfNeeded()
          most = max(most, batch.scratch.pages)
        }
      }
    }
    #expect(most <= 64 && store.size == size)
    let entries = Dictionary(uniqueKeysWithValues: keys.map { ($0, [UInt8](repeating: 39, count: 139)) })
    try database.withSnapshot { try $0.tree(tree).compare(entries) }
    try database.expectSound()
  }

  /// A page that is stored after the pages of a spill in flight is still verified on its first read.
  @Test func aTransactionStillDetectsCorruptLeavesAfterSpillingDirtyPagesToDisk() throws {
    let patient = try Patient(pageSize: 512, gap: 100)
    for id in patient.find(.leaf).suffix(8) {
      let victim = patient.copy()
      let byte = victim.page(id).byte(500) ^ 1
      victim.edit(id, seals: false) { $0.storeBytes(of: byte, toByteOffset: 500, as: UInt8.self) }
      let database = try Database(
        store: victim.store, path: "damaged", options: options(pageSize: 512, spills: true))
      var (damaged, wrong) = (0, 0)
      #expect(throws: Abandoned.self) {
        try database.write { batch in
          let other = try batch.openTree("other")
          for i in 0..<20 {
            try batch.put(other, [UInt8(i)], [UInt8](repeating: 1, count: 100))
            try batch.spillIfNeeded()
          }
          #expect(batch.limit <= id)
          let tree = try #require(batch.tree(named: "t"))
          for (key, value) in patient.entries {
            do {
              let isRight = try key.withUnsafeBytes { try batch.get(tree, $0)?.elementsEqual(value) }
              if isRight != true { wrong += 1 }
            } catch is DatabaseError {
              damaged += 1
            }
          }
          throw Abandoned()
        }
      }
      #expect(damaged > 0 && wrong == 0, "page \(id)")
    }
  }

  private struct Abandoned: Error {}

  /// The pages that an abandoned batch has written are free again.
  @Test func anAbortedTransactionFreesThePagesThatItHadAlreadyWrittenToTheFile() throws {
    let database = try Database(
      store: SimulatedPageStore(), path: "large", options: options(pageSize: 512, spills: true))
    let tree = try database.write { try $0.openTree("t") }
    try database.checkpoint()
    let free = database.statistics.reusableBytes
    #expect(throws: Abandoned.self) {
      try database.write { batch in
        for i in 0..<200 {
          try batch.put(tree, [UInt8(i)], [UInt8](repeating: 1, count: i * 20))
          try batch.spillIfNeeded()
        }
        throw Abandoned()
      }
    }
    #expect(database.statistics.reusableBytes >= free)
    try database.expectSound()
  }
}
