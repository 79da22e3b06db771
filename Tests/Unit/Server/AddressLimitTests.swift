// Limits on the cost of an unauthenticated address. The tests set the clock.
import Testing

@testable import NeedletailFrontend
@testable import NeedletailServices

private let second: UInt64 = 1_000_000_000

extension PasswordQueue<Int> {
  /// Returns the jobs that the queue dropped for lack of capacity.
  fileprivate mutating func add(all jobs: Range<Int>, from source: UInt64?, at now_ns: UInt64 = 0) -> [Int] {
    jobs.compactMap { add($0, from: source, now_ns: now_ns) }
  }

  /// Runs every job that may run at `now_ns`.
  fileprivate mutating func run(at now_ns: UInt64 = 0, failing: Bool) -> (done: [Int], dropped: [Int]) {
    var (done, dropped): ([Int], [Int]) = ([], [])
    while let (job, source) = take(now_ns: now_ns) {
      done.append(job)
      dropped += finish(source, hasFailed: failing, now_ns: now_ns)
    }
    return (done, dropped)
  }
}

@Suite struct PasswordQueueTests {
  @Test func loginsAreServedRoundRobinByAddressAndAFullQueueDropsThoseOfTheBusiestAddress() {
    var queue = PasswordQueue<Int>()
    #expect(queue.add(all: 0..<257, from: 1) == [256])
    #expect(queue.add(all: 900..<902, from: 2) == [255, 254])
    let done = queue.run(failing: false).done
    #expect(done.starts(with: [0, 900, 1, 901, 2, 3]) && done.count == 256 && queue.isEmpty)
  }

  @Test func tenFailedLoginsThrottleOnlyTheirAddress() {
    var queue = PasswordQueue<Int>()
    #expect(queue.add(all: 0..<30, from: 1) == [])
    let (done, dropped) = queue.run(failing: true)
    #expect(done == Array(0..<10) && dropped == Array(26..<30))
    #expect(queue.add(all: 30..<31, from: 1) == [30])
    #expect(queue.add(all: 40..<41, from: 2) == [])
    #expect(queue.add(all: 50..<51, from: nil) == [])
    #expect(queue.run(at: second - 1, failing: false).done == [40, 50])
    #expect(queue.run(at: second, failing: true).done == [10])
    // A correct password causes no delay, but does not reset the failure count either.
    #expect(queue.run(at: 2 * second, failing: false).done == Array(11..<26))
    #expect(queue.add(all: 0..<5, from: 1, at: 2 * second) == [])
    #expect(queue.run(at: 2 * second, failing: true).done == [0])
    // An address gets no more attempts from several threads than from one.
    let taken = (0..<2).map { _ in queue.take(now_ns: 3 * second)?.job }
    #expect(taken == [1, nil])
    #expect(queue.removeAll() == [2, 3, 4])
  }

  @Test func loginThrottlingForgetsTheFailuresOfAnAddressAfterAMinute() {
    var queue = PasswordQueue<Int>()
    for source in 1...20 as ClosedRange<UInt64> { #expect(queue.add(all: 0..<10, from: source) == []) }
    #expect(queue.run(failing: true).done.count == 200)
    #expect(queue.add(all: 0..<11, from: 1, at: 60 * second) == [])
    #expect(queue.run(at: 60 * second, failing: true).done.count == 10)
    #expect(queue.sourceCount == 1)
  }
}

@Suite struct WrongTokenTests {
  @Test func invalidTokensAreRateLimitedPerAddress() {
    var tokens = InvalidTokenLimiter()
    func lookedAt(_ source: UInt64, at now_ns: UInt64 = 0) -> Int {
      var count = 0
      while count < 100, tokens.admits(source, allowance: 10, now_ns: now_ns) {
        tokens.count(source)
        count += 1
      }
      return count
    }
    let counts = (1...600).map { lookedAt($0) }
    #expect(counts.starts(with: [10, 10, 10, 10, 10, 1, 1]))
    #expect(counts.firstIndex(of: 0) == 512)
    #expect(lookedAt(1, at: second) == 10)
  }
}
