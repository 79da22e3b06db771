// Reads wait for a ReadIndex round that began after they arrived, and for its entry.
import NeedletailMessages
import NeedletailRaft
import NeedletailSystem
import Testing

@testable import NeedletailMember

extension ReadIndex {
  fileprivate mutating func confirm(_ read: ReadState) {
    var effects = Effects()
    confirm(read, now_ns: 1_000_000_000, &effects)
  }
}

@Suite struct ReadIndexTests {
  private func begin(_ reads: inout ReadIndex, ticket: UInt64, now_ns: UInt64 = 0) throws -> [UInt8] {
    reads.want(ticket: ticket, now_ns: now_ns)
    var effects = Effects()
    let round = reads.begin(leader: 1, term: 1, now_ns: now_ns, &effects)
    return reads.context(of: try #require(round).round)
  }

  private func granted(_ reads: inout ReadIndex, applied: UInt64) -> UInt64? {
    var effects = Effects()
    return reads.grant(applied: applied, now_ns: 1_000_000_000, &effects) ? reads.granted.ticket : nil
  }

  @Test func linearizableReadsMayProceedOnlyOnceTheAppliedIndexReachesTheirConfirmedReadIndex() throws {
    var reads = ReadIndex(incarnation: 1, ConsensusOptions())
    let (first, second) = (try begin(&reads, ticket: 1), try begin(&reads, ticket: 2))
    reads.confirm(ReadState(index: 10, context: first))
    #expect(reads.awaitedIndex == 10 && granted(&reads, applied: 9) == nil)
    #expect(granted(&reads, applied: 10) == 1)
    reads.confirm(ReadState(index: 12, context: second))
    #expect(granted(&reads, applied: 20) == 2 && reads.isIdle)
  }

  @Test func aLateReadIndexResponseConfirmsOnlyItsOwnBatch() throws {
    var (reads, earlier) = (
      ReadIndex(incarnation: 1, ConsensusOptions()), ReadIndex(incarnation: 2, ConsensusOptions())
    )
    let old = try begin(&reads, ticket: 1)
    reads.confirm(ReadState(index: 5, context: try begin(&earlier, ticket: 1)))
    #expect(granted(&reads, applied: 100) == nil && reads.nextDeadline_ns == 500_000_000)
    let new = try begin(&reads, ticket: 3, now_ns: 500_000_000)
    reads.confirm(ReadState(index: 5, context: old))
    #expect(granted(&reads, applied: 100) == 1, "a retry does not invalidate the earlier attempt")
    reads.confirm(ReadState(index: 6, context: new))
    #expect(granted(&reads, applied: 100) == 3)
  }

  /// The first round is retried at 500 ms. The retry is confirmed at 700 ms, and its index is applied at 1,000 ms.
  @Test func aRoundsTimeIsSplitAtItsConfirmation() throws {
    let ms: UInt64 = 1_000_000
    var (reads, effects) = (ReadIndex(incarnation: 1, ConsensusOptions()), Effects())
    _ = try begin(&reads, ticket: 1)
    reads.confirm(
      ReadState(index: 5, context: try begin(&reads, ticket: 2, now_ns: 500 * ms)), now_ns: 700 * ms, &effects)
    _ = reads.grant(applied: 5, now_ns: 1_000 * ms, &effects)
    let waits: [String] = effects.list.compactMap {
      switch $0 {
      case .record(.readIndexWait(let ns)): "quorum \(ns / ms)"
      case .record(.readApplyWait(let ns)): "apply \(ns / ms)"
      case .record(.readsConfirmed(let ticket, let at_ns)): "ticket \(ticket) at \(at_ns / ms)"
      default: nil
      }
    }
    #expect(waits.sorted() == ["apply 300", "quorum 200", "quorum 700", "ticket 2 at 700"])
  }

  /// Each read has arrived at 10 ms, and its wait ends at 100 ms. The times are for the quorum, the apply and the queue.
  @Test(
    arguments: [(1, [10, 20, 60]), (2, [30, 0, 60]), (3, [50, 40, 0]), (4, [90, 0, 0])] as [(UInt64, [UInt64])])
  func aReadsWaitIsSplitByTheTimesOfItsTicket(ticket: UInt64, expected_ms: [UInt64]) {
    let (gate, ms) = (ReadGate(), UInt64(1_000_000))
    gate.confirmations.add(1, at_ns: 20 * ms)
    gate.grants.add(2, at_ns: 40 * ms)
    gate.confirmations.add(3, at_ns: 60 * ms)
    var past = CallPast(since_ns: 10 * ms, ticket: ticket)
    gate.endWait(of: &past, now_ns: 100 * ms)
    #expect([.quorum, .apply, .queue].map { past.time_ns($0) / ms } == expected_ms && past.awaited == nil)
  }

  @Test func theTimesOfTicketsCoverSecondsAtAnyRateOfRounds() {
    let gate = ReadGate()
    for ticket in UInt64(1)...200_000 { gate.grants.add(ticket, at_ns: ticket * 100_000) }
    #expect(gate.grants.time_ns(of: 130_005) == 13_000_100_000 && gate.grants.time_ns(of: 200_001) == nil)
    #expect(gate.grants.time_ns(of: 1) == 11_809_100_000)
  }

  /// A read arrives every 20 µs, and each round takes exactly the round trip.
  @Test(arguments: [1_000_000, 20_000_000, 300_000_000] as [UInt64])
  func underLoadAReadWaitsLittleForItsRoundAndFewRoundsAreInFlight(trip_ns: UInt64) {
    var (reads, effects) = (ReadIndex(incarnation: 1, ConsensusOptions()), Effects())
    var begun: ArraySlice<(round: UInt64, at_ns: UInt64)> = []
    var (longestPause_ns, mostInFlight) = (UInt64(0), 0)
    for now_ns in stride(from: 0, to: 4 * trip_ns, by: 20_000) {
      while let first = begun.first, first.at_ns + trip_ns <= now_ns {
        reads.confirm(round: begun.removeFirst().round, index: 0, now_ns: now_ns, &effects)
      }
      _ = reads.grant(applied: 0, now_ns: now_ns, &effects)
      reads.want(ticket: now_ns, now_ns: now_ns)
      guard let (round, _) = reads.begin(leader: 1, term: 1, now_ns: now_ns, &effects) else {
        #expect(reads.nextDeadline_ns.map { $0 > now_ns } == true, "a timer begins the round if no read follows")
        continue
      }
      longestPause_ns = max(longestPause_ns, now_ns - (begun.last?.at_ns ?? now_ns))
      begun.append((round, now_ns))
      if now_ns > 3 * trip_ns { mostInFlight = max(mostInFlight, begun.count) }
    }
    #expect(longestPause_ns <= max(100_000, trip_ns / 30) && mostInFlight <= 40)
  }

  @Test func readsShareAReadIndexRequestUntilItIsIssuedAndLaterReadsWaitForTheNext() {
    let gate = ReadGate()
    let (first, same) = (gate.join(0), gate.join(3))
    #expect(!gate.isWanted)
    let (mustWake, wakesAgain) = (gate.want(first), gate.want(same))
    #expect(first == same && mustWake && !wakesAgain && gate.isWanted)
    let closed = gate.close()
    #expect(closed == first && !gate.isWanted)
    #expect(gate.join(1) == first + 1)
    #expect(gate.grant(closed, reactors: 4) == [0, 1, 3] && gate.grantedTicket == first)
  }

  /// A reactor whose older calls were served is also woken for the batch of its later calls.
  @Test func aReactorWaitingForTwoReadIndexBatchesIsWokenForBoth() {
    let gate = ReadGate()
    _ = gate.join(2)
    let first = gate.close()
    _ = gate.join(2)
    let second = gate.close()
    #expect(gate.grant(first, reactors: 4) == [2])
    #expect(!gate.waitOn(2, seen: first))
    #expect(gate.grant(second, reactors: 4) == [2])
    #expect(gate.waitOn(2, seen: first), "what came between the look and the mark is told at once")
  }

  @Test func aWaitingReadIsCalledBackWhenItsReadIndexBatchSucceedsOrTimesOut() {
    let gate = ReadGate()
    let told = Guarded<[Bool]>([])
    #expect(gate.join(now_ns: 10) { isNewest in told.withLock { $0.append(isNewest) } })
    let first = gate.close()
    #expect(gate.join(now_ns: 20) { isNewest in told.withLock { $0.append(isNewest) } })
    #expect(gate.grant(first, reactors: 1) == [] && told.withLock { $0 } == [true])
    gate.expire(since_ns: 19)
    #expect(told.withLock { $0 } == [true])
    gate.expire(since_ns: 20)
    #expect(told.withLock { $0 } == [true, false])
  }
}
