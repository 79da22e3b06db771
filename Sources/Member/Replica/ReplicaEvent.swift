// The events that a driver delivers to `ReplicaCore`, and the effects that it performs for it.
import NeedletailMessages

/// One of the two connections to the upstream. A backlog of events never delays a call.
package enum UpstreamLine: Int, CaseIterable, Sendable {
  case calls, events
}

/// Names a call to the upstream. Numbers increase in the order of sending.
package struct UpstreamCall: Hashable, Sendable {
  package enum Kind: Sendable {
    case login, probe, version, forwarded, watch, page, compactionRead, compactionWatch
  }

  package let kind: Kind
  let number: UInt64

  package var line: UpstreamLine { kind == .watch || kind == .page ? .events : .calls }
}

/// A client's request that the upstream executes.
package struct ForwardedRequest: Sendable {
  let rpc: RPC
  let body: [UInt8]
  /// Nil if no client waits for the response.
  package let reply: ReplyAddress?
  var deadline_ns: UInt64
  /// The upstream has rejected the request's token once.
  var hasRetried = false

  package init(_ rpc: RPC, _ body: [UInt8], reply: ReplyAddress?, deadline_ns: UInt64) {
    (self.rpc, self.body, self.reply, self.deadline_ns) = (rpc, body, reply, deadline_ns)
  }
}

/// The revisions of a replica's store.
package struct ReplicaPosition: Equatable, Sendable {
  /// 0 before the first base copy.
  package var applied: UInt64
  package var compacted: UInt64
}

package enum ReplicaEvent: Sendable {
  /// Both connections are open.
  case connected
  /// A connection has failed.
  case closed(why: String)
  /// Bytes have arrived.
  case heard(UpstreamLine)
  /// The response to a call, or the next one of a stream. A stream ends with an error.
  case response(UpstreamCall, Result<[UInt8], StatusError>)

  case request(ForwardedRequest)
  case abandoned(AbandonedCalls.Notice)
  /// Reads have joined this ticket of the `ReadGate`, which is now closed.
  case readsWanted(ticket: UInt64)

  case applied(ReplicaPosition)
  /// The store has rejected an entry, and rejects all later ones.
  case diverged(why: String)
  case pageStored(UpstreamCall, failure: String?)
  /// The base copy is installed and durable. The position is nil if the install has failed.
  case installed(ReplicaPosition?)

  case stop
  /// Ends a turn. Calls and entries are sent once for all its events.
  case flush
}

package enum ReplicaEffect {
  /// Opens both connections. Calls have no token at first.
  case connect(endpoint: Int)
  /// Closes both connections. None of their events may follow in a later turn.
  case disconnect
  case useToken(String)
  case send(UpstreamCall, RPC, [UInt8])
  case cancel(UpstreamCall)
  /// Whether to stop reading the connection for events.
  case pauseEvents(Bool)

  case apply([ReplicaEntry])
  /// Appends a RangeResponse to the file of the base copy. The first page of a copy begins a new file.
  case storePage(UpstreamCall, [UInt8], beginsCopyAt: UInt64?)
  /// Installs that file after all earlier entries.
  case install
  /// The record must be durable before any later effect starts.
  case save(ReplicaRecord)

  case respond(ForwardedRequest, Result<[UInt8], StatusError>)
  case grantReads(ticket: UInt64)
  case publish(ReplicaView)
  case log(LogRecord)
  case exit
}

/// What a replica stores about its upstream, besides the data.
package struct ReplicaRecord: Equatable, Sendable {
  /// The upstream has accepted the replica's present identity, and has not denied it since.
  package var isAccepted = false
  /// The upstream was restored. It is unusable until its revision exceeds this one, and a base copy must follow.
  package var restoredBelow: UInt64?

  package init() {}
}

/// The part of the core's state that other threads can read.
package struct ReplicaView: Equatable, Sendable {
  package internal(set) var state = MemberState.joining
  var term: UInt64 = 1
  /// The probed member, or 0 if no probe has succeeded lately.
  var leader: UInt64 = 0
  var isConnected = false
  var copies: UInt64 = 0
  /// When the last fully published probe was sent, or when the replica started.
  var confirmed_ns: UInt64 = 0
  /// Whether `confirmed_ns` belongs to a probe. A restarted replica may serve without one.
  var isConfirmed = false
}

/// Collects the effects of a turn, and numbers the calls.
struct ReplicaEffects {
  var list: [ReplicaEffect] = []
  private(set) var lastCall: UInt64 = 0

  mutating func append(_ effect: ReplicaEffect) { list.append(effect) }

  mutating func send(_ kind: UpstreamCall.Kind, _ rpc: RPC, _ body: [UInt8]) -> UpstreamCall {
    lastCall += 1
    let call = UpstreamCall(kind: kind, number: lastCall)
    list.append(.send(call, rpc, body))
    return call
  }

  mutating func log(_ level: LogRecord.Level, _ message: String, _ fields: KeyValuePairs<String, String> = [:]) {
    list.append(.log(LogRecord(level, message, fields)))
  }
}
