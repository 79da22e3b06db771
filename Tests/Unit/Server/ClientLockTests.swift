// Tasks that share a session, and its locks and elections, against a server of this process.
import NeedletailClient
import NeedletailTransport
import Testing

@Suite(.timeLimit(.minutes(1))) struct ClientLockTests {
  private struct Failed: Error {}

  private func withSessions(_ body: (Client, Session, Session) async throws -> Void) async throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = try Client(endpoints: [try Endpoint("127.0.0.1:\(server.port)")])
    defer { client.close() }
    try await body(client, try await Session(client), try await Session(client))
  }

  private func keys(_ client: Client) async throws -> [KeyValue] {
    try await client.range(RangeRequest(.prefix(Array("n/".utf8)))).kvs
  }

  /// Runs on the main actor until its first suspension, so `withLock` has queued the task when this returns.
  @MainActor private func start(_ body: @escaping @MainActor () async throws -> Void) async -> Task<Void, any Error> {
    var task: Task<Void, any Error>?
    await withCheckedContinuation { started in
      task = Task {
        started.resume()
        try await body()
      }
    }
    return task!
  }

  @Test func withLockGivesMutualExclusionAcrossTasksAndSessions() async throws {
    try await withSessions { client, first, second in
      try await withThrowingTaskGroup(of: Void.self) { group in
        for i in 0..<24 {
          group.addTask {
            try await Lock.withLock("n", i % 3 == 0 ? second : first) { _ in
              let before = try await client.get("count")?.value.count ?? 0
              try await client.put("count", String(repeating: "x", count: before + 1))
            }
          }
        }
        try await group.waitForAll()
      }
      #expect(try await client.get("count")?.value.count == 24)
      #expect(try await keys(client).isEmpty)
    }
  }

  @Test func lockWaitersRunInOrderAndCancelledOnesNeverRun() async throws {
    try await withSessions { client, session, _ in
      var tasks: [Task<Void, any Error>] = []
      try await Lock.withLock("n", session) { lock in
        for i in 0..<6 {
          tasks.append(
            await start { try await Lock.withLock("n", session) { _ in _ = try await client.put("ran/\(i)", "") } })
        }
        let cancelled = tasks.remove(at: 2)
        cancelled.cancel()
        await #expect(throws: ClientError.cancelled) { try await cancelled.value }
        let held = try await keys(client)
        #expect(held.map(\.createRevision) == [lock.revision])
      }
      for task in tasks { try await task.value }
      let ran = try await client.range(RangeRequest(.prefix(Array("ran/".utf8)))).kvs
      #expect(ran.sorted { $0.modRevision < $1.modRevision }.map(\.key.last) == Array("01345".utf8))
    }
  }

  @Test func cancellingOneWaiterOfASessionLeavesTheOthersWaiting() async throws {
    try await withSessions { client, session, _ in
      func waiter() -> Task<Bool, any Error> {
        Task {
          await session.waitUntilOver()
          return try await client.get("closing") != nil
        }
      }
      let (early, cancelled) = (waiter(), waiter())
      try await Task.sleep(for: .milliseconds(50))
      cancelled.cancel()
      _ = await cancelled.result
      let late = waiter()
      try await Task.sleep(for: .milliseconds(50))
      try await client.put("closing", "")
      try await session.close()
      for task in [early, late, waiter()] { #expect(try await task.value) }
    }
  }

  @Test(arguments: ["revoke", "delete", "disconnect"]) func losingTheLockCancelsTheWithLockClosureAndThrows(
    cause: String
  )
    async throws
  {
    try await withSessions { client, session, _ in
      let error = await #expect(throws: ClientError.self) {
        try await Lock.withLock("n", session) { lock in
          switch cause {
          case "revoke": try await client.revokeLease(session.lease)
          case "delete": try await client.delete(lock.key)
          default: client.close()
          }
          try await Task.sleep(for: .seconds(600))
        }
      }
      #expect(error?.description == "mutex: session is expired")
    }
  }

  @Test func withLockThrowsIfCancelOnLossIsSetAndTheLockKeyIsDeletedWhileHeld() async throws {
    try await withSessions { client, session, _ in
      let value = try await Lock.withLock("n", session, cancelOnLoss: true) { _ -> Int? in nil }
      #expect(value == nil)
      await #expect(throws: Failed.self) {
        try await Lock.withLock("n", session, cancelOnLoss: true) { _ in throw Failed() }
      }
      await #expect(throws: ClientError.self) {
        try await Lock.withLock("n", session, cancelOnLoss: true) { _ = try? await client.delete($0.key) }
      }
      #expect(try await keys(client).isEmpty)
    }
  }

  @Test func withLockIgnoresALossOnRequest() async throws {
    try await withSessions { client, session, _ in
      let wasDeleted = try await Lock.withLock("n", session, cancelOnLoss: false) { try await client.delete($0.key) }
      #expect(wasDeleted)
    }
  }

  @Test func theBodyOfWithLockRunsOnTheCallersActorAndNeedsNoSendableState() async throws {
    final class Counter { var count = 0 }
    @MainActor func count(_ session: Session) async throws -> Int {
      let counter = Counter()
      let returned = try await Lock.withLock("n", session) { _ in
        await Task.yield()
        MainActor.assertIsolated()
        counter.count += 1
        return counter
      }
      return returned.count
    }
    try await withSessions { _, session, _ in
      let counted = try await count(session)
      #expect(counted == 1)
    }
  }

  @Test func clientPutGetAndDeleteAcceptBinaryKeys() async throws {
    try await withSessions { client, _, _ in
      try await client.put([0xff, 0], [0xfe])
      #expect(try await client.get([0xff, 0])?.value == [0xfe])
      #expect(try await client.delete([0xff, 0]))
      #expect(try await client.get([0xff, 0]) == nil)
    }
  }

  @Test func withLockReleasesAfterAnErrorAndAfterCancellation() async throws {
    try await withSessions { client, session, _ in
      await #expect(throws: Failed.self) { try await Lock.withLock("n", session) { _ in throw Failed() } }
      #expect(try await keys(client).isEmpty)
      try await Task {
        try await Lock.withLock("n", session) { _ in withUnsafeCurrentTask { $0!.cancel() } }
      }.value
      #expect(try await keys(client).isEmpty)
    }
  }

  @Test func aClosureScopedLockAndAManuallyAcquiredLockOfTheSameSessionExcludeEachOther() async throws {
    try await withSessions { client, session, _ in
      let first = try await Lock.acquire("n", session)
      #expect(try await Lock.acquire("n", session).revision == first.revision)
      let exclusive = Task {
        try await Lock.withLock("n", session) { lock in
          let later = Task { try await Lock.acquire("n", session) }
          for _ in 0..<20 { _ = try await client.get("n") }
          return (lock.revision, later)
        }
      }
      for _ in 0..<20 { #expect(try await keys(client).map(\.createRevision) == [first.revision]) }
      try await first.release()
      let (revision, later) = try await exclusive.value
      #expect(revision > first.revision)
      #expect(try await later.value.revision > revision)
    }
  }

  @Test func withLockRecreatesALockKeyLeftBehindByItsOwnSession() async throws {
    try await withSessions { client, session, _ in
      let orphaned = try await client.put("n/" + String(session.lease, radix: 16), "")
      let revision = try await Lock.withLock("n", session) { $0.revision }
      #expect(revision > orphaned)
    }
  }

  @Test func aCancelledSecondElectionCampaignOfTheLeadingSessionLeavesItsLeaderKeyUnchanged() async throws {
    try await withSessions { client, session, _ in
      _ = try await Election.campaign("n", value: [1], session)
      let before = try await keys(client)
      let cancelled = Task {
        withUnsafeCurrentTask { $0!.cancel() }
        _ = try await Election.campaign("n", value: [2], session)
      }
      await #expect(throws: ClientError.cancelled) { try await cancelled.value }
      #expect(try await keys(client) == before)
    }
  }

  @Test func campaignsOfOneSessionShareAnElectionKeyThatIsDeletedWhenTheLastIsCancelled() async throws {
    try await withSessions { client, session, other in
      let holder = try await Lock.acquire("n", other)
      var waiters: [Task<Election, any Error>] = []
      for value: UInt8 in [1, 2] {
        waiters.append(Task { try await Election.campaign("n", value: [value], session) })
        while try await !keys(client).contains(where: { $0.value == [value] }) {}
      }
      for (waiter, remaining) in zip(waiters, [2, 1]) {
        waiter.cancel()
        await #expect(throws: ClientError.cancelled) { _ = try await waiter.value }
        #expect(try await keys(client).count == remaining)
      }
      #expect(try await keys(client).first?.key == holder.key)
    }
  }
}
