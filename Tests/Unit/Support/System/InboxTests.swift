// Messages from many threads to one. None is lost or duplicated, each sender's messages keep their order, and no
// wake-up is missed.
import NeedletailSystem
import Synchronization
import Testing

/// A message whose content is written before it is posted. The receiver must see that content.
private struct Letter: Sendable {
  let poster: Int
  let number: Int
  let copies: [Int]

  init(_ poster: Int, _ number: Int) {
    self.poster = poster
    self.number = number
    copies = [number, number]
  }

  var isWhole: Bool { copies == [number, number] }
}

private final class Counted: Sendable {
  static let alive = Atomic<Int>(0)
  init() { Counted.alive.wrappingAdd(1, ordering: .relaxed) }
  deinit { Counted.alive.wrappingSubtract(1, ordering: .relaxed) }
}

private func seconds(_ count: UInt64) -> UInt64 { monotonicNanoseconds() + count * 1_000_000_000 }

@Suite struct InboxTests {
  @Test func aThreadsInboxDeliversEachConcurrentSendersMessagesExactlyOnceAndInOrder() throws {
    let inbox = Inbox<Letter>()
    let (posters, each) = (4, 100_000)
    let threads = try (0..<posters).map { poster in
      try NeedletailSystem.Thread("poster") { for number in 0..<each { inbox.post(Letter(poster, number)) } }
    }
    var next = [Int](repeating: 0, count: posters)
    var wrong = 0
    let deadline_ns = seconds(60)
    while next.reduce(0, +) < posters * each, wrong == 0, monotonicNanoseconds() < deadline_ns {
      inbox.wait(until_ns: deadline_ns)
      for letter in inbox.takeAll() {
        if letter.number != next[letter.poster] || !letter.isWhole { wrong += 1 }
        next[letter.poster] += 1
      }
    }
    for thread in threads { thread.join() }
    #expect(wrong == 0)
    #expect(next == [Int](repeating: each, count: posters))
  }

  /// One message at a time, so that each finds the inbox empty and its owner asleep, or about to be.
  @Test func eachMessageSentToAThreadsInboxWakesTheWaitingReceiver() throws {
    let (there, back) = (Inbox<Int>(), Inbox<Int>())
    let rounds = 50_000
    let deadline_ns = seconds(60)
    @Sendable func take(_ inbox: Inbox<Int>, _ wanted: Int) -> Bool {
      while monotonicNanoseconds() < deadline_ns {
        inbox.wait(until_ns: deadline_ns)
        let numbers = inbox.takeAll()
        if !numbers.isEmpty { return numbers == [wanted] }
      }
      return false
    }
    let echo = try NeedletailSystem.Thread("echo") {
      for round in 0..<rounds {
        guard take(there, round) else { return }
        back.post(round)
      }
    }
    var answered = 0
    while answered < rounds {
      there.post(answered)
      guard take(back, answered) else { break }
      answered += 1
    }
    echo.join()
    #expect(answered == rounds)
  }

  /// A sleep consumes a message's wake-up but leaves the message in the inbox.
  @Test func aWaitReturnsAtOnceIfMessagesArePending() {
    let inbox = Inbox<Int>()
    inbox.post(1)
    let deadline_ns = seconds(20)
    inbox.sleep(until_ns: deadline_ns)
    inbox.post(2)
    inbox.wait(until_ns: deadline_ns)
    #expect(monotonicNanoseconds() < deadline_ns)
    #expect(inbox.takeAll() == [1, 2])
    #expect(inbox.takeAll() == [])
  }

  @Test func twoPendingWakeUpsEndOnlyOneWaitOnAnInbox() {
    let inbox = Inbox<Int>()
    inbox.wake()
    inbox.wake()
    let deadline_ns = seconds(20)
    inbox.wait(until_ns: deadline_ns)
    let begun = monotonicNanoseconds()
    #expect(begun < deadline_ns)
    inbox.wait(until_ns: begun + 20_000_000)
    #expect(monotonicNanoseconds() - begun >= 20_000_000)
  }

  @Test func unreadMessagesAreReleasedWithTheInbox() {
    do {
      let inbox = Inbox<Counted>()
      for _ in 0..<3 { inbox.post(Counted()) }
      #expect(inbox.takeAll().count == 3)
      #expect(Counted.alive.load(ordering: .relaxed) == 0)
      for _ in 0..<3 { inbox.post(Counted()) }
      #expect(Counted.alive.load(ordering: .relaxed) == 3)
    }
    #expect(Counted.alive.load(ordering: .relaxed) == 0)
  }
}
