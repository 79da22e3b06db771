// The bodies of the peer protocol's frames.
import NeedletailMessages
import NeedletailRaft

/// Indirect: events and effects are copied several times in a turn, and a box costs one retain.
package indirect enum PeerMessage: Equatable, Sendable {
  case hello(PeerHello)
  case rejection(PeerRejection)
  case raft(Message)
  /// A pong returns the number of its ping.
  case ping(UInt64)
  case pong(UInt64)
  case request(PeerRequest)
  case response(PeerResponse)
  case readQuery(round: UInt64)
  case readResponse(ReadResponse)
  case leaseOffer(LeaseOffer)
  case leaseReply(LeaseReply)

  package var kind: PeerFrame.Kind {
    switch self {
    case .hello: .hello
    case .rejection: .rejection
    case .raft: .message
    case .ping: .ping
    case .pong: .pong
    case .request: .request
    case .response: .response
    case .readQuery: .readQuery
    case .readResponse: .readResponse
    case .leaseOffer: .leaseOffer
    case .leaseReply: .leaseReply
    }
  }

  /// Whether a driver may queue the message behind `backlog` bytes. Raft itself bounds the entries in flight.
  package func fits(behind backlog: Int) -> Bool {
    if backlog < 4 << 20 { return true }
    // Raft resends dropped messages. Dropping any other frame closes the connection, so it must fit behind all that
    // Raft can queue.
    guard case .raft(let message) = self else { return backlog < (96 << 20) + 2 * PeerFrame.bodyMax }
    return PeerLink.channel(of: message) == .data && backlog < 96 << 20
  }

  package func write(to out: inout [UInt8]) {
    switch self {
    case .hello(let hello): hello.write(to: &out)
    case .rejection(let rejection): rejection.write(to: &out)
    case .raft(let message): PeerFrame.write(message, to: &out)
    case .ping(let number), .pong(let number), .readQuery(let number): out.appendNumber(number)
    case .request(let request): request.write(to: &out)
    case .response(let response):
      out.appendNumber(response.number)
      out.appendNumber(UInt64(response.status))
      out += response.body
    case .readResponse(let response): response.write(to: &out)
    case .leaseOffer(let offer): offer.write(to: &out)
    case .leaseReply(let reply): reply.write(to: &out)
    }
  }

  package init(_ kind: PeerFrame.Kind, _ body: ArraySlice<UInt8>) throws(PeerError) {
    var reader = PeerReader(body)
    switch kind {
    case .hello: self = .hello(try PeerHello(&reader))
    case .rejection: self = .rejection(try PeerRejection(&reader))
    case .message: self = .raft(try PeerFrame.readMessage(body))
    case .ping: self = .ping(try reader.number())
    case .pong: self = .pong(try reader.number())
    case .request: self = .request(try PeerRequest(&reader))
    case .response:
      let (number, status) = (try reader.number(), try reader.number())
      self = .response(PeerResponse(number: number, status: UInt32(truncatingIfNeeded: status), body: reader.rest()))
    case .readQuery: self = .readQuery(round: try reader.number())
    case .readResponse: self = .readResponse(try ReadResponse(&reader))
    case .leaseOffer: self = .leaseOffer(try LeaseOffer(&reader))
    case .leaseReply: self = .leaseReply(try LeaseReply(&reader))
    }
  }
}

/// A request that the receiving member executes.
///
///     8   the request's number on this member
///     8   the method; the top bit says that an envelope follows, and the next bit that a term does
///         the envelope: 8 the remaining time in ns, 1 the kind of caller, and for a user 1 its proof, 8 its auth revision
///         and its name as a field
///     8   the sender's term
///         the request message
package struct PeerRequest: Equatable, Sendable {
  /// A request for a snapshot has none.
  package struct Envelope: Equatable, Sendable {
    var caller: Proposer
    var remaining_ns: UInt64
  }

  static let rpcs: [RPC] = [
    .leaseKeepAlive, .leaseTimeToLive, .hashKV, .snapshot, .memberAdd, .memberRemove, .memberPromote, .memberUpdate,
  ]
  private static var envelopeBit: UInt64 { 1 << 63 }
  private static var termBit: UInt64 { 1 << 62 }

  package let number: UInt64
  let method: UInt16
  package internal(set) var envelope: Envelope?
  /// In requests about leases.
  package internal(set) var term: UInt64?
  let body: [UInt8]

  init(number: UInt64, _ rpc: RPC, _ body: [UInt8]) {
    (self.number, method, self.body) = (number, rpc.methodNumber, body)
  }

  fileprivate func write(to out: inout [UInt8]) {
    out.appendNumber(number)
    out.appendNumber(UInt64(method) | (envelope == nil ? 0 : Self.envelopeBit) | (term == nil ? 0 : Self.termBit))
    if let envelope {
      out.appendNumber(envelope.remaining_ns)
      switch envelope.caller {
      case .nobody: out.append(0)
      case .server: out.append(1)
      case .user(let user):
        out += [2, user.proof.rawValue]
        out.appendNumber(user.revision)
        out.appendField(user.name)
      }
    }
    if let term { out.appendNumber(term) }
    out += body
  }

  fileprivate init(_ reader: inout PeerReader) throws(PeerError) {
    number = try reader.number()
    let word = try reader.number()
    method = UInt16(truncatingIfNeeded: word)
    if word & Self.envelopeBit != 0 {
      let remaining_ns = try reader.number()
      envelope = Envelope(caller: try PeerRequest.caller(&reader), remaining_ns: remaining_ns)
    }
    if word & Self.termBit != 0 { term = try reader.number() }
    body = reader.rest()
  }

  private static func caller(_ reader: inout PeerReader) throws(PeerError) -> Proposer {
    let kind = try reader.byte()
    if kind < 2 { return kind == 0 ? .nobody : .server }
    guard kind == 2, let proof = Caller.Proof(rawValue: try reader.byte()) else {
      throw PeerError("unknown kind of caller")
    }
    let revision = try reader.number()
    return .user(Caller(proof, Array(try reader.field()), revision: revision))
  }
}

package struct PeerResponse: Equatable, Sendable {
  let number: UInt64
  /// If 0, `body` is the response message. Otherwise it is the error text.
  let status: UInt32
  let body: [UInt8]
}

extension Message {
  /// How long the clients of a forwarded proposal still wait. It travels in
  /// `rejectHint`, which Raft does not use in a proposal.
  package internal(set) var remaining_ns: UInt64? {
    get { type == .propose && rejectHint != 0 ? rejectHint : nil }
    set { rejectHint = newValue.map { max($0, 1) } ?? 0 }
  }
}
