// Runs the blocking part of `updateAsync` and `syncAsync` on a thread of its own, so that no task blocks its executor.
//
// The thread works in rounds: it publishes every waiting update, and then one checkpoint serves them all. It starts with the
// first request and exits when idle, so closing a database need not stop it. Each request is a suspended task, which
// bounds the queue.

import NeedletailSystem

/// One call, from its submission until its task resumes.
final class AsyncRequest: Sendable {
  /// Returns the commit that must be complete before the call returns, if any.
  typealias Work = @Sendable (Database) throws -> PendingCommit?
  typealias Continuation = CheckedContinuation<Void, any Error>

  private enum State {
    case new
    case waiting(Database, Work, Continuation)
    case running(Database, Continuation)
    case ended
  }

  private let state = Guarded(State.new)

  /// Returns false if the request was cancelled.
  fileprivate func prepare(_ database: Database, _ work: @escaping Work, _ continuation: Continuation) -> Bool {
    state.withLock { state in
      guard case .new = state else { return false }
      state = .waiting(database, work, continuation)
      return true
    }
  }

  /// Ends the request unless its work has started.
  fileprivate func cancel() {
    let continuation: Continuation? = state.withLock { state in
      switch state {
      case .new:
        state = .ended
        return nil
      case .waiting(_, _, let continuation):
        state = .ended
        return continuation
      case .running, .ended: return nil
      }
    }
    continuation?.resume(throwing: CancellationError())
  }

  // `start` and `sync` are not inlined, so that their references to the database end before the task resumes. The task
  // may release the database and expect the file to be closed.

  @inline(never) fileprivate func start() throws -> PendingCommit? {
    let started: (database: Database, work: Work)? = state.withLock { state in
      guard case .waiting(let database, let work, let continuation) = state else { return nil }
      state = .running(database, continuation)
      return (database, work)
    }
    guard let started else { return nil }
    return try started.work(started.database)
  }

  @inline(never) fileprivate func sync(_ commit: PendingCommit) throws {
    guard case .running(let database, _) = state.withLock({ $0 }) else { return }
    try database.complete(commit)
  }

  fileprivate func finish(_ result: Result<Void, any Error>) {
    let continuation: Continuation? = state.withLock { state in
      defer { state = .ended }
      switch state {
      case .waiting(_, _, let continuation), .running(_, let continuation): return continuation
      case .new, .ended: return nil
      }
    }
    continuation?.resume(with: result)
  }
}

/// Unchecked Sendable: `mutex` guards all state.
final class AsyncQueue: @unchecked Sendable {
  private static let idleMax_ns: UInt64 = 1_000_000_000

  private let mutex = PlainMutex()
  private let submitted = Condition()
  private var waiting: [AsyncRequest] = []
  private var hasThread = false

  /// The number of requests that wait for the next round.
  var count: Int {
    mutex.lock()
    defer { mutex.unlock() }
    return waiting.count
  }

  /// Runs `work` on the queue's thread. Returns when the commit that `work` returns, if any, is complete.
  func run(on database: Database, _ work: @escaping AsyncRequest.Work) async throws {
    // Reject a forked child before locking: it lacks the queue's thread, and may have inherited the mutex locked.
    try database.checkHome()
    let request = AsyncRequest()
    try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { (continuation: AsyncRequest.Continuation) in
        guard request.prepare(database, work, continuation) else {
          return continuation.resume(throwing: CancellationError())
        }
        do throws(ThreadError) { try submit(request) } catch {
          request.finish(.failure(DatabaseError.io(operation: "pthread_create", errno: error.code, offset: 0)))
        }
      }
    } onCancel: {
      request.cancel()
    }
  }

  private func submit(_ request: AsyncRequest) throws(ThreadError) {
    mutex.lock()
    defer { mutex.unlock() }
    if !hasThread {
      try Thread("async-update") { self.serve() }.detach()
      hasThread = true
    }
    waiting.append(request)
    submitted.signalOne()
  }

  private func serve() {
    while let round = nextRound() {
      var unsynced: [(request: AsyncRequest, commit: PendingCommit)] = []
      for request in round {
        let outcome = Result { try request.start() }
        if case .success(let commit?) = outcome, commit.mustWait {
          unsynced.append((request, commit))
        } else {
          request.finish(outcome.map { _ in })
        }
      }
      // The first checkpoint covers the whole round. If it fails, each request gets the error that `sync` would throw.
      for (request, commit) in unsynced { request.finish(Result { try request.sync(commit) }) }
    }
  }

  /// Returns nil if the thread is to exit.
  private func nextRound() -> [AsyncRequest]? {
    mutex.lock()
    defer { mutex.unlock() }
    let deadline_ns = monotonicNanoseconds() + Self.idleMax_ns
    while waiting.isEmpty, submitted.wait(mutex, until_ns: deadline_ns) {}
    hasThread = !waiting.isEmpty
    defer { waiting = [] }
    return hasThread ? waiting : nil
  }
}
