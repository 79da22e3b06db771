// What all parts of the server have in common that work on a thread of their own and are told what to do.
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads
import Synchronization

/// What the threads of one member share.
package struct ServiceContext: Sendable {
  package let store: Store
  package let status: NodeStatus
  package let inbox: MemberInbox
  package let quota: Quota
  package let sink: Replies
  package let latch: Latch
  package let logger: Logger

  /// `onFailure`: see `Latch`.
  package init(
    _ store: Store, _ inbox: MemberInbox, _ quota: Quota, clients: any ReplySink, logger: Logger,
    onFailure: @escaping @Sendable (String) -> Void
  ) {
    (self.store, status, self.inbox, self.quota, self.logger) = (store, inbox.status, inbox, quota, logger)
    sink = Replies(clients: clients, inbox)
    latch = Latch(logger) { [status] reason in
      // No further request could be answered.
      status.isStopping.store(true, ordering: .releasing)
      onFailure(reason)
    }
  }
}

/// What the server starts and stops.
package protocol Service: AnyObject, Sendable {
  func start() throws(ThreadError)
  func stop()
}

/// One that takes messages.
protocol WorkerService: Service {
  associatedtype Message: Sendable
  var worker: Worker<Message> { get }
  /// The thread: until the worker gives it nothing more.
  func run()
}

extension WorkerService {
  package func start() throws(ThreadError) {
    try worker.start { self.run() }
  }

  package func stop() { worker.stop() }
}

/// How many requests wait for a service. Its thread counts off those that it begins.
struct Waiting: ~Copyable, Sendable {
  private let count = Atomic<Int>(0)
  private let countMax: Int

  init(atMost count: Int) { countMax = count }

  /// Posts a request whose answer comes later. Any thread; never blocks.
  borrowing func post<Message>(_ message: Message, to worker: Worker<Message>) throws(StatusError) {
    guard !worker.isStopping else { throw StatusError.stopped }
    guard count.wrappingAdd(1, ordering: .relaxed).newValue <= countMax else {
      begun(1)
      throw StatusError.tooManyRequests
    }
    worker.post(message)
  }

  borrowing func begun(_ requests: Int) { count.wrappingSubtract(requests, ordering: .relaxed) }
}
