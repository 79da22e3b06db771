// The origin of a request, which receives its response.
import NeedletailMessages
import NeedletailRaft

/// Stored in the `reactor` field of a `ReplyAddress`, which must stay trivial because it travels inside proposals.
package enum Origin: Equatable, Sendable {
  /// The parts of the server that make requests as clients do.
  package enum Service: UInt16, Sendable {
    case logins = 0xfffc
    case comparison, recipes
  }

  case client(reactor: UInt16)
  case service(Service)
  case peer

  package init(reactor: UInt16) {
    self = reactor == .max ? .peer : Service(rawValue: reactor).map(Origin.service) ?? .client(reactor: reactor)
  }
}

extension ReplyAddress {
  package var origin: Origin { Origin(reactor: reactor) }

  /// `number` is the service's own request number.
  package init(_ service: Origin.Service, method: UInt16, number: UInt32, startedAt_ns: UInt64 = 0) {
    self.init(
      reactor: service.rawValue, method: method, slot: 0, generation: 0, stream: number, startedAt_ns: startedAt_ns)
  }

  init(peer connection: ConnectionID, _ request: PeerRequest) {
    self.init(
      reactor: .max, method: request.method, slot: connection.rawValue,
      generation: UInt32(truncatingIfNeeded: request.number >> 32), stream: UInt32(truncatingIfNeeded: request.number),
      startedAt_ns: 0)
  }

  var peerRequest: (connection: ConnectionID, number: UInt64)? {
    origin == .peer ? (ConnectionID(slot), UInt64(generation) << 32 | UInt64(stream)) : nil
  }
}

/// A request that is not a write to the store: about leases or members, or for another member.
package struct MemberRequest: Sendable {
  package let rpc: RPC
  package let body: [UInt8]
  package internal(set) var reply: ReplyAddress
  /// If this is `.server`, the request needs no authorization. That value is also used for requests from a peer of
  /// protocol version 1, which has authorized the caller but cannot send its identity.
  package let caller: Proposer
  /// Nil if the leader is to execute it.
  let target: NodeID?
  let received_ns: UInt64
  let deadline_ns: UInt64
  /// The member that has sent it. Nil if a client has.
  package var sender: NodeID?
  /// See `PeerRequest.term`.
  var senderTerm: UInt64?
  /// This member has checked the caller against an auth state that is newer than the request.
  var isAuthorized = false

  var isAboutLease: Bool { rpc == .leaseKeepAlive || rpc == .leaseTimeToLive }

  /// Only idempotent requests are resent when their response is lost.
  var isIdempotent: Bool { isAboutLease || rpc == .hashKV }

  /// Small requests use the control connection, because behind bulk data on a slow link they would miss their deadline.
  /// A request for a lease's keys uses the data connection, because its response may be large.
  var channel: PeerHello.Channel {
    let listsKeys = rpc == .leaseTimeToLive && (try? parsed { try LeaseRequest($0).keys }) == true
    return body.count > 512 || listsKeys ? .data : .control
  }

  func needsAuthorization(isAuthEnabled: Bool) -> Bool { isAuthEnabled && !isAuthorized && caller != .server }

  func parsed<Request>(_ parse: (UnsafeRawBufferPointer) throws -> Request) throws(StatusError) -> Request {
    guard let request = body.withUnsafeBytes({ try? parse($0) }) else {
      throw StatusError(.invalidArgument, "needletail: malformed \(rpc.row.request)")
    }
    return request
  }
}
