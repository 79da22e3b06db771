// Durable updates of many threads, which share checkpoints: none of them returns, or is read, before it is on disk.

import Glibc
import NeedletailSystem
import Synchronization
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct SharedCheckpointTests {
  private static func put(_ database: Database, _ thread: Int, _ value: Int) throws {
    try database.update { update in
      try update.put([UInt8(thread)].span.bytes, [UInt8(value)].span.bytes, in: update.tree("t"))
    }
  }

  /// The last value that each of `threads` put.
  private static func values(_ image: SimulatedPageStore, threads: Int) throws -> [Int] {
    let database = try Database(store: image, path: "image", options: options(pageSize: 512))
    defer { database.close() }
    try database.expectSound()
    return try values(database, threads: threads)
  }

  private static func values(_ database: Database, threads: Int) throws -> [Int] {
    try database.withSnapshot { snapshot in
      let tree = snapshot.tree(named: "t").map(snapshot.tree)
      return try (0..<threads).map { try tree?.value([UInt8($0)])?.first.map { Int($0) } ?? 0 }
    }
  }

  /// Threads 1 to 7 run `body` and publish one update each while thread 0 is inside a checkpoint. That checkpoint then
  /// continues.
  private func publishDuringACheckpoint(
    _ store: SharedStore, _ database: Database, syncsLeft: Int = .max, _ body: @escaping @Sendable (Int) -> Void
  ) throws {
    let threads = Guarded<[TestThread]>([])
    store.afterNextSync {
      let before = database.statistics.batches
      threads.withLock { threads in
        threads = (1..<8).map { thread in TestThread { body(thread) } }
      }
      while database.statistics.batches < before + 7 { sched_yield() }
      store.syncsLeft.store(syncsLeft, ordering: .relaxed)
    }
    try Self.put(database, 0, 1)
    for thread in threads.withLock({ $0 }) { thread.join() }
  }

  @Test func updatesCommittedDuringACheckpointAreAllMadeDurableByOneFurtherCheckpoint() throws {
    let store = SharedStore()
    let database = try Database(store: store, path: "shared", options: options(pageSize: 512))
    let before = database.statistics.checkpoints
    let found = Guarded([Int](repeating: 0, count: 8))
    try publishDuringACheckpoint(store, database) { thread in
      do {
        try Self.put(database, thread, 1)
        let values = try Self.values(store.afterPowerCut(), threads: 8)
        found.withLock { $0[thread] = values[thread] }
      } catch { Issue.record("\(error)") }
    }
    #expect(found.withLock { $0 } == [0, 1, 1, 1, 1, 1, 1, 1])
    #expect(database.statistics.checkpoints == before + 2)
    database.close()
  }

  @Test func aFailedCheckpointFailsEveryWaitingUpdate() throws {
    let store = SharedStore()
    let database = try Database(store: store, path: "failing", options: options(pageSize: 512))
    let failures = Atomic(0)
    let latched = Atomic(0)
    // The first checkpoint has one sync to go.
    try publishDuringACheckpoint(store, database, syncsLeft: 1) { thread in
      do { try Self.put(database, thread, 1) } catch DatabaseError.io {
        failures.add(1, ordering: .relaxed)
      } catch DatabaseError.latched { latched.add(1, ordering: .relaxed) } catch { Issue.record("\(error)") }
    }
    #expect(failures.load(ordering: .relaxed) == 1)
    #expect(latched.load(ordering: .relaxed) == 6)
    database.close()
  }

  /// After a power cut at any operation of any thread, every update that had returned or had been read is present.
  @Test(arguments: seeds(6)) func concurrentDurableUpdatesThatHaveReturnedOrBeenReadSurviveAPowerCutAtAnyIOOperation(
    seed: UInt64
  )
    throws
  {
    let threads = 5
    let store = SharedStore()
    let database = try Database(store: store, path: "crashing", options: options(pageSize: 512))
    let returned = Guarded([Int](repeating: 0, count: threads))
    let failure = Guarded<String?>(nil)
    let images = Atomic(0)
    var random = SeededGenerator(seed)
    store.withDisk { disk in
      disk.observer = { [unowned disk] operation in
        // A copy of the elements: the thread sanitizer does not see the reference count that guards a shared buffer.
        var least = returned.withLock { $0.map(\.self) }
        let survival = SimulatedPageStore.Survival.allCases[random.below(6)]
        let image = disk.powerCut(survival, using: &random)
        images.add(1, ordering: .relaxed)
        do {
          // The updates of thread 0 are not durable, and may be read before their sync.
          let read = try Self.values(database, threads: threads)
          for thread in 1..<threads { least[thread] = max(least[thread], read[thread]) }
          let values = try Self.values(image, threads: threads)
          guard zip(values, least).allSatisfy({ $0 >= $1 }) else {
            throw Difference("\(values), returned or read: \(least)")
          }
        } catch {
          failure.withLock { $0 = $0 ?? "\(survival) at \(disk.operations), \(operation): \(error)" }
        }
      }
    }
    let workers = (0..<threads).map { thread in
      TestThread {
        do {
          for value in 1...12 {
            if thread == 0 {
              try database.update(.published) {
                try $0.put([UInt8(0)].span.bytes, [UInt8(value)].span.bytes, in: $0.tree("t"))
              }
              try database.sync()
            } else {
              try Self.put(database, thread, value)
            }
            returned.withLock { $0[thread] = value }
          }
        } catch { failure.withLock { $0 = $0 ?? "thread \(thread): \(error)" } }
      }
    }
    for worker in workers { worker.join() }
    store.withDisk { $0.observer = nil }
    #expect(failure.withLock { $0 } == nil, "seed \(seed)")
    #expect(images.load(ordering: .relaxed) > 100)
    #expect(try Self.values(store.afterPowerCut(), threads: threads) == [12, 12, 12, 12, 12])
    database.close()
  }

  /// Each thread's last update that returned is there, and the next one found the database closed.
  @Test func closingTheDatabaseDuringConcurrentSyncedUpdatesLosesNoAcknowledgedUpdate() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    let database = try Database.open(path)
    let returned = Guarded([Int](repeating: 0, count: 4))
    let workers = (0..<4).map { thread in
      TestThread {
        do {
          for value in 1... {
            try Self.put(database, thread, value % 200)
            returned.withLock { $0[thread] = value % 200 }
          }
        } catch { if error as? DatabaseError != .closed { Issue.record("\(error)") } }
      }
    }
    while returned.withLock({ $0.contains { $0 < 3 } }) { sched_yield() }
    database.close()
    for worker in workers { worker.join() }
    let again = try Database.open(path)
    defer { again.close() }
    let tree = try #require(again.tree(named: "t"))
    let last = returned.withLock { $0 }
    try again.withSnapshot { snapshot in
      for thread in 0..<4 {
        // One more may have been published, and made durable by `close`, before it could return.
        let value = try Int(snapshot.tree(tree).value([UInt8(thread)])?.first ?? 0)
        #expect(value == last[thread] || value == (last[thread] + 1) % 200)
      }
    }
  }
}
