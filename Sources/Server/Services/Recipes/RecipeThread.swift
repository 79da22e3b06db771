// The thread that runs `RecipeCore` for all callers, and the limits on its calls.
//
// All input arrives through the inbox: requests from reactors, results of the thread's proposals, and the watch hub's
// events, which `Replies` routes here.
import Logging
import NeedletailBackend
import NeedletailMember
import NeedletailMessages
import NeedletailSystem
import Synchronization

/// Sendable: the worker and the counters are thread-safe. The rest belongs to the thread.
package final class RecipeThread: @unchecked Sendable {
  /// Limits on the number of calls in flight and on the total size of their requests.
  private static let callsMax = 1 << 17
  private static let bytesMax = 64 << 20

  private let latch: Latch
  private let logger: Logger
  private let worker: Worker<RecipeCore.Message>
  private let monitor = Monitor()
  /// Guarded by the monitor, except for reads by the recipe thread.
  private var hasEndedWaiting = false
  private let callCount = Atomic<Int>(0)
  private let byteCount = Atomic<Int>(0)
  /// The core's count of queue scans, once the thread has stopped.
  private(set) var queueReads = 0

  init(sink: Replies, latch: Latch, logger: Logger) {
    (worker, self.latch, self.logger) = (sink.recipes, latch, logger)
  }

  func start(_ server: KVServer) throws(ThreadError) { try worker.start { self.run(server) } }

  func stop() { worker.stop() }

  // MARK: Any thread

  /// Fails waiting calls, and all later ones, with a shutdown error while the reactors can still respond. Their keys
  /// and leases remain. Returns once the responses are posted.
  package func endWaiting() {
    worker.post(.endWaiting)
    monitor.locked { while !hasEndedWaiting { monitor.wait() } }
  }

  func begin(_ request: RecipeRequest, reply: ReplyAddress, by caller: Caller?) throws(StatusError) {
    guard callCount.load(ordering: .relaxed) < RecipeThread.callsMax,
      byteCount.load(ordering: .relaxed) + request.byteCount <= RecipeThread.bytesMax
    else { throw StatusError.tooManyRequests }
    callCount.wrappingAdd(1, ordering: .relaxed)
    byteCount.wrappingAdd(request.byteCount, ordering: .relaxed)
    worker.post(.begin(request, reply, caller))
  }

  func post(_ message: RecipeCore.Message) { worker.post(message) }

  // MARK: The thread

  private func run(_ server: KVServer) {
    let core: RecipeCore
    do {
      core = try RecipeCore(
        server.store, server.consensus, hub: server.watch, sink: server.sink, host: Host(server: server), logger: logger
      ) { [worker] in worker.post($0) }
    } catch {
      return latch.fail("recipes: \(error)")
    }
    while let messages = worker.next(until_ns: core.nextDeadline_ns) {
      core.turn(messages, now_ns: monotonicNanoseconds())
      guard core.hasEndedWaiting, !hasEndedWaiting else { continue }
      monitor.locked {
        hasEndedWaiting = true
        monitor.signal()
      }
    }
    core.close()
    queueReads = core.queueReads
  }

  private struct Host: RecipeHost {
    let server: KVServer

    func propose(_ write: RecipeWrite, _ view: SnapshotView, reply: ReplyAddress, by caller: Caller?)
      throws(StatusError)
    {
      try server.propose(write, view, reply: reply, by: caller)
    }

    func withdraw(_ reply: ReplyAddress) { server.stopReading(for: reply) }

    func authorizeObserver(of name: [UInt8], _ caller: Caller?) throws(StatusError) {
      try server.authorize(.observe, LeaderRequest(name).encoded(), caller)
    }

    func release(_ request: RecipeRequest) {
      server.recipes.callCount.wrappingSubtract(1, ordering: .relaxed)
      server.recipes.byteCount.wrappingSubtract(request.byteCount, ordering: .relaxed)
    }
  }
}
