// Locks and elections on behalf of clients: etcd's recipes, without a thread or a clock. `RecipeThread` and the
// simulator drive it. A waiting caller costs a record and two watches: on its own key and on its predecessor's.
//
// Correctness rests on these rules:
// - One transaction enters the queue, and the entry lasts while its key keeps that create revision. The key and its
//   predecessor are read from the same view, which is no older than the transaction's response. A caller that is told
//   it holds the lock therefore held it at some moment after its call began.
// - That moment may be long past on a member that lags. So a call that has waited confirms its view as a linearizable
//   read does, and checks its position again, before it wins.
// - A watch starts at the revision after the view in which its key existed, so no deletion is missed.
// - Only the immediate predecessor is watched, so a deletion wakes one waiter. The predecessor is usually another local
//   call, which is known without scanning the queue. Clients can make a queue very long.
// - The key of an abandoned call is deleted, but never after any call has won with it. See `SharedKey`.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

/// The parts of a server that `RecipeCore` cannot use directly.
package protocol RecipeHost {
  /// Validates and proposes the write. Unless this throws, the result arrives as a `responded` message.
  func propose(_ write: RecipeWrite, _ view: SnapshotView, reply: ReplyAddress, by caller: Caller?) throws(StatusError)
  /// Drops the write if it still waits for a leader. Its result arrives in any case.
  func withdraw(_ reply: ReplyAddress)
  func authorizeObserver(of name: [UInt8], _ caller: Caller?) throws(StatusError)
  /// The core no longer holds the request.
  func release(_ request: RecipeRequest)
}

