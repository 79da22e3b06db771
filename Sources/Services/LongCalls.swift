// Calls that one thread serves, one after the other, and of which each may take long. Whoever gives one up, or goes, has it
// end there, also while it is under way.
import NeedletailMember
import NeedletailMessages
import NeedletailThreads
import Synchronization

/// Sendable: the worker and the count are made for it; the rest belongs to the thread, and after it to who stops it.
final class LongCalls<Job: Sendable>: @unchecked Sendable {
  typealias Call = (job: Job, reply: ReplyAddress)

  enum Message: Sendable {
    case call(Job, ReplyAddress)
    case cancel(CallName)
    case lost(CallName.Connection)
  }

  private let worker: Worker<Message>
  private let sink: any ReplySink
  /// Of all clients together: those that wait, and the one under way.
  private let count = Atomic<Int>(0)
  private let countMax: Int
  private var waiting: [Call] = []
  private var current: ReplyAddress?
  private var isGivenUp = false

  init(_ name: String, niceness: Int32, waitingMax: Int, sink: any ReplySink) {
    worker = Worker(name, niceness: niceness)
    countMax = waitingMax + 1
    self.sink = sink
  }

  /// `serve` throws what is told in place of an answer.
  func start(_ serve: @escaping @Sendable (Call) throws(StatusError) -> Void) throws(ThreadError) {
    try worker.start { [self] in
      while let call = next() {
        do throws(StatusError) { try serve(call) } catch {
          sink.refuse(call.reply, error.code == .cancelled && worker.isStopping ? .stopped : error)
        }
        current = nil
        count.wrappingSubtract(1, ordering: .relaxed)
      }
    }
  }

  /// Calls that wait, and the one under way, are told so.
  func stop() {
    take(worker.stop())
    for call in waiting { sink.refuse(call.reply, .stopped) }
    waiting = []
  }

  // MARK: Any thread; never blocks

  /// The answer comes through the sink.
  func post(_ job: Job, _ reply: ReplyAddress) throws(StatusError) {
    guard !worker.isStopping else { throw StatusError.stopped }
    guard count.wrappingAdd(1, ordering: .relaxed).newValue <= countMax else {
      count.wrappingSubtract(1, ordering: .relaxed)
      throw StatusError.tooManyRequests
    }
    worker.post(.call(job, reply))
  }

  /// Nobody waits for the call's answer any more. Most that are given up are none of these.
  func cancel(_ name: CallName) { if isBusy { worker.post(.cancel(name)) } }

  /// Nobody waits for any of the connection's.
  func connectionLost(_ connection: CallName.Connection) { if isBusy { worker.post(.lost(connection)) } }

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
    isGivenUp = false
    return call
  }

  /// Whether somebody waits for the call under way.
  func goesOn() -> Bool {
    guard !worker.isStopping else { return false }
    take(worker.next(until_ns: 0) ?? [])
    return !isGivenUp
  }

  private func take(_ messages: [Message]) {
    for message in messages {
      switch message {
      case .call(let job, let reply): waiting.append((job, reply))
      case .cancel(let name): giveUp { CallName($0) == name }
      case .lost(let connection): giveUp { CallName($0).connection == connection }
      }
    }
  }

  private func giveUp(_ isMeant: (ReplyAddress) -> Bool) {
    if let current, isMeant(current) { isGivenUp = true }
    waiting.removeAll { call in
      guard isMeant(call.reply) else { return false }
      count.wrappingSubtract(1, ordering: .relaxed)
      sink.refuse(call.reply, .cancelled)
      return true
    }
  }
}
