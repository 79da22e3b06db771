// ReadIndex rounds: when the leader is asked whether reads may be served, and when they may.
//
// A response confirms only what was wanted before its round began. A round without a response is repeated, and the earlier
// attempts stay valid, so a round trip may take longer than the retry interval.
import NeedletailRaft

struct ReadIndex {
  /// All tickets of the `ReadGate` and all rounds up to these.
  struct Grant: Equatable {
    var ticket: UInt64 = 0
    var round: UInt64 = 0
  }

  private struct Round {
    let grant: Grant
    let begun_ns: UInt64
  }

  /// Reactors keep the number low: see `ReadPacing`.
  private static var inFlightMax: Int { 8 }
  private static var retriedMax: Int { 64 }

  /// Tells this process's rounds from those of an earlier one.
  private let incarnation: UInt64
  private let options: ConsensusOptions
  /// The last closed ticket and the last round.
  private var last = Grant()
  private var isWanted = false
  /// By then every request that waits has expired.
  private var wantedUntil_ns: UInt64 = 0
  private var inFlight: [Round] = []
  /// Earlier attempts, oldest first.
  private var retried: [Round] = []
  /// May be granted when the entry is applied.
  private var confirmed: [(grant: Grant, index: UInt64)] = []
  private var askedLeader = (id: Node.none, term: UInt64(0))
  private(set) var granted = Grant()

  init(incarnation: UInt64, _ options: ConsensusOptions) { (self.incarnation, self.options) = (incarnation, options) }

  var isIdle: Bool { !isWanted && inFlight.isEmpty && retried.isEmpty && confirmed.isEmpty }
  var canBegin: Bool { isWanted && inFlight.count < Self.inFlightMax }

  /// When the newest round is repeated.
  var nextDeadline_ns: UInt64? {
    inFlight.last.map { $0.begun_ns + (mutant(.retryForgetsRounds) ? options.second_ns : options.election_ns) / 2 }
  }

  /// The entry that has to be applied before anything can be granted.
  var awaitedIndex: UInt64? { confirmed.isEmpty ? nil : confirmed.lazy.map(\.index).min() }

  mutating func want(ticket: UInt64, now_ns: UInt64) {
    last.ticket = ticket
    _ = wantRound(now_ns: now_ns)
  }

  /// The number of a round that has not begun yet.
  mutating func wantRound(now_ns: UInt64) -> UInt64 {
    (isWanted, wantedUntil_ns) = (true, now_ns + options.requestTimeout_ns)
    return last.round + 1
  }

  /// The context for Raft, if a round is to begin now.
  mutating func begin(
    leader: NodeID, term: UInt64, now_ns: UInt64, _ effects: inout Effects
  ) -> (context: [UInt8], isRetry: Bool)? {
    // A new leader knows nothing of what its predecessor was asked.
    let isNewLeader = leader != Node.none && (leader, term) != askedLeader
    let hasLostLeader = isNewLeader && askedLeader.id != Node.none
    if isNewLeader { askedLeader = (leader, term) }
    let isRetry = nextDeadline_ns.map { isNewLeader || $0 <= now_ns } ?? false
    if isRetry {
      retried = mutant(.retryForgetsRounds) ? [] : (retried + inFlight).suffix(Self.retriedMax)
      inFlight = []
      if hasLostLeader || now_ns >= wantedUntil_ns { effects.append(.record(.readRoundFailed)) }
      if now_ns >= wantedUntil_ns {
        (isWanted, retried) = (false, [])
        return nil
      }
    }
    guard isRetry || canBegin else { return nil }
    isWanted = false
    last.round += 1
    inFlight.append(Round(grant: last, begun_ns: now_ns))
    return (withUnsafeBytes(of: (incarnation.littleEndian, last.round.littleEndian)) { [UInt8]($0) }, isRetry)
  }

  mutating func confirm(_ read: ReadState) {
    guard read.context.count == 16 else { return }
    let (origin, number) = read.context.withUnsafeBytes {
      (
        UInt64(littleEndian: $0.loadUnaligned(as: UInt64.self)),
        UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
      )
    }
    func isConfirmed(_ round: Round) -> Bool { round.grant.round <= number }
    guard origin == incarnation || mutant(.readsOfFormerLife),
      var grant = (inFlight.last(where: isConfirmed) ?? retried.last(where: isConfirmed))?.grant
    else { return }
    // It began after all earlier rounds, and so confirms them too.
    inFlight.removeAll(where: isConfirmed)
    if !retried.isEmpty { retried.removeAll(where: isConfirmed) }
    if mutant(.grantsLaterTickets) { grant.ticket += 1 }
    confirmed.append((grant, read.index))
  }

  /// Advances `granted`. False if nothing more may be granted when `applied` is.
  mutating func grant(applied: UInt64) -> Bool {
    guard let place = confirmed.lastIndex(where: { $0.index <= applied }) else { return false }
    granted = confirmed[place].grant
    confirmed.removeFirst(place + 1)
    return true
  }

  /// The only voter needs no confirmation.
  mutating func grantAll() {
    guard !isIdle else { return }
    (isWanted, inFlight, retried, confirmed) = (false, [], [], [])
    last.round += 1
    granted = last
  }

  func checkInvariants() {
    precondition(inFlight.count <= Self.inFlightMax && retried.count <= Self.retriedMax)
    precondition(retried.isEmpty || !inFlight.isEmpty, "an attempt is not repeated")
    let rounds = [granted.round] + confirmed.map(\.grant.round) + (retried + inFlight).map(\.grant.round)
    precondition(zip(rounds, rounds.dropFirst()).allSatisfy(<) && rounds.allSatisfy { $0 <= last.round })
  }
}
