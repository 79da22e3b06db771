// The frames of direct reads and read leases.
//
// They use the control connection. A response returns on the connection of its query, and a reply on that of its offer,
// so neither can reach a later process. A reader ignores trailing bytes, so that later releases can add fields.
import NeedletailRaft

/// The response to a query, whose body is the number of a round. See `DirectReads`.
///
///     8   the query's round
///     8   the sender's term
///     1   0, or 1 if an index follows, or 2 if that index is final
///         the index: 8 the commit index, 8 the number of voters, and 8 for each voter's ID
package struct ReadResponse: Equatable, Sendable {
  package struct Index: Equatable, Sendable {
    var committed: UInt64
    package internal(set) var voters: MemberSet
    /// The leader holds a read lease, so no other response is needed.
    package internal(set) var isFinal: Bool
  }

  private static var votersMax: UInt64 { 1_000 }

  package let round: UInt64
  package let term: UInt64
  /// Only from a leader that has committed in its term.
  package internal(set) var index: Index?

  func write(to out: inout [UInt8]) {
    out.appendNumber(round)
    out.appendNumber(term)
    guard let index else { return out.append(0) }
    out.append(index.isFinal ? 2 : 1)
    out.appendNumber(index.committed)
    out.appendNumber(UInt64(index.voters.count))
    for voter in index.voters.ids { out.appendNumber(voter) }
  }
}

extension ReadResponse {
  init(_ reader: inout PeerReader) throws(PeerError) {
    (round, term) = (try reader.number(), try reader.number())
    let kind = try reader.byte()
    guard kind != 0 else { return }
    let (committed, count) = (try reader.number(), try reader.number())
    guard kind <= 2, 1...Self.votersMax ~= count else { throw PeerError("invalid index in the response to a read") }
    var voters = MemberSet()
    for _ in 0..<count { voters.insert(try reader.number()) }
    index = Index(committed: committed, voters: voters, isFinal: kind == 2)
  }
}

/// A leader's request for a promise. See `ReadLeases`.
///
///     32  `LeaseOffer.Head`
///     1   1 if a grant follows
///     24  `LeaseOffer.Grant`
package struct LeaseOffer: Equatable, Sendable {
  /// The part that the reply echoes.
  package struct Head: Equatable, Sendable {
    package internal(set) var term: UInt64
    /// Increases with each offer of the term.
    var serial: UInt64
    /// By the leader's clock.
    var sent_ns: UInt64
    /// The entry that the holder of a grant must have applied.
    package internal(set) var floor: UInt64 = 0
  }

  /// A read lease for the recipient, counted from the stamp of one of its replies.
  package struct Grant: Equatable, Sendable {
    var incarnation: UInt64
    var stamp_ns: UInt64
    var duration_ns: UInt64
  }

  package internal(set) var head: Head
  package internal(set) var grant: Grant?

  func write(to out: inout [UInt8]) {
    head.write(to: &out)
    guard let grant else { return out.append(0) }
    out.append(1)
    for number in [grant.incarnation, grant.stamp_ns, grant.duration_ns] { out.appendNumber(number) }
  }
}

extension LeaseOffer {
  init(_ reader: inout PeerReader) throws(PeerError) {
    head = try Head(&reader)
    guard try reader.byte() != 0 else { return }
    grant = Grant(incarnation: try reader.number(), stamp_ns: try reader.number(), duration_ns: try reader.number())
  }
}

extension LeaseOffer.Head {
  fileprivate func write(to out: inout [UInt8]) {
    for number in [term, serial, sent_ns, floor] { out.appendNumber(number) }
  }

  fileprivate init(_ reader: inout PeerReader) throws(PeerError) {
    (term, serial, sent_ns, floor) = (
      try reader.number(), try reader.number(), try reader.number(), try reader.number()
    )
  }
}

/// A promise not to vote.
///
///     32  `LeaseOffer.Head`
///     24  the promise's length, the sender's incarnation, and its stamp
///     1   1 if the sender wants a grant
package struct LeaseReply: Equatable, Sendable {
  package internal(set) var offer: LeaseOffer.Head
  package internal(set) var promise_ns: UInt64
  var incarnation: UInt64
  /// When the reply was sent, by its sender's clock.
  var stamp_ns: UInt64
  var wantsGrant = false

  func write(to out: inout [UInt8]) {
    offer.write(to: &out)
    for number in [promise_ns, incarnation, stamp_ns] { out.appendNumber(number) }
    out.append(wantsGrant ? 1 : 0)
  }
}

extension LeaseReply {
  init(_ reader: inout PeerReader) throws(PeerError) {
    offer = try LeaseOffer.Head(&reader)
    (promise_ns, incarnation, stamp_ns) = (try reader.number(), try reader.number(), try reader.number())
    wantsGrant = try reader.byte() != 0
  }
}
