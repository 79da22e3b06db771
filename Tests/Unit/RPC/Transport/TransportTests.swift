import Glibc
import TestSupport
import Testing

@testable import NeedletailTransport

/// Transports without a loop around them: each step of a turn by hand.
@Suite(.serialized)
struct TransportTests {
  /// Posts a message just after the mailbox is emptied, before the turn's other events are processed. The message must
  /// end the next wait, or the reactor would sleep with a response pending.
  private func postBetween<T: Transport>(_ transport: inout T, _ group: ReactorGroup, wasWoken: (T) -> Bool) throws {
    let mailbox = group.mailbox(0)
    func post(_ number: UInt32) {
      mailbox.reply(to: .none, status: number, body: UnsafeRawBufferPointer(start: nil, count: 0))
    }
    func takeAll() -> [UInt32] {
      var numbers: [UInt32] = []
      var mail = mailbox.takeAll()
      while let message = mail {
        numbers.append(message.pointee.status)
        mail = Mailbox.next(after: message)
      }
      return numbers
    }
    for round in 0..<UInt32(20) {
      post(2 * round)
      #expect(try transport.wait())
      #expect(wasWoken(transport))
      #expect(takeAll() == [2 * round])
      post(2 * round + 1)
      while let arrival = transport.next() { transport.finished(arrival) }
      transport.flush()
      #expect(try transport.wait())
      #expect(wasWoken(transport), "round \(round): nothing told of the message")
      #expect(takeAll() == [2 * round + 1])
      while let arrival = transport.next() { transport.finished(arrival) }
      transport.flush()
    }
    #expect(transport.endAll { _ in } == 0)
  }

  @Test(.needsIOUring) func eachMailboxMessageWakesAnIOUringTransport() throws {
    let group = try ReactorGroup(count: 1)
    defer { group.free() }
    let ring = try RingTransport(.ioUring, group: group, index: 0, listeners: [], limits: ReactorLimits())
    var transport = try #require(ring)
    try postBetween(&transport, group) { $0.head != $0.batchEnd }
  }

  @Test func everyMessagePostedToAReactorsMailboxWakesItsEpollWait() throws {
    let group = try ReactorGroup(count: 1)
    defer { group.free() }
    var transport = try EpollTransport(group: group, index: 0, listeners: [], limits: ReactorLimits())
    try postBetween(&transport, group) { $0.eventCount > 0 }
  }

  /// A socket in flight to a reactor counts toward that reactor's capacity.
  @Test func acceptedSocketsAreAssignedOnlyToEventLoopsBelowTheirConnectionLimit() throws {
    let group = try ReactorGroup(count: 3)
    defer { group.free() }
    var given = [0, 0, 0]
    for _ in 0..<6 { given[try #require(group.assign(acceptor: 0, capacity: 2))] += 1 }
    #expect(given == [2, 2, 2])
    #expect(group.assign(acceptor: 0, capacity: 2) == nil)
    group.release(1)
    #expect(group.assign(acceptor: 0, capacity: 2) == 1)
  }
}
