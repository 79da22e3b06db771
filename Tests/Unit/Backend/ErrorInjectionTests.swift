// A fault at every operation gives a typed error. The database then rejects writes but still serves reads, and the disk
// opens as one of the legal states. A full disk does not latch: the batch fails and the next one works.

import TestSupport
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct ErrorInjectionTests {
  @Test(.tags(.long), arguments: seeds(3)) func aDiskFaultAtAnyIOOperationLeavesTheDatabaseRecoverable(seed: UInt64)
    throws
  {
    try everyOperation(seed, spills: false)
  }

  /// Batches spill to the file in parts. A fault in one part fails the batch.
  @Test(.tags(.long), arguments: seeds(1)) func anIOErrorWhileEvictingUncommittedPagesLeavesTheDatabaseRecoverable(
    seed: UInt64
  ) throws {
    try everyOperation(seed &* 2 &+ 1, spills: true)
  }

  private func everyOperation(_ seed: UInt64, spills: Bool) throws {
    let pageSize = 512
    let largeValues = seed % 2 == 0
    let steps = largeValues ? 8 : spills ? 9 : 16
    let total = try run(seed, pageSize, steps, largeValues, spills, faults: [:]).operations
    #expect(total > 10)
    // Images with large values are slow to check, so the test samples their operations.
    let stride = largeValues ? max(1, total / 24) : 1
    var outcomes: [SimulatedPageStore.Fault: Int] = [:]
    for operation in Swift.stride(from: Int(seed) % stride, to: total, by: stride) {
      for fault in SimulatedPageStore.Fault.allCases {
        let outcome = try run(seed, pageSize, steps, largeValues, spills, faults: [operation: fault])
        if let failure = outcome.failure {
          Issue.record("seed \(seed) \(fault) at operation \(operation): \(failure)")
          return
        }
        if outcome.sawError { outcomes[fault, default: 0] += 1 }
      }
    }
    #expect(outcomes.count == SimulatedPageStore.Fault.allCases.count)
  }

  private struct Outcome {
    var operations = 0
    var sawError = false
    var failure: String?
  }

  private func run(
    _ seed: UInt64, _ pageSize: Int, _ steps: Int, _ largeValues: Bool, _ spills: Bool,
    faults: [Int: SimulatedPageStore.Fault]
  ) throws -> Outcome {
    let store = SimulatedPageStore()
    store.faults = faults
    store.poisonsReleased = true
    var outcome = Outcome()
    let explorer = CrashExplorer(seed: seed, pageSize: pageSize)
    let database: Database
    do {
      database = try Database(store: store, path: "faulty", options: options(pageSize: pageSize, spills: spills))
    } catch {
      outcome.sawError = true
      explorer.verify(
        store.processCrash(), 1, [ModelState()], "process crash in open", always: faults.values.contains(.lost))
      explorer.explore(store, level: 2, nil, [ModelState()])
      outcome.failure = explorer.failure
      return outcome
    }
    let workload = Workload(
      seed: seed, store: store, database: database, state: ModelState(), largeValues: largeValues)
    do {
      for _ in 0..<steps {
        do {
          try workload.step()
        } catch DatabaseError.noSpace {
          // The step had no effect and latched no error, so later steps work.
          outcome.sawError = true
        }
        try workload.compareAll()
      }
      outcome.operations = store.operations
    } catch let error as DatabaseError {
      outcome.sawError = true
      do { try expectLatched(workload, error) } catch { outcome.failure = "\(error)" }
      explorer.verify(store.processCrash(), 1, workload.legal, "process crash", always: faults.values.contains(.lost))
      for _ in 0..<2 { explorer.explore(store, level: 2, nil, workload.legal) }
    }
    if outcome.failure == nil {
      // A batch that failed while it was written has allocated pages that only reopening frees.
      do {
        let report = try database.check()
        if !report.isClean { throw Difference("check: \(report.problems)") }
      } catch { outcome.failure = "\(error)" }
    }
    outcome.failure = outcome.failure ?? explorer.failure ?? store.violations.first
    workload.finish()
    return outcome
  }

  private func expectLatched(_ workload: Workload, _ error: DatabaseError) throws {
    var expected = error.description
    switch error {
    case .io: break
    // A spill is written in the background. If its batch is abandoned, the next write reports the failure.
    case .latched(let cause) where workload.hasAbandonedSpill: expected = cause
    default: throw Difference("\(error) is no I/O error")
    }
    let before = workload.store.operations
    for attempt in 0..<3 {
      do {
        if attempt == 1 {
          try workload.database.checkpoint()
        } else {
          try workload.database.write { try $0.put(try $0.openTree("more"), [1], [2]) }
        }
        throw Difference("the database took a write after \(error)")
      } catch DatabaseError.latched(let cause) {
        guard cause == expected else { throw Difference("latched by \(cause), not \(error)") }
      }
    }
    guard workload.store.operations == before else { throw Difference("a latched database went to the disk") }
    try workload.compareAll()
  }

  /// A failed sync may lose the file's new size while the page cache still shows it to the next process.
  @Test(arguments: [false, true]) func reopeningRestoresAFileSizeLostByAFailedSync(atCreation: Bool) throws {
    var random = SeededGenerator(1)
    // Which changes a failed sync loses depends on its number.
    for padding in 0...1 {
      let store = SimulatedPageStore()
      let options = options(pageSize: 4096)
      if !atCreation { try Database(store: store, path: "lost", options: options).close() }
      for _ in 0..<padding { try store.sync() }
      try store.grow(to: store.size + (2 << 20))
      store.faults[store.operations] = .lost
      #expect(throws: DatabaseError.self) { try store.sync() }
      let restarted = store.processCrash()
      let database = try Database(store: restarted, path: "lost", options: options)
      try database.update(.durable) { _ = try $0.tree("t") }
      let recovered = try Database(store: restarted.powerCut(.none, using: &random), path: "lost", options: options)
      #expect(recovered.tree(named: "t") != nil)
    }
  }

  @Test func writesFailOnAFullDiskAndResumeWithFreeSpace() throws {
    let store = SimulatedPageStore()
    store.poisonsReleased = true
    let database = try Database(store: store, path: "full", options: options(pageSize: 512))
    let tree = try database.write { try $0.openTree("t") }
    var entries: [[UInt8]: [UInt8]] = [:]
    store.spaceLimit = store.size
    var rejections = 0
    for i in 0..<400 {
      let key: [UInt8] = [UInt8(i >> 8), UInt8(i & 255)]
      // Space runs out in two ways: inside `put` for a large value, and at publication for small ones.
      let values =
        i % 2 == 0 ? [[UInt8](repeating: UInt8(i & 255), count: 20_000)] : Array(repeating: [1, 2, 3], count: 1)
      do {
        try database.write { for value in values { try $0.put(tree, key, value) } }
        entries[key] = values[0]
      } catch DatabaseError.noSpace {
        rejections += 1
        try database.withSnapshot { try $0.tree(tree).compare(entries) }
        try database.expectSound()
        if rejections == 3 { try database.checkpoint() }
        if rejections == 6 { store.spaceLimit = .max }
      }
    }
    #expect(rejections == 6)
    try database.withSnapshot { try $0.tree(tree).compare(entries) }
    try database.expectSound()
    try database.checkpoint()
    let image = store.processCrash()
    let again = try Database(store: image, path: "again", options: options(pageSize: 512))
    try again.withSnapshot { try $0.tree(tree).compare(entries) }
  }

  /// A deletion frees space on a full disk once it is durable.
  @Test func durableDeletionsMakeRoomForNewWritesOnAFullDisk() throws {
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "full", options: options(pageSize: 512))
    let tree = try database.write { try $0.openTree("t") }
    store.spaceLimit = store.size
    let value = [UInt8](repeating: 7, count: 50_000)
    var stored = 0
    for i in 0..<100 {
      do {
        try database.write { try $0.put(tree, [UInt8(i)], value) }
        stored += 1
      } catch DatabaseError.noSpace { break }
    }
    #expect(stored > 10 && stored < 100)
    try database.checkpoint()
    for i in 0..<5 { #expect(try database.write { try $0.delete(tree, [UInt8(i)]) }) }
    try database.checkpoint()
    try database.write { try $0.put(tree, [200], value) }
    try database.expectSound()
  }
}
