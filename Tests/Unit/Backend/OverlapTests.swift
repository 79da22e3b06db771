// Checkpoints during an open update. They save the earlier updates, contain nothing of the open one, and never wait for it.

import Glibc
import NeedletailSystem
import Synchronization
import TestSupport
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

extension WriteBatch {
  /// Overwrites or deletes each of 30 keys of a tree, here and in `state`.
  fileprivate func rewrite(_ name: String, _ state: inout ModelState) throws {
    let tree = try openTree(name)
    state.number += 1
    for key in 0..<30 as Range<UInt8> {
      let deletes = (UInt64(key) + state.number) % 4 == 0
      let value = [UInt8](repeating: UInt8(truncatingIfNeeded: state.number), count: key % 15 == 0 ? 900 : 40)
      if deletes { _ = try delete(tree, [key]) } else { try put(tree, [key], value) }
      state.trees[name, default: [:]][[key]] = deletes ? nil : value
    }
    setWord(0, state.number)
    setWord(7, state.number &* 3)
  }

  /// Replaces committed records, creates a tree, grows the file into wide groups, and spills.
  fileprivate func changeEverything(_ state: inout ModelState, newTree: String) throws {
    try rewrite("t", &state)
    let long = [UInt8](repeating: 7, count: 2_100_000)
    try put(try openTree(newTree), [1], long)
    state.trees[newTree] = [[1]: long]
    #expect(try spillIfNeeded())
    try rewrite("t", &state)
  }
}

struct OverlapTests {
  enum Ending: CaseIterable {
    case commit, abort, kill
  }

  private struct Aborted: Error {}

  /// `outlasts`: the checkpoint begins inside the update and is written after it.
  @Test(
    .tags(.long), arguments: [(Ending.commit, false), (.commit, true), (.abort, false), (.abort, true), (.kill, false)])
  func crashRecoveryFromACheckpointBegunMidTransactionShowsNoUncommittedChanges(ending: Ending, outlasts: Bool)
    throws
  {
    let (store, explorer) = (SimulatedPageStore(), CrashExplorer(seed: seeds(1)[0], pageSize: 512))
    let database = try Database(store: store, path: "overlap", options: options(pageSize: 512, spills: true))
    var state = ModelState()
    try database.write { try $0.rewrite("t", &state) }
    try database.checkpoint()
    var legal = [state]
    try database.write { try $0.rewrite("t", &state) }
    let size = store.size
    func begin() throws -> PendingCheckpoint {
      legal.append(state)
      return try #require(try database.begin(force: true))
    }
    func finish(_ work: PendingCheckpoint) throws {
      try database.finish(work)
      legal.removeFirst()
    }

    var next = state
    try database.beginBatch()
    try database.batch.changeEverything(&next, newTree: "new")
    #expect(store.size > size && database.space.layout.firstWide != nil)
    explorer.watch(store) { legal }
    let work = try begin()
    #expect(work.meta.pages * 512 == size && work.meta.firstWide == nil)
    if !outlasts { try finish(work) }
    if ending == .kill { explorer.verify(store.processCrash(), 1, [state], "killed", always: true) }
    if ending == .commit {
      try database.commitBatch(nil)
      state = next
    } else {
      database.abortBatch()
    }
    if outlasts { try finish(work) }
    // Each slot's bitmap must follow the update's outcome.
    for _ in 0..<2 where ending != .kill { try finish(begin()) }
    explorer.explore(store, level: 1, nil, [state])
    store.observer = nil
    try database.expectSound()
    #expect(explorer.failure == nil && store.violations.isEmpty, "seed \(seeds(1)[0])")
  }

  @Test(arguments: [false, true]) func anUpdateInProgressWhenASyncFailsThrowsAndWritesNothingMoreToDisk(spills: Bool)
    throws
  {
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "failing", options: options(pageSize: 512, spills: true))
    var (state, operations) = (ModelState(), 0)
    try database.write { try $0.rewrite("t", &state) }
    func update() throws {
      try database.write { batch in
        try batch.rewrite("t", &state)
        store.faults[store.operations] = .error
        #expect(throws: DatabaseError.self) { try database.sync() }
        operations = store.operations
        if spills { try batch.spillIfNeeded() }
      }
    }
    #expect(throws: DatabaseError.self, performing: update)
    #expect(store.operations == operations)
  }

  /// The thread sanitizer runs this too. Nothing orders the edits and the checkpoints.
  @Test(arguments: [false, true]) func checkpointsTakenDuringAnOpenUpdateNeitherLoseCommitsNorPersistAbortedEdits(
    takesTurns: Bool
  ) throws {
    let fixture = try SharedFixture()
    let database = try fixture.open { ($0.takesTurns, $0.savesAtClose, $0.batchBytes) = (takesTurns, false, 1024) }
    let isDone = Atomic(false)
    let checkpoints = Atomic(0)
    let syncer = TestThread {
      while !isDone.load(ordering: .relaxed) {
        do { try database.checkpoint(force: true) } catch { Issue.record(error) }
        checkpoints.add(1, ordering: .relaxed)
        usleep(100)
      }
    }
    var state = ModelState()
    for round in 0..<9 {
      var next = state
      do {
        try database.write { batch in
          let before = checkpoints.load(ordering: .relaxed)
          try batch.changeEverything(&next, newTree: "new \(round)")
          while checkpoints.load(ordering: .relaxed) < before + 2 {
            try batch.rewrite("t", &next)
            try batch.spillIfNeeded()
          }
          if round == 8 { isDone.store(true, ordering: .relaxed) }
          if round % 3 == 2 { throw Aborted() }
        }
        state = next
      } catch is Aborted {}
    }
    syncer.join()
    database.close()
    let reopened = try fixture.open()
    try reopened.compare(state)
    try reopened.expectSound()
  }

  @Test(arguments: [false, true]) func syncDoesNotBlockWhileCloseAndShrinkWaitForAnOpenWriteTransaction(
    takesTurns: Bool
  ) throws {
    let fixture = try SharedFixture()
    let database = try fixture.open { ($0.takesTurns, $0.savesAtClose) = (takesTurns, false) }
    try database.write(generations: 1...1)
    let open = try database.beginWrite()
    let waiting = [TestThread { database.close() }, TestThread { _ = try? database.shrink() }]
    usleep(50_000)
    #expect(throws: Never.self) { try database.sync() }
    #expect(try fixture.generationAfterKill == 1)
    open.abort()
    for thread in waiting { thread.join() }
  }
}
