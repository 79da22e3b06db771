// When a reactor sends a ReadIndex request to the leader.
import Testing

@testable import NeedletailFrontend

struct ReadPacingTests {
  /// A ReadIndex request for 500 reads was sent at time 0, and one more read has arrived since.
  private func crowded() -> ReadPacing {
    var pacing = ReadPacing()
    pacing.joined(1, reads: 500)
    #expect(pacing.endBatch(now_ns: 0) == 1)
    pacing.joined(2, reads: 1)
    #expect(pacing.endBatch(now_ns: 1) == nil)
    return pacing
  }

  @Test func aSmallBatchOfReadsRequestsItsReadIndexImmediately() {
    var pacing = ReadPacing()
    for ticket in 1...3 as ClosedRange<UInt64> {
      pacing.joined(ticket, reads: 8)
      #expect(pacing.endBatch(now_ns: ticket) == ticket)
      #expect(pacing.isIdle && pacing.wakeBy_ns == .max)
    }
  }

  @Test func afterALargeBatchOfReadsTheNextReadIndexRequestWaitsUntilReadsStopArriving() {
    var pacing = crowded()
    pacing.served(through: 1)
    #expect(pacing.endBatch(now_ns: 2) == nil)
    #expect(pacing.wakeBy_ns == 0)
    pacing.joined(2, reads: 500)
    #expect(pacing.endBatch(now_ns: 3) == nil)
    #expect(pacing.endBatch(now_ns: 4) == 2)
  }

  @Test(arguments: [false, true]) func batchingOfReadsDelaysAReadIndexRequestByAtMostOneMillisecond(areServed: Bool) {
    var pacing = crowded()
    #expect(pacing.wakeBy_ns == 1_000_000)
    if areServed { pacing.served(through: 1) }
    pacing.joined(2, reads: 1)
    #expect(pacing.endBatch(now_ns: 1_000_000) == 2)
  }

  @Test func readsThatWereAlreadyServedTriggerNoReadIndexRequest() {
    var pacing = crowded()
    pacing.served(through: 2)
    #expect(pacing.endBatch(now_ns: 2) == nil)
    #expect(pacing.isIdle && pacing.wakeBy_ns == .max)
  }
}
