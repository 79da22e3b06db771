// Locks and monitors, as their users rely on them.
import NeedletailSystem
import Testing

@Suite struct LockTests {
  @Test func aLockAdmitsOneThreadAtATime() throws {
    let guarded = Guarded([Int]())
    let lock = Lock()
    nonisolated(unsafe) var count = 0
    let threads = try (0..<4).map { number in
      try NeedletailSystem.Thread("locking") {
        for _ in 0..<20_000 {
          guarded.withLock { $0.append(number) }
          lock.lock()
          count += 1
          lock.unlock()
        }
      }
    }
    for thread in threads { thread.join() }
    #expect(guarded.withLock { $0.count } == 80_000 && count == 80_000)
  }

  @Test func aLockReportsThatTheCallerHoldsItOnlyOnTheThreadThatLockedIt() throws {
    let lock = Lock()
    #expect(!lock.isMine)
    lock.lock()
    #expect(lock.isMine)
    let seen = Guarded(true)
    try NeedletailSystem.Thread("other") { seen.withLock { $0 = lock.isMine } }.join()
    #expect(!seen.withLock { $0 })
    lock.unlock()
    #expect(!lock.isMine)
  }

  @Test func aMonitorSignalWakesTheWaitingThread() throws {
    let monitor = Monitor()
    nonisolated(unsafe) var turn = 0
    let rounds = 2_000
    let threads = try (0..<2).map { mine in
      try NeedletailSystem.Thread("turns") {
        for _ in 0..<rounds {
          monitor.locked {
            while turn % 2 != mine { monitor.wait() }
            turn += 1
            monitor.signal()
          }
        }
      }
    }
    for thread in threads { thread.join() }
    #expect(turn == 2 * rounds)
  }

  @Test func aTimedMonitorWaitReturnsAfterItsTimeout() {
    let monitor = Monitor()
    let begun = monotonicNanoseconds()
    monitor.locked { monitor.wait(atMost_ms: 20) }
    #expect(monotonicNanoseconds() - begun >= 20_000_000)
  }
}
