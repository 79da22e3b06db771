// Common types for the server's services, which each process messages on their own thread.
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSystem
import Synchronization

/// The state that the threads of one member share.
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
      // No further request can be served.
      status.isStopping.store(true, ordering: .releasing)
      onFailure(reason)
    }
  }

  /// Grants the ticket at the `ReadGate`, and wakes the reactors that wait for it.
  package func grantReads(ticket: UInt64, reactors: Int) {
    for reactor in status.reads.grant(ticket, reactors: reactors) { sink.deliver(.wakeUp, to: reactor) }
  }
}

/// A component that the server starts and stops.
package protocol Service: AnyObject, Sendable {
  func start() throws(ThreadError)
  func stop()
}

/// A service whose thread processes the messages of a `Worker`.
protocol WorkerService: Service {
  associatedtype Message: Sendable
  var worker: Worker<Message> { get }
  /// The thread's body. Returns when the worker stops.
  func run()
}

extension WorkerService {
  package func start() throws(ThreadError) {
    try worker.start { self.run() }
  }

  package func stop() { worker.stop() }
}

/// Bounds the number of requests that wait for a service. The service's thread subtracts those that it starts.
struct Waiting: ~Copyable, Sendable {
  private let count = Atomic<Int>(0)
  private let countMax: Int

  init(atMost count: Int) { countMax = count }

  /// Posts a request for an asynchronous response. Any thread; never blocks.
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
