// A queue of long-running calls that one thread serves in order. A cancellation or a disconnect ends a call, even while
// it runs.
import NeedletailMember
import NeedletailMessages
import NeedletailSystem
import Synchronization

/// Sendable: the worker and the count are thread-safe. The rest belongs to the thread, and then to the caller of
/// `stop`.
final class LongCalls<Job: Sendable>: @unchecked Sendable {
  typealias Call = (job: Job, reply: ReplyAddress)

  enum Message: Sendable {
    case call(Job, ReplyAddress)
    case cancel(CallID)
    case lost(CallID.Connection)
  }

  private let worker: Worker<Message>
  private let sink: any ReplySink
  /// The waiting calls and the running one, across all clients.
  private let count = Atomic<Int>(0)
  private let countMax: Int
  private var waiting: [Call] = []
  private var current: ReplyAddress?
  private var isCanceled = false

  init(_ name: String, niceness: Int32, waitingMax: Int, sink: any ReplySink) {
    worker = Worker(name, niceness: niceness)
    countMax = waitingMax + 1
    self.sink = sink
  }

  /// An error that `serve` throws becomes the call's response.
  func start(_ serve: @escaping @Sendable (Call) throws(StatusError) -> Void) throws(ThreadError) {
    try worker.start { [self] in
      while let call = next() {
        do throws(StatusError) { try serve(call) } catch {
          sink.reject(call.reply, error.code == .cancelled && worker.isStopping ? .stopped : error)
        }
        current = nil
        count.wrappingSubtract(1, ordering: .relaxed)
      }
    }
  }

  /// Fails the waiting calls and the running one.
  func stop() {
    take(worker.stop())
    for call in waiting { sink.reject(call.reply, .stopped) }
    waiting = []
  }

  // MARK: Any thread; never blocks

  /// The response goes to the sink. `extraPlaces` raises the limit for this call.
  func post(_ job: Job, _ reply: ReplyAddress, extraPlaces: Int = 0) throws(StatusError) {
    guard !worker.isStopping else { throw StatusError.stopped }
    guard count.wrappingAdd(1, ordering: .relaxed).newValue <= countMax + extraPlaces else {
      count.wrappingSubtract(1, ordering: .relaxed)
      throw StatusError.tooManyRequests
    }
    worker.post(.call(job, reply))
  }

  /// Cancels the call if it is here. Most canceled calls are not.
  func cancel(_ name: CallID) { if isBusy { worker.post(.cancel(name)) } }

  /// Cancels all calls of the connection.
  func connectionLost(_ connection: CallID.Connection) { if isBusy { worker.post(.lost(connection)) } }

  private var isBusy: Bool { count.load(ordering: .relaxed) > 0 && !worker.isStopping }

  // MARK: The thread

  private func next() -> Call? {
    while waiting.isEmpty {
      guard let messages = worker.next() else { return nil }
      take(messages)
    }
    guard !worker.isStopping else { return nil }
    let call = waiting.removeFirst()
    current = call.reply
    isCanceled = false
    return call
  }

  /// Whether the running call should continue, because its client still waits.
  func goesOn() -> Bool {
    guard !worker.isStopping else { return false }
    take(worker.next(until_ns: 0) ?? [])
    return !isCanceled
  }

  private func take(_ messages: [Message]) {
    for message in messages {
      switch message {
      case .call(let job, let reply): waiting.append((job, reply))
      case .cancel(let name): giveUp { CallID($0) == name }
      case .lost(let connection): giveUp { CallID($0).connection == connection }
      }
    }
  }

  private func giveUp(_ matches: (ReplyAddress) -> Bool) {
    if let current, matches(current) { isCanceled = true }
    waiting.removeAll { call in
      guard matches(call.reply) else { return false }
      count.wrappingSubtract(1, ordering: .relaxed)
      sink.reject(call.reply, .cancelled)
      return true
    }
  }
}
