// The schedules of checkpoints and of the removal of compacted revisions.

import Testing

@testable import NeedletailServer

struct PacingTests {
  private let second: UInt64 = 1_000_000_000

  @Test func aCheckpointBeginsEarlyEnoughToEndWithinTheCheckpointInterval() {
    var schedule = CheckpointSchedule(CheckpointOptions(), now_ns: 0)
    schedule.applied(entries: 1, bytes: 100)
    let begun = [29, 30].map { schedule.begin(now_ns: $0 * second) }
    #expect(begun == [false, true] && schedule.deadline_ns == 60 * second)
    schedule.end(now_ns: 33 * second)
    #expect(schedule.deadline_ns == 57 * second)
    // Nothing was applied.
    let idle = schedule.begin(now_ns: 57 * second)
    #expect(!idle && schedule.deadline_ns == 87 * second)
  }

  @Test func bytesAppliedDuringACheckpointLowerTheThresholdThatTriggersTheNextOne() {
    var schedule = CheckpointSchedule(CheckpointOptions(), now_ns: 0)
    schedule.applied(entries: 1, bytes: 64 << 20)
    let begun = schedule.begin(now_ns: 1)
    schedule.applied(entries: 1, bytes: 10 << 20)
    schedule.end(now_ns: 2)
    schedule.applied(entries: 1, bytes: 43 << 20)
    #expect(begun && !schedule.isFull)
    schedule.applied(entries: 1, bytes: 1 << 20)
    #expect(schedule.isFull)
  }

  @Test func aCheckpointPausesLongerDuringClientWritesAndNotAtAllWhenBehindSchedule() {
    var schedule = CheckpointSchedule(CheckpointOptions(), now_ns: 0)
    func pause_ms(after step_ms: UInt64, at now_s: UInt64) -> UInt64 {
      schedule.pause_ns(afterStep_ns: step_ms * 1_000_000, now_ns: now_s * second) / 1_000_000
    }
    #expect(pause_ms(after: 1, at: 0) == 1)
    schedule.applied(entries: 1, bytes: 100)
    #expect([1, 15, 1000].map { pause_ms(after: $0, at: 1) } == [19, 15, 100])
    #expect(pause_ms(after: 1, at: 2) == 1)
    #expect(pause_ms(after: 1, at: 30) == 0)
    schedule.applied(entries: 1, bytes: 4 << 20)
    #expect(pause_ms(after: 1, at: 3) == 1)
    schedule.applied(entries: 1, bytes: 12 << 20)
    #expect(pause_ms(after: 1, at: 3) == 0)
  }

  /// A row takes 5 µs. Returns the rows removed.
  private func step(_ pace: inout RemovalPace) -> Int {
    let rows = pace.rows
    pace.noteStep(begun_ns: 0, ended_ns: UInt64(rows) * 5_000)
    return rows
  }

  @Test func underLightWriteLoadCompactionRunsInSmallPacedBatchesAndNeverFallsBehind() {
    var pace = RemovalPace(rowsMax: 1000)
    for _ in 0..<10 {
      pace.noteCommit(addedRows: 3)
      #expect(!pace.isBehind)
      _ = step(&pace)
    }
    #expect(pace.rows == 30 && pace.due_ns == 300_000)
  }

  @Test(.tags(.long), arguments: [1, 450, 100_000], [1, 1000])
  func compactionIsPacedToRemoveTwoOldRevisionsPerNewRevision(
    added: Int, rowsMax: Int
  ) {
    var (pace, removed) = (RemovalPace(rowsMax: rowsMax), 0)
    for commits in 1...40 {
      pace.noteCommit(addedRows: added)
      while pace.isBehind { removed += step(&pace) }
      #expect((0..<30).contains(2 * commits * added - removed))
    }
  }

  @Test func postponingCompactionRemovalSetsItsNextDueTimeAndStopsThrottlingCommits() {
    var pace = RemovalPace(rowsMax: 1000)
    pace.noteCommit(addedRows: 100_000)
    #expect(pace.isBehind && pace.rows == 1000)
    pace.rest(until_ns: second)
    #expect(!pace.isBehind && pace.due_ns == second)
  }
}
