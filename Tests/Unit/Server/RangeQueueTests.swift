// The order and the bounds of the queue of large ranges, and when a response counts as unread.
import NeedletailMessages
import Testing

@testable import NeedletailFrontend

struct RangeQueueTests {
  private final class Request {
    let client: RangeClient

    init(_ id: Int, isMultiplexed: Bool = true) { client = RangeClient(id: UInt32(id), isMultiplexed: isMultiplexed) }
  }

  private var queue = RangeQueue<Request>()

  /// Returns the error, if the request is rejected.
  @discardableResult
  private mutating func submit(_ request: Request, bytes: Int = 0) -> StatusError? {
    if queue.hasSlot(for: request.client) {
      queue.run(request, of: request.client)
    } else {
      do { try queue.add(request, of: request.client, bytes: bytes) } catch { return error }
    }
    return nil
  }

  private mutating func fillSlots() { for id in 0..<RangeLimits.slots { submit(Request(1_000 + id)) } }
  private mutating func remove(_ request: Request) { queue.remove(request, of: request.client) }

  @Test mutating func queuedRangesRunRoundRobinAcrossConnectionsAndInOrderWithinEach() {
    fillSlots()
    let requests = [1, 1, 1, 2, 2, 3].map { Request($0) }
    for request in requests { submit(request) }
    for at in [0, 3, 5, 1, 4, 2] {
      #expect(!queue.hasNext)
      remove(queue.running[0])
      #expect(!queue.hasSlot(for: Request(4).client), "a new request must not overtake")
      let next = queue.next()
      #expect(next === requests[at])
    }
  }

  @Test mutating func rangeScansAndLargeRangeResponsesHaveSeparateConcurrencyLimits() {
    fillSlots()
    submit(Request(1))
    let scans = (0..<RangeLimits.scanSlots).map { Request(2 + $0) }
    for scan in scans { queue.run(scan, of: scan.client, .scan) }
    #expect(!queue.hasSlot(for: Request(100).client, .scan))
    remove(scans[0])
    #expect(queue.hasSlot(for: Request(100).client, .scan) && !queue.hasNext)
    remove(queue.running[0])
    #expect(queue.hasNext)
  }

  @Test(arguments: [false, true]) mutating func oneConnectionCannotTakeAllTheSlotsForConcurrentLargeRangeReads(
    isMultiplexed: Bool
  ) {
    for _ in 0..<100 { submit(Request(1, isMultiplexed: isMultiplexed)) }
    #expect(queue.running.count == (isMultiplexed ? RangeLimits.slotsPerConnection : 1))
    #expect(queue.hasSlot(for: Request(2).client) && !queue.wantsSlot(of: Request(2).client))
    #expect(queue.wantsSlot(of: queue.running[0].client) == isMultiplexed)
  }

  @Test(arguments: [0, 63 << 10]) mutating func queuedRangeRequestsAreLimitedPerConnectionAndInTotal(bytes: Int) {
    fillSlots()
    let each = RangeLimits.placesPerConnection / (1 + bytes / 1_024)
    for id in 0...16 {
      var accepted = 0
      while submit(Request(id), bytes: bytes) == nil { accepted += 1 }
      #expect(accepted == (id < 16 ? each : 0))
    }
    remove(queue.waiting[0])
    let errors = [submit(Request(16), bytes: bytes), submit(Request(16), bytes: bytes)]
    #expect(errors == [nil, .tooManyLargeRanges])
    for request in queue.waiting + queue.running { remove(request) }
    #expect(queue.isEmpty && !queue.hasNext)
  }

  private func hasStopped(afterChecks count: Int, _ sample: (Int) -> ReadProgress.Sample) -> Bool {
    var progress = ReadProgress()
    for check in 0...count { progress.record(sample(check)) }
    return progress.hasStopped(RangeTimeouts())
  }

  @Test func aLargeRangeResponseCountsAsStalledOnlyWhileItsClientAcknowledgesNoSentBytes() {
    #expect(!hasStopped(afterChecks: 9) { .init(isOffering: true, written: 900 + $0, acknowledged: 5) })
    #expect(hasStopped(afterChecks: 10) { .init(isOffering: true, written: 900 + $0, acknowledged: 5) })
    #expect(!hasStopped(afterChecks: 99) { .init(isOffering: true, written: 900, acknowledged: $0 / 10) })
    #expect(!hasStopped(afterChecks: 99) { _ in .init(isOffering: false, written: 5, acknowledged: 5) })
  }

  @Test func aResponseBlockedByHTTP2FlowControlTimesOutAsUnreadDespiteTrafficOnOtherStreams() {
    func sample(_ check: Int) -> ReadProgress.Sample {
      .init(isOffering: true, written: 20 + check, acknowledged: check, blockedSince_ms: 7)
    }
    #expect(!hasStopped(afterChecks: 29, sample), "its own bytes were in transit until check 20")
    #expect(hasStopped(afterChecks: 30, sample))
  }
}
