// When a starting member may trust its authentication state.
import NeedletailMember
import NeedletailRaft
import Testing

@Suite struct AuthRecoveryTests {
  /// Entries of term 2, from index 11 on.
  private func log(_ tags: [CommandTag]) -> EntryLog {
    let log = EntryLog(after: EntryID(term: 2, index: 10))
    for tag in tags { log.append(Entry(term: 2, index: log.lastIndex + 1, data: [1, tag.rawValue])) }
    return log
  }

  @Test func aRestartedMemberTrustsItsAuthStateAtOnceIfNoUnappliedLogEntryChangesAuth() {
    #expect(AuthRecovery(log([.put, .authenticate]), handed: 10, discarded: nil, hasState: true) == nil)
    #expect(AuthRecovery(log([.authEnable, .put]), handed: 11, discarded: nil, hasState: true) == nil)
  }

  @Test func authStateIsTrustedAfterARestartOnlyOnceTheLastLoggedAuthChangeIsAppliedOrOverwritten() throws {
    let tail = log([.authEnable, .put, .roleRevokePermission, .put])
    let recovery = try #require(AuthRecovery(tail, handed: 10, discarded: nil, hasState: true))
    #expect(!recovery.isComplete(applied: EntryID(term: 2, index: 12)))
    #expect(recovery.isComplete(applied: EntryID(term: 2, index: 13)))
    #expect(recovery.isComplete(applied: EntryID(term: 3, index: 11)))
  }

  @Test func afterLosingAnUnknownNumberOfEntriesAuthStateIsTrustedOnlyOnceALaterTermIsApplied() throws {
    let end = EntryID(term: 2, index: .max)
    let recovery = try #require(AuthRecovery(log([]), handed: 10, discarded: end, hasState: true))
    #expect(!recovery.isComplete(applied: EntryID(term: 2, index: 1_000)))
    #expect(recovery.isComplete(applied: EntryID(term: 3, index: 12)))
  }

  @Test func aNewMemberTrustsItsAuthStateOnlyAfterApplyingUpToTheFirstCommitIndexItReceives() throws {
    var recovery = try #require(AuthRecovery(EntryLog(), handed: 0, discarded: nil, hasState: false))
    #expect(!recovery.isComplete(applied: EntryID(term: 2, index: 50)))
    recovery.leaderHasCommitted(50)
    recovery.leaderHasCommitted(90)
    #expect(!recovery.isComplete(applied: EntryID(term: 2, index: 49)))
    #expect(recovery.isComplete(applied: EntryID(term: 2, index: 50)))
  }
}
