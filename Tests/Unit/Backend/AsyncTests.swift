// `updateAsync` and `syncAsync`.

import Glibc
import NeedletailSystem
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct AsyncTests {
  private struct Abandoned: Error {}

  private func open(_ store: SimulatedPageStore) throws -> Database {
    try Database(store: store, path: "async", options: options(pageSize: 512))
  }

  private func entries(_ database: Database) throws -> UInt64 {
    try database.update(.published) { update in update.count(in: try update.tree("t")) }
  }

  private func entriesAfterPowerCut(_ store: SimulatedPageStore) throws -> UInt64 {
    var random = SeededGenerator(1)
    return try entries(open(store.powerCut(.none, using: &random)))
  }

  private func put(_ key: String, _ database: Database) -> Task<Void, any Error> {
    Task { try await database.updateAsync(.durable) { try $0.put(key, "v", in: $0.tree("t")) } }
  }

  /// Runs `body` while the queue's thread is inside an update, which then commits one entry.
  private func whileBusy<R>(_ database: Database, _ body: (Task<Void, any Error>) async -> R) async throws -> R {
    let (hasStarted, mayEnd) = (Guarded(false), Guarded(false))
    let task = Task {
      try await database.updateAsync(.published) { update in
        hasStarted.withLock { $0 = true }
        while !mayEnd.withLock({ $0 }) { usleep(100) }
        try update.put("busy", "v", in: update.tree("t"))
      }
    }
    while !hasStarted.withLock({ $0 }) { await Task.yield() }
    let result = await body(task)
    mayEnd.withLock { $0 = true }
    try await task.value
    return result
  }

  @Test func queuedAsyncUpdatesShareOneCheckpoint() async throws {
    let store = SimulatedPageStore()
    let database = try open(store)
    let before = database.statistics.checkpoints
    let tasks = try await whileBusy(database) { _ in
      let tasks = (0..<20).map { put("key \($0)", database) }
      while database.asyncQueue.count < tasks.count { await Task.yield() }
      return tasks
    }
    for task in tasks { try await task.value }
    #expect(database.statistics.checkpoints == before + 1)
    #expect(try entriesAfterPowerCut(store) == 21)
  }

  @Test func syncAsyncMakesEarlierCommitsDurableWithoutWaitingForARunningUpdate() async throws {
    let store = SimulatedPageStore()
    let database = try open(store)
    try await database.updateAsync(.published) { try $0.put("k", "v", in: $0.tree("t")) }
    try await whileBusy(database) { _ in await #expect(throws: Never.self) { try await database.syncAsync() } }
    #expect(try entriesAfterPowerCut(store) == 1)
  }

  @Test func anAsyncUpdateSurvivesPowerLossOnlyAfterSyncAsync() async throws {
    let store = SimulatedPageStore()
    let database = try open(store)
    let result = try await database.updateAsync(.published) { update in
      try update.put("k", "v", in: update.tree("t"))
      return 7
    }
    #expect(try result == 7 && entriesAfterPowerCut(store) == 0)
    try await database.syncAsync()
    #expect(try entriesAfterPowerCut(store) == 1)
  }

  @Test func cancellingATaskAbortsItsQueuedUpdateButNotOneThatIsAlreadyRunning() async throws {
    let database = try open(SimulatedPageStore())
    try await whileBusy(database) { running in
      let waiting = put("cancelled", database)
      while database.asyncQueue.count < 1 { await Task.yield() }
      running.cancel()
      waiting.cancel()
      await #expect(throws: CancellationError.self) { try await waiting.value }
    }
    try await database.syncAsync()
    #expect(try entries(database) == 1)
  }

  @Test func asyncDatabaseCallsThrowOnAClosureErrorADiskErrorOrAClosedDatabase() async throws {
    let store = SimulatedPageStore()
    let database = try open(store)
    await #expect(throws: Abandoned.self) {
      try await database.updateAsync(.published) { update in
        try update.put("k", "v", in: update.tree("t"))
        throw Abandoned()
      }
    }
    #expect(try entries(database) == 0)
    store.faults[store.operations] = .error
    await #expect(throws: DatabaseError.self) { try await database.syncAsync() }
    database.close()
    await #expect(throws: DatabaseError.closed) { try await put("k", database).value }
    await #expect(throws: DatabaseError.closed) { try await database.syncAsync() }
  }

  @Test func aDatabaseDeinitializedAfterAnAsyncUpdateCanBeReopenedAtOnce() async throws {
    let directory = try TemporaryDirectory()
    for i in 0..<20 {
      let count = try await Database.open(directory.file("db")).updateAsync(.durable) { update in
        try update.put("key \(i)", "v", in: update.tree("t"))
        return update.count(in: try update.tree("t"))
      }
      #expect(count == UInt64(i + 1))
    }
  }
}
