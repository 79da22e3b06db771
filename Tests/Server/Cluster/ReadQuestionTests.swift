// Reads wait for an answer to a question that was asked after they came, and for its entry.
import NeedletailRaft
import NeedletailServices
import NeedletailThreads
import Testing

@testable import NeedletailServer

@Suite struct ReadQuestionTests {
  @Test func ticketsAreGrantedWhenTheirEntryIsApplied() {
    var questions = ReadQuestions(life: 1)
    let first = questions.ask(for: 1, now_ns: 0)
    let second = questions.ask(for: 2, now_ns: 0)
    questions.answered(ReadState(index: 10, context: first))
    #expect(questions.awaitedIndex == 10 && questions.takeGranted(applied: 9) == nil)
    #expect(questions.takeGranted(applied: 10) == 1)
    questions.answered(ReadState(index: 12, context: second))
    #expect(questions.takeGranted(applied: 20) == 2 && !questions.isWaiting)
  }

  @Test func aLateResponseConfirmsOnlyItsOwnTicket() {
    var questions = ReadQuestions(life: 1)
    var earlier = ReadQuestions(life: 2)
    let old = questions.ask(for: 1, now_ns: 0)
    questions.answered(ReadState(index: 5, context: earlier.ask(for: 1, now_ns: 0)))
    #expect(questions.takeGranted(applied: 100) == nil)
    #expect(questions.takeOverdue(now_ns: 499_999_999) == nil)
    #expect(questions.takeOverdue(now_ns: 500_000_000) == 1)
    let new = questions.ask(for: 3, now_ns: 500_000_000)
    questions.answered(ReadState(index: 5, context: old))
    #expect(questions.takeGranted(applied: 100) == 1, "a retry does not invalidate the earlier attempt")
    questions.answered(ReadState(index: 6, context: new))
    #expect(questions.takeGranted(applied: 100) == 3)
  }

  @Test func aClosedTicketIsForThoseBeforeTheQuestion() {
    let gate = ReadGate()
    let (first, same) = (gate.join(0), gate.join(3))
    #expect(!gate.isWanted)
    let (mustWake, wakesAgain) = (gate.want(first), gate.want(same))
    #expect(first == same && mustWake && !wakesAgain && gate.isWanted)
    let closed = gate.close()
    #expect(closed == first && !gate.isWanted)
    #expect(gate.join(1) == first + 1)
    #expect(gate.grant(closed, reactors: 4) == [0, 1, 3] && gate.grantedTicket == first)
  }

  /// A reactor whose older calls were served hears of the later ones' ticket as well.
  @Test func whoWaitsForTwoTicketsHearsOfBoth() {
    let gate = ReadGate()
    _ = gate.join(2)
    let first = gate.close()
    _ = gate.join(2)
    let second = gate.close()
    #expect(gate.grant(first, reactors: 4) == [2])
    #expect(!gate.waitOn(2, seen: first))
    #expect(gate.grant(second, reactors: 4) == [2])
    #expect(gate.waitOn(2, seen: first), "what came between the look and the mark is told at once")
  }

  @Test func othersAreToldOnTheirTicket() {
    let gate = ReadGate()
    let told = Guarded<[Bool]>([])
    #expect(gate.join(now_ns: 10) { isNewest in told.withLock { $0.append(isNewest) } })
    let first = gate.close()
    #expect(gate.join(now_ns: 20) { isNewest in told.withLock { $0.append(isNewest) } })
    #expect(gate.grant(first, reactors: 1) == [] && told.withLock { $0 } == [true])
    gate.expire(since_ns: 19)
    #expect(told.withLock { $0 } == [true])
    gate.expire(since_ns: 20)
    #expect(told.withLock { $0 } == [true, false])
  }
}
