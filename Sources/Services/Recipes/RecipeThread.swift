// Locks and elections on behalf of clients. One thread runs etcd's recipes for all callers. A waiting caller costs no
// thread, only a record and two watches: on its own key and on its predecessor's.
//
// Correctness rests on these rules:
// - One transaction enters the queue, and the entry lasts while its key keeps that create revision. The key and its
//   predecessor are read from the same view, which is no older than the transaction's response. A caller that is told
//   it holds the lock therefore held it at some moment after its call began.
// - A watch starts at the revision after the view in which its key existed, so no deletion is missed.
// - Only the immediate predecessor is watched, so a deletion wakes one waiter. The predecessor is usually another local
//   call, which is known without scanning the queue. Clients can make a queue very long.
// - The key of an abandoned call is deleted, unless another call with the same lease still uses it.
//
// All input arrives through the inbox: requests from reactors, results of the thread's proposals, and the watch hub's
// events, which `Replies` routes here.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads
import Synchronization

/// Sendable: the worker and the counters are thread-safe. The rest belongs to the thread.
package final class RecipeThread: @unchecked Sendable {
  /// The TTL in seconds of the lease that is granted when a caller gives none.
  static let leaseTTL: Int64 = 60
  /// Limits on the number of calls in flight and on the total size of their requests.
  private static let callsMax = 1 << 17
  private static let bytesMax = 64 << 20
  /// The interval between the retries of key deletions that failed with a transient error.
  static let retry_ns: UInt64 = 100_000_000

  enum Message: Sendable {
    case begin(RecipeRequest, ReplyAddress, Caller?)
    case observe(name: [UInt8], ResponseStream, Caller?)
    case readConfirmed(ResponseStream, unless: StatusError?)
    /// The client canceled the call.
    case cancel(CallID)
    /// The connection has closed.
    case lost(CallID.Connection)
    case responded(call: UInt32, status: UInt32, body: [UInt8])
    case delivered(StreamDelivery)
    case drained(ResponseStream)
    case closed(ResponseStream)
    case endWaiting
  }

  enum Target {
    case own(RecipeCall)
    case predecessor(RecipeCall)
    case observer(LeaderObserver)
  }

  let store: Store
  private let status: NodeStatus
  let sink: any ReplySink
  private let latch: Latch
  let logger: Logger
  let worker: Worker<Message>
  private let monitor = Monitor()
  /// Set at shutdown: no call waits from then on. Guarded by the monitor, except for reads by the recipe thread.
  private var hasEndedWaiting = false
  let callCount = Atomic<Int>(0)
  let byteCount = Atomic<Int>(0)

  // The fields below belong to the thread.
  /// Set only while the thread runs. The server owns this object, so a lasting reference would form a cycle.
  private(set) var server: KVServer?
  var reader: ReaderHandle?
  var calls: [UInt32: RecipeCall] = [:]
  private var lastNumber: UInt32 = 0
  /// The cancelable calls, by connection and stream.
  var patient: [CallID.Connection: [UInt32: RecipeCall]] = [:]
  /// The last call of each queue, by prefix. Earlier calls are linked from it.
  var queueTails: [[UInt8]: RecipeCall] = [:]
  /// The number of queue scans for a call's predecessor.
  var queueReads = 0
  /// The number of calls that use each key.
  var users: [[UInt8]: Int] = [:]
  /// Deletions in flight, by proposal number. `retries` holds those to be retried.
  var leaving: [UInt32: QueueEntry] = [:]
  var retries: [QueueEntry] = []
  /// When the next batch of `retries` is due, or `.max` if there are none.
  var retryDue_ns = UInt64.max
  var observers: [ObjectIdentifier: LeaderObserver] = [:]
  /// All watches share one stream of the hub, which is drained as deliveries arrive.
  let watchStream: ResponseStream
  var targets: [Int64: Target] = [:]
  var lastWatch: Int64 = 0
  /// The last watch for which the hub has sent a creation response. The hub responds in request order.
  var lastCreated: Int64 = 0
  var outbox: [UInt16: StreamDelivery] = [:]

  init(_ store: Store, status: NodeStatus, sink: Replies, latch: Latch, logger: Logger) {
    self.store = store
    worker = sink.recipes
    self.status = status
    self.sink = sink
    self.latch = latch
    self.logger = logger
    watchStream = ResponseStream(RecipeThread.address(0))
  }

  func start(_ server: KVServer) throws(ThreadError) {
    try worker.start {
      self.server = server
      defer { self.server = nil }
      self.run()
    }
  }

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

  func post(_ message: Message) { worker.post(message) }

  // MARK: The thread

  func run() {
    do { reader = try store.database.makeReader() } catch { return latch.fail("recipes: \(error)") }
    defer { reader?.free() }
    while let messages = worker.next(until_ns: retryDue_ns) {
      for message in messages { handle(message) }
      retryLeaves()
      flush()
    }
    // Fail the remaining calls. Their keys and leases remain.
    endAll()
    flush()
  }

  private func handle(_ message: Message) {
    switch message {
    case .begin(let request, let address, let caller):
      let call = RecipeCall(nextNumber(), request, address, caller)
      if hasEndedWaiting, address.isPatient {
        calls[call.number] = call
        stopWaiting(call)
      } else {
        begin(call)
      }
    case .observe(let name, let stream, let caller): observe(name, stream, caller)
    case .readConfirmed(let stream, let rejection): readConfirmed(stream, unless: rejection)
    case .cancel(let name):
      if let call = patient[name.connection]?[name.stream] { abandon(call, .cancelled) }
    case .lost(let connection):
      for call in (patient[connection] ?? [:]).values { abandon(call, .cancelled) }
    case .responded(let number, let status, let body): responded(number, status, body)
    case .delivered(let delivery): take(delivery)
    case .drained(let stream): drained(stream)
    case .closed(let stream): closed(stream)
    case .endWaiting:
      for call in Array(calls.values) where call.reply.isPatient { stopWaiting(call) }
      monitor.locked {
        hasEndedWaiting = true
        monitor.signal()
      }
    }
  }

  private func stopWaiting(_ call: RecipeCall) {
    guard !call.isAbandoned else { return }
    sink.reject(call.reply, .stopped)
    forget(call)
  }

  private func endAll() {
    server?.watch.post(.closed(watchStream))
    for call in Array(calls.values) where !call.isAbandoned { sink.reject(call.reply, .stopped) }
    for observer in Array(observers.values) { end(observer, .stopped) }
  }

  /// The reply address for one of this thread's proposals.
  static func address(_ number: UInt32) -> ReplyAddress {
    ReplyAddress(.recipes, method: Method.txn.rawValue, number: number)
  }

  func nextNumber() -> UInt32 {
    worker.assertOnThread()
    repeat { lastNumber &+= 1 } while lastNumber == 0 || calls[lastNumber] != nil || leaving[lastNumber] != nil
    return lastNumber
  }

  /// Runs `body` on a view that contains every write this member has acknowledged.
  func withView<R>(_ body: (SnapshotView) throws(StatusError) -> R) throws(StatusError) -> R {
    worker.assertOnThread()
    guard let reader else { throw StatusError.stopped }
    let view = reader.pin()
    defer { reader.unpin() }
    return try body(view)
  }

  func header(_ view: SnapshotView) -> ResponseHeader {
    ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID,
      revision: Int64(clamping: view.word(StoreWord.revision)), raftTerm: status.term.load(ordering: .relaxed))
  }
}