/// One thread uses it at a time.
package final class RecipeCore {
  /// The TTL in seconds of the lease that is granted when a caller gives none.
  static let leaseTTL: Int64 = 60
  /// The pause after a transient error.
  private static let retry_ns: UInt64 = 100_000_000

  package enum Message: Sendable {
    case begin(RecipeRequest, ReplyAddress, Caller?)
    case observe(name: [UInt8], ResponseStream, Caller?)
    /// The results of ReadIndex rounds.
    case callConfirmed(call: UInt32, unless: StatusError?)
    case observerConfirmed(ResponseStream, unless: StatusError?)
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

  enum Retry {
    case cleanup(key: [UInt8])
    case win(call: UInt32)
  }

  let store: Store
  let inbox: MemberInbox
  let hub: WatchHub
  let sink: any ReplySink
  let host: any RecipeHost
  let logger: Logger
  /// Queues a message for a later turn. Any thread may call it.
  let post: @Sendable (Message) -> Void
  private let reader: ReaderHandle

  /// Set at shutdown: no call waits from then on.
  private(set) var hasEndedWaiting = false
  var calls: [UInt32: RecipeCall] = [:]
  private var lastNumber: UInt32 = 0
  /// The cancelable calls, by connection and stream.
  var patient: [CallID.Connection: [UInt32: RecipeCall]] = [:]
  /// The last call of each queue, by prefix. Earlier calls are linked from it.
  var queueTails: [[UInt8]: RecipeCall] = [:]
  /// The number of queue scans for a call's predecessor.
  var queueReads = 0
  /// The keys that calls use, or that are being deleted.
  var keys: [[UInt8]: SharedKey] = [:]
  /// Deletions in flight, by proposal number.
  var cleanups: [UInt32: SharedKey.Write] = [:]
  var retries: [Retry] = []
  /// When the next batch of `retries` is due, or `.max` if there are none.
  package private(set) var nextDeadline_ns = UInt64.max
  var observers: [ObjectIdentifier: LeaderObserver] = [:]
  /// All watches share one stream of the hub, which is drained as deliveries arrive.
  let watchStream = ResponseStream(RecipeCore.address(0))
  var targets: [Int64: Target] = [:]
  var lastWatch: Int64 = 0
  /// The last watch for which the hub has sent a creation response. The hub responds in request order.
  var lastCreated: Int64 = 0
  var outbox: [UInt16: StreamDelivery] = [:]

  package init(
    _ store: Store, _ inbox: MemberInbox, hub: WatchHub, sink: any ReplySink, host: any RecipeHost, logger: Logger,
    post: @escaping @Sendable (Message) -> Void
  ) throws(DatabaseError) {
    reader = try store.database.makeReader()
    (self.store, self.inbox, self.hub, self.sink) = (store, inbox, hub, sink)
    (self.host, self.logger, self.post) = (host, logger, post)
  }

  /// No call and no cleanup is in progress.
  package var isIdle: Bool { calls.isEmpty && keys.isEmpty && patient.isEmpty && queueTails.isEmpty }

  package func turn(_ messages: [Message], now_ns: UInt64) {
    for message in messages { handle(message) }
    retry(now_ns: now_ns)
    flush()
  }

  /// Fails the remaining calls, and releases the reader. Their keys and leases remain.
  package func close() {
    hub.streamEnded(watchStream)
    for call in Self.inOrder(calls) where !call.isAbandoned { sink.reject(call.reply, .stopped) }
    for observer in Array(observers.values) { end(observer, .stopped) }
    flush()
    reader.free()
  }

  private func handle(_ message: Message) {
    switch message {
    case .begin(let request, let address, let caller):
      let call = RecipeCall(nextNumber(), request, address, caller)
      calls[call.number] = call
      if hasEndedWaiting, address.isPatient { stopWaiting(call) } else { begin(call) }
    case .observe(let name, let stream, let caller): observe(name, stream, caller)
    case .callConfirmed(let number, let rejection): if let call = calls[number] { confirmed(call, unless: rejection) }
    case .observerConfirmed(let stream, let rejection): confirmed(stream, unless: rejection)
    case .cancel(let name): if let call = patient[name.connection]?[name.stream] { abandon(call, .cancelled) }
    case .lost(let connection): for call in Self.inOrder(patient[connection] ?? [:]) { abandon(call, .cancelled) }
    case .responded(let number, let status, let body): responded(number, status, body)
    case .delivered(let delivery): take(delivery)
    case .drained(let stream): drained(stream)
    case .closed(let stream): closed(stream)
    case .endWaiting:
      for call in Self.inOrder(calls) where call.reply.isPatient { stopWaiting(call) }
      hasEndedWaiting = true
    }
  }

  /// A dictionary's order differs between processes, and a simulation must be repeatable.
  private static func inOrder(_ calls: [UInt32: RecipeCall]) -> [RecipeCall] {
    calls.values.sorted { $0.number < $1.number }
  }

  private func stopWaiting(_ call: RecipeCall) {
    guard !call.isAbandoned else { return }
    sink.reject(call.reply, .stopped)
    if let place = call.place { keys[place.key]?.keep() }
    forget(call)
  }

  /// A rejection starts a turn, so retrying in every turn would never pause.
  private func retry(now_ns: UInt64) {
    if now_ns >= nextDeadline_ns {
      // Limit the batch, so that other calls are not delayed.
      let due = retries.prefix(1_000)
      retries.removeFirst(due.count)
      nextDeadline_ns = .max
      for retry in due {
        switch retry {
        case .cleanup(let key): repeatCleanup(of: key)
        case .win(let number): if let call = calls[number] { queueChanged(for: call) }
        }
      }
    }
    if !retries.isEmpty, nextDeadline_ns == .max { nextDeadline_ns = now_ns + Self.retry_ns }
  }

  /// The reply address for one of the core's proposals.
  static func address(_ number: UInt32) -> ReplyAddress {
    ReplyAddress(.recipes, method: Method.txn.rawValue, number: number)
  }

  func nextNumber() -> UInt32 {
    repeat { lastNumber &+= 1 } while lastNumber == 0 || calls[lastNumber] != nil || cleanups[lastNumber] != nil
    return lastNumber
  }

  /// Runs `body` on a view that contains every write this member has acknowledged.
  func withView<R>(_ body: (SnapshotView) throws(StatusError) -> R) throws(StatusError) -> R {
    let view = reader.pin()
    defer { reader.unpin() }
    return try body(view)
  }

  func header(_ view: SnapshotView) -> ResponseHeader { inbox.status.header(of: view, store.identity) }
}
