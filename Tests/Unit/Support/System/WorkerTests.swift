// A thread that receives messages until it is stopped.
import Glibc
import NeedletailSystem
import Testing

@Suite struct WorkerTests {
  /// The worker receives the messages posted before the stop. `stop` returns the later ones.
  @Test func aWorkerProcessesPostedMessagesBeforeItStops() throws {
    for round in 0..<200 {
      let worker = Worker<Int>("stopped")
      let taken = Guarded([Int]())
      try worker.start {
        while let numbers = worker.next() { taken.withLock { $0 += numbers } }
      }
      for number in 0..<round { worker.post(number) }
      #expect(worker.stop().isEmpty)
      #expect(taken.withLock { $0 } == Array(0..<round))
      worker.post(-1)
      #expect(worker.stop() == [-1])
    }
  }

  @Test func messagesToAWorkerThreadDoNotShortenItsTimedSleepAndAreDeliveredAfterIt() throws {
    let worker = Worker<Int>("pausing")
    let taken = Guarded([Int]())
    let pause_ns: UInt64 = 50_000_000
    try worker.start {
      let begun = monotonicNanoseconds()
      guard worker.pause(ns: pause_ns), monotonicNanoseconds() - begun >= pause_ns else { return }
      while let numbers = worker.next() { taken.withLock { $0 += numbers } }
    }
    // The messages do not end the pause, and are delivered after it.
    for number in 0..<10 { worker.post(number) }
    let deadline_ns = monotonicNanoseconds() + 20_000_000_000
    while taken.withLock({ $0.count }) < 10, monotonicNanoseconds() < deadline_ns { usleep(1_000) }
    worker.stop()
    #expect(taken.withLock { $0 } == Array(0..<10))
  }

  @Test func stoppingAWorkerThreadEndsItsTimedSleepEarly() throws {
    let worker = Worker<Never>("pausing")
    let wasLong = Guarded(true)
    try worker.start {
      let goesOn = worker.pause(ns: 3_600_000_000_000)
      wasLong.withLock { $0 = goesOn }
    }
    worker.stop()
    #expect(!wasLong.withLock { $0 })
  }
}
