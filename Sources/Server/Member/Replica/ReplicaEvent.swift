// The events that a driver delivers to `ReplicaCore`, and the effects that it performs for it.
import NeedletailMessages

/// One of the two connections to the upstream. A backlog of events never delays a call.
package enum UpstreamLine: Int, CaseIterable, Sendable {
  case calls, events
}

/// One address of one of the upstream's URLs.
package struct UpstreamEndpoint: Hashable, Sendable {
  package internal(set) var url = 0
  /// An index in the URL's last `resolved` event.
  package internal(set) var address = 0
}

/// Names a connection to the upstream. No name is used twice.
package struct UpstreamConnectionID: Hashable, Sendable {
  package let line: UpstreamLine
  let number: UInt64
}

/// Names a call to the upstream. Numbers increase in the order of sending.
package struct UpstreamCall: Hashable, Sendable {
  package enum Kind: Sendable {
    case login, probe, version, forwarded, watch, page, compactionRead, compactionWatch
  }

  package let kind: Kind
  let number: UInt64
  package let connection: UpstreamConnectionID
}

/// A client's request that the upstream executes.
package struct ForwardedRequest: Sendable {
  let rpc: RPC
  let body: [UInt8]
  /// Nil if no client waits for the response.
  package internal(set) var reply: ReplyAddress?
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
  /// Also true after a compaction to revision 0.
  package var wasCompacted = false
}

package enum ReplicaEvent: Sendable {
  /// The present addresses of a URL. One that was there before keeps its place among the others.
  case resolved(url: Int, addresses: [String])
  case connected(UpstreamConnectionID)
  case closed(UpstreamConnectionID, why: String)
  /// A GOAWAY has arrived. The calls that the upstream has accepted continue.
  case draining(UpstreamConnectionID)
  /// Bytes have arrived.
  case heard(UpstreamConnectionID)
  /// The response to a call, or the next one of a stream. A stream ends with an error.
  case response(UpstreamCall, Result<[UInt8], StatusError>)

  case request(ForwardedRequest)
  case abandoned(AbandonedCalls.Notice)
  /// Reads have joined this ticket of the `ReadGate`, which is now closed.
  case readsWanted(ticket: UInt64)

  case applied(ReplicaPosition)
  case checkpointed(revision: UInt64)
  /// The store has rejected an entry, and rejects all later ones.
  case diverged(why: String)
  case pageStored(UpstreamCall, failure: String?)
  case pageCompared(UpstreamCall, isSame: Bool)
  /// The base copy is installed and durable. The position is nil if the install has failed.
  case installed(ReplicaPosition?)

  case stop
  /// Ends a turn. Calls and entries are sent once for all its events.
  case flush
}

package enum ReplicaEffect {
  /// Calls have no token at first.
  case connect(UpstreamConnectionID, UpstreamEndpoint)
  case close(UpstreamConnectionID)
  case useToken(UpstreamConnectionID, String)
  case send(UpstreamCall, RPC, [UInt8])
  case cancel(UpstreamCall)
  /// Whether to stop reading the connection.
  case pause(UpstreamConnectionID, Bool)

  case apply([ReplicaEntry])
  /// Appends a RangeResponse to the file of the base copy. The first page of a copy begins a new file.
  case storePage(UpstreamCall, [UInt8], beginsCopyAt: UInt64?)
  /// See `Store.matches(_:from:isLast:)`. No entry is applied meanwhile, except for a compaction.
  case comparePage(UpstreamCall, [UInt8], from: [UInt8], isLast: Bool)
  /// Installs the base copy's file after all earlier entries.
  case install
  case checkpoint
  /// The record must be durable before any later effect starts.
  case save(ReplicaRecord)

  case respond(ForwardedRequest, Result<[UInt8], StatusError>)
  case grantReads(ticket: UInt64)
  case publish(ReplicaView)
  case record(Measurement)
  case log(LogRecord)
  case exit
}

/// What a replica stores about its upstream, besides the data.
package struct ReplicaRecord: Equatable, Sendable {
  /// The upstream has accepted the replica's present identity, and has not denied it since. A checkpoint contains the
  /// revision of the probe that showed it.
  package var isAccepted = false
  /// The upstream was restored. It is unusable until it has reached this revision, and a base copy must follow.
  package var restoredBelow: UInt64?

  package init() {}
}

/// The part of the core's state that other threads can read.
package struct ReplicaView: Equatable, Sendable {
  package internal(set) var state = MemberState.joining
  /// The term of the latest probe.
  var term: UInt64 = 1
  /// The term of the latest probe whose revision is published, and the revision from which headers have it.
  var appliedTerm: UInt64 = 0
  var appliedTermSince: UInt64 = 0
  /// The probed member, or 0 if no probe has succeeded lately.
  var leader: UInt64 = 0
  /// False while a replica that has just started waits for its first probe.
  var isLeaderless = false
  var isConnected = false
  var copies: UInt64 = 0
  /// When the last fully published probe was sent, or when the replica started.
  var confirmed_ns: UInt64 = 0
  /// Whether `confirmed_ns` belongs to a probe. A restarted replica may serve without one.
  var isConfirmed = false
}

/// Collects the effects of a turn, and numbers the calls and the connections.
struct ReplicaEffects {
  var list: [ReplicaEffect] = []
  private(set) var lastCall: UInt64 = 0
  private var lastConnection: UInt64 = 0
  private let seed: UInt64

  /// `seed` is random.
  init(seed: UInt64) { self.seed = seed }

  mutating func append(_ effect: ReplicaEffect) { list.append(effect) }

  mutating func connect(_ line: UpstreamLine, to endpoint: UpstreamEndpoint) -> UpstreamConnectionID {
    lastConnection += 1
    let id = UpstreamConnectionID(line: line, number: lastConnection)
    list.append(.connect(id, endpoint))
    return id
  }

  mutating func send(
    _ kind: UpstreamCall.Kind, _ rpc: RPC, _ body: [UInt8], on connection: UpstreamConnectionID
  ) -> UpstreamCall {
    lastCall += 1
    let call = UpstreamCall(kind: kind, number: lastCall, connection: connection)
    list.append(.send(call, rpc, body))
    return call
  }

  /// Sends a watch that the upstream cancels if it has compacted `revision`. No other watch has its key: etcd's gRPC proxy
  /// would attach it to that one, even to one that is canceled already, and the upstream would never see it.
  mutating func locateCompaction(
    _ kind: UpstreamCall.Kind, after revision: UInt64, on connection: UpstreamConnectionID
  ) -> UpstreamCall {
    let name = mutant(.replicaSharesCompactionWatch) ? "" : "needletail/\(hex(seed))/\(lastCall)"
    return send(kind, .watch, UpstreamRequest.watch([0] + Array(name.utf8), from: revision), on: connection)
  }

  mutating func log(_ level: LogRecord.Level, _ message: String, _ fields: LogRecord.Fields = [:]) {
    list.append(.log(LogRecord(level, message, fields)))
  }
}
