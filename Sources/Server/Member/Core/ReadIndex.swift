// ReadIndex rounds: when to send a request to the leader, and when its reads may be served.
//
// A response confirms only the reads that were wanted before its round began. A round without a response is retried,
// and the earlier attempts stay valid, so a round trip may take longer than the retry interval.
//
// A few rounds begin as soon as they are wanted. Further ones are spread over the round trip, so that a read waits little
// for its round to begin, and the number of messages does not grow with the number of reads.
import NeedletailRaft

struct ReadIndex {
  /// Covers all `ReadGate` tickets and all rounds up to these.
  struct Grant: Equatable {
    var ticket: UInt64 = 0
    var round: UInt64 = 0
  }

  private struct Round {
    let grant: Grant
    let begun_ns: UInt64
  }

  /// Why a round begins.
  enum Reason { case wanted, newLeader, timeout }

  /// The rounds that begin without a pause. Reactors keep the actual number low: see `ReadPacing`.
  private static var unpacedMax: Int { 8 }
  /// The age of the oldest round in flight is about one round trip. The pause between two rounds is this fraction of it,
  /// and at least `pauseMin_ns`.
  private static var roundsPerTrip: UInt64 { 32 }
  private static var pauseMin_ns: UInt64 { 100_000 }
  private static var inFlightMax: Int { 256 }
  private static var retriedMax: Int { 512 }

  /// Distinguishes this process's rounds from those of an earlier one.
  private let incarnation: UInt64
  private let options: ConsensusOptions
  /// The last closed ticket and the last round.
  private var last = Grant()
  private var isWanted = false
  /// By this time every waiting request has expired.
  private var wantedUntil_ns: UInt64 = 0
  private var inFlight: [Round] = []
  /// Earlier attempts, oldest first.
  private var retried: [Round] = []
  /// Each may be granted once its index is applied.
  private var confirmed: [(grant: Grant, index: UInt64, at_ns: UInt64)] = []
  private var lastLeader = (id: Node.none, term: UInt64(0))
  private(set) var granted = Grant()
  /// When the last confirmed round began.
  private(set) var confirmedSince_ns: UInt64 = 0

  init(incarnation: UInt64, _ options: ConsensusOptions) { (self.incarnation, self.options) = (incarnation, options) }

  var isIdle: Bool { !isWanted && inFlight.isEmpty && retried.isEmpty && confirmed.isEmpty }

  /// When a round begins next, because it is wanted or as a retry.
  var nextDeadline_ns: UInt64? { isWanted ? earlier(beginning_ns, retry_ns) : retry_ns }

  /// When a wanted round may begin.
  private var beginning_ns: UInt64? {
    guard inFlight.count >= Self.unpacedMax else { return 0 }
    guard inFlight.count < Self.inFlightMax else { return nil }
    let (oldest_ns, newest_ns) = (inFlight[0].begun_ns, inFlight[inFlight.count - 1].begun_ns)
    return newest_ns + max(Self.pauseMin_ns, (newest_ns - oldest_ns) / Self.roundsPerTrip)
  }

  private var retry_ns: UInt64? {
    inFlight.first.map { $0.begun_ns + (mutant(.retryForgetsRounds) ? options.second_ns : options.election_ns) / 2 }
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

  /// The number of a round that must begin now, if any.
  mutating func begin(
    leader: NodeID, term: UInt64, now_ns: UInt64, _ effects: inout Effects
  ) -> (round: UInt64, reason: Reason)? {
    // Retry at once under a new leader, which does not know the requests that its predecessor received.
    let isNewLeader = leader != Node.none && (leader, term) != lastLeader
    let hasLostLeader = isNewLeader && lastLeader.id != Node.none
    if isNewLeader { lastLeader = (leader, term) }
    let isRetry = retry_ns.map { isNewLeader || $0 <= now_ns } ?? false
    if isRetry {
      retried = mutant(.retryForgetsRounds) ? [] : (retried + inFlight).suffix(Self.retriedMax)
      inFlight = []
      if hasLostLeader || now_ns >= wantedUntil_ns { effects.append(.record(.readRoundFailed)) }
      if now_ns >= wantedUntil_ns {
        Self.end(&retried, through: .max, now_ns: now_ns, &effects)
        isWanted = false
        return nil
      }
    }
    guard isRetry || (isWanted && beginning_ns ?? .max <= now_ns) else { return nil }
    isWanted = false
    last.round += 1
    inFlight.append(Round(grant: last, begun_ns: now_ns))
    return (last.round, !isRetry ? .wanted : isNewLeader ? .newLeader : .timeout)
  }

  /// The context of a round that takes Raft's path.
  func context(of round: UInt64) -> [UInt8] {
    withUnsafeBytes(of: (incarnation.littleEndian, round.littleEndian)) { [UInt8]($0) }
  }

  mutating func confirm(_ read: ReadState, now_ns: UInt64, _ effects: inout Effects) {
    guard read.context.count == 16 else { return }
    let (origin, number) = read.context.withUnsafeBytes {
      (
        UInt64(littleEndian: $0.loadUnaligned(as: UInt64.self)),
        UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
      )
    }
    guard origin == incarnation || mutant(.readsOfFormerLife) else { return }
    confirm(round: number, index: read.index, now_ns: now_ns, &effects)
  }

  mutating func confirm(round number: UInt64, index: UInt64, now_ns: UInt64, _ effects: inout Effects) {
    func isConfirmed(_ round: Round) -> Bool { round.grant.round <= number }
    guard let round = inFlight.last(where: isConfirmed) ?? retried.last(where: isConfirmed) else { return }
    var grant = round.grant
    confirmedSince_ns = round.begun_ns
    // The confirmed round began after all earlier rounds, so it confirms them too.
    Self.end(&inFlight, through: number, now_ns: now_ns, &effects)
    Self.end(&retried, through: number, now_ns: now_ns, &effects)
    effects.append(.record(.readsConfirmed(ticket: grant.ticket, at_ns: now_ns)))
    if mutant(.grantsLaterTickets) { grant.ticket += 1 }
    confirmed.append((grant, index, now_ns))
  }

  private static func end(_ rounds: inout [Round], through number: UInt64, now_ns: UInt64, _ effects: inout Effects) {
    var count = 0
    while count < rounds.count, rounds[count].grant.round <= number {
      effects.append(.record(.readIndexWait(ns: now_ns - rounds[count].begun_ns)))
      count += 1
    }
    if count > 0 { rounds.removeFirst(count) }
  }

  /// Advances `granted` for the applied index. Returns false if it did not advance.
  mutating func grant(applied: UInt64, now_ns: UInt64, _ effects: inout Effects) -> Bool {
    guard let place = confirmed.lastIndex(where: { $0.index <= applied }) else { return false }
    granted = confirmed[place].grant
    removeConfirmed(place + 1, now_ns: now_ns, &effects)
    return true
  }

  private mutating func removeConfirmed(_ count: Int, now_ns: UInt64, _ effects: inout Effects) {
    for i in 0..<count { effects.append(.record(.readApplyWait(ns: now_ns - confirmed[i].at_ns))) }
    if count > 0 { confirmed.removeFirst(count) }
  }

  /// Grants all tickets and rounds. For the only voter and the holder of a lease, which need no confirmation.
  mutating func grantAll(now_ns: UInt64, _ effects: inout Effects) {
    Self.end(&inFlight, through: .max, now_ns: now_ns, &effects)
    Self.end(&retried, through: .max, now_ns: now_ns, &effects)
    removeConfirmed(confirmed.count, now_ns: now_ns, &effects)
    isWanted = false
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
