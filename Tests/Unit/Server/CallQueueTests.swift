// The order of calls that wait for a thread.
import NeedletailMember
import NeedletailMessages
import Testing

@testable import NeedletailServices

struct CallQueueTests {
  private func address(_ slot: UInt32) -> ReplyAddress {
    ReplyAddress(reactor: 0, method: 0, slot: slot, generation: 0, stream: 0, startedAt_ns: 0)
  }

  /// A call's tens are its connection.
  private func queue() -> CallQueue<UInt32> {
    var queue = CallQueue<UInt32>()
    for job: UInt32 in [10, 11, 12, 20, 30, 31] {
      queue.add(.init(job: job, reply: address(job / 10), places: 2, since_ns: 0))
    }
    return queue
  }

  private func drain(_ queue: inout CallQueue<UInt32>) -> [UInt32] {
    var jobs: [UInt32] = []
    while let call = queue.take() { jobs.append(call.job) }
    #expect(queue.isEmpty && queue.places == 0)
    return jobs
  }

  @Test func connectionsTakeTurnsAndKeepTheirOrder() {
    var queue = queue()
    #expect(queue.places == 12 && queue.places(of: CallID(address(1)).connection) == 6)
    #expect(drain(&queue) == [10, 20, 30, 11, 31, 12])
  }

  @Test func removedCallsGiveUpTheirPlacesAndTurns() {
    var queue = queue()
    #expect(queue.remove(of: CallID(address(2)).connection) { $0.job % 10 == 0 }.map(\.job) == [20])
    #expect(queue.remove { $0.job == 11 || $0.job >= 30 }.map(\.job) == [11, 30, 31])
    #expect(queue.places == 4 && drain(&queue) == [10, 12])
  }
}
