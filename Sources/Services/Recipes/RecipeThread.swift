// Locks and elections on behalf of clients: etcd's recipes, run by one thread for all callers. A caller that must wait
// costs a record and two watches, its own key's and that of the key before, and no thread.
//
// The rules that make it right:
//   - A place is taken by one transaction, and held as long as its key has the create revision that it got there. Whether it
//     is the first is read from a view that is no older than that transaction's answer, and own key and predecessor from the
//     same view: who is told that it owns the name did so at one moment after its call began.
//   - A watch begins at the revision behind the view that showed its key to be there, so that no deletion falls between.
//   - Only the last of those before is watched: one that goes wakes one. That is mostly a call that waits here, too, which is
//     known without reading the queue: a client may make that very long.
//   - A place whose caller has gone is given up, unless another call of the same lease stands in it too.
//
// Everything comes through the inbox: requests from reactors, the answers to its own proposals, and the hub's events,
// which `Replies` routes here.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads
import Synchronization

/// Sendable: the worker and the counters are made for it; the rest belongs to the thread.
package final class RecipeThread: @unchecked Sendable {
  /// TTL in seconds of a lease that a caller left open.
  static let leaseTTL: Int64 = 60
  /// Calls that wait, and bytes of what they ask.
  private static let callsMax = 1 << 17
  private static let bytesMax = 64 << 20
  /// How long until what was refused for want of room is tried again.
  private static let retry_ns: UInt64 = 100_000_000

  enum Message: Sendable {
    case begin(RecipeRequest, ReplyAddress, Caller?)
    case observe(name: [UInt8], ResponseStream, Caller?)
    case mayLook(ResponseStream, unless: StatusError?)
    /// The caller gives up.
    case cancel(CallName)
    /// Its connection is gone.
    case lost(CallName.Connection)
    case answered(call: UInt32, status: UInt32, body: [UInt8])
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
  /// Nobody waits for others any more, nor will. Guarded by the monitor, but for the thread's own looks.
  private var hasEndedWaiting = false
  let callCount = Atomic<Int>(0)
  let byteCount = Atomic<Int>(0)

  // The thread's own.
  /// Only while the thread runs, because the server owns this object.
  private(set) var server: KVServer?
  var reader: ReaderHandle?
  var calls: [UInt32: RecipeCall] = [:]
  private var lastNumber: UInt32 = 0
  /// Those that can be given up, as the frontends name them.
  var patient: [CallName.Connection: [UInt32: RecipeCall]] = [:]
  /// The last call of each queue, by its prefix; those before it hang on it.
  var queueEnds: [[UInt8]: RecipeCall] = [:]
  /// How often a whole queue was read to find who stands before a call.
  var queueReads = 0
  /// How many calls stand in a place, by its key.
  var users: [[UInt8]: Int] = [:]
  /// Places being given up, by the number that the answer comes for; and those to be tried again.
  var leaving: [UInt32: QueuePlace] = [:]
  var retries: [QueuePlace] = []
  var observers: [ObjectIdentifier: LeaderObserver] = [:]
  /// All watches are on one stream of the hub, taken off it as they come.
  let watchStream: ResponseStream
  var targets: [Int64: Target] = [:]
  var lastWatch: Int64 = 0
  /// The last that the hub has answered for: it does so in their order.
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

  /// Calls that wait for others hear that the server stops, while there are reactors to tell them, and so do those that
  /// come later. Their places stay, as their leases do. Returns when the answers are on their way.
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
    while let messages = worker.next(until_ns: waitsUntil_ns) {
      for message in messages { handle(message) }
      leaveAgain()
      flush()
    }
    // Who waits is told that the server stops; places stay, as their leases do.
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
    case .mayLook(let stream, let refusal): mayLook(stream, unless: refusal)
    case .cancel(let name):
      if let call = patient[name.connection]?[name.stream] { abandon(call, .cancelled) }
    case .lost(let connection):
      for call in (patient[connection] ?? [:]).values { abandon(call, .cancelled) }
    case .answered(let number, let status, let body): answered(number, status, body)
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

  private var waitsUntil_ns: UInt64 {
    retries.isEmpty ? .max : monotonicNanoseconds() + RecipeThread.retry_ns
  }

  private func stopWaiting(_ call: RecipeCall) {
    guard !call.isAbandoned else { return }
    sink.refuse(call.reply, .stopped)
    forget(call)
  }

  private func endAll() {
    server?.watch.post(.closed(watchStream))
    for call in Array(calls.values) where !call.isAbandoned { sink.refuse(call.reply, .stopped) }
    for observer in Array(observers.values) { end(observer, .stopped) }
  }

  /// Where its own proposals' answers come.
  static func address(_ number: UInt32) -> ReplyAddress {
    ReplyAddress(.recipes, method: Method.txn.rawValue, number: number)
  }

  func nextNumber() -> UInt32 {
    worker.assertOnThread()
    repeat { lastNumber &+= 1 } while lastNumber == 0 || calls[lastNumber] != nil || leaving[lastNumber] != nil
    return lastNumber
  }

  /// Runs `body` on a view of everything that was answered so far.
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
