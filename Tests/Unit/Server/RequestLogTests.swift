// The parts of the log of slow requests that need no server.
import NeedletailMessages
import NeedletailTransport
import Testing

@testable import NeedletailFrontend

@Suite struct RequestLogTests {
  @Test func eachKindOfRequestHasItsOwnLinesPerSecond() {
    var budget = LogBudget()
    let gets = (0..<25).count { budget.admit(.get, took_ms: 300 + UInt64($0), now_ms: 5_000) }
    let later = [budget.admit(.other, took_ms: 900, now_ms: 5_999), budget.admit(.get, took_ms: 300, now_ms: 6_000)]
    #expect(gets == 10 && later == [true, true])
    #expect(budget.takeOmitted() == LogBudget.Omitted(slow: 15, longest_ms: 324, debug: 0))
    #expect(budget.takeOmitted() == LogBudget.Omitted())
  }

  @Test func aSurveyEndsWithItsLastReactorAndTheNextBeginsTenSecondsLater() {
    let (surveys, second_ns) = (ClientSurveys(reactors: 2), UInt64(1_000_000_000))
    surveys.begin(now_ns: 0)
    #expect(surveys.respond(BusyClients(), now_ns: 0) == nil)
    surveys.begin(now_ns: 20 * second_ns)
    #expect(surveys.respond(BusyClients(), now_ns: 21 * second_ns) != nil)
    let numbers = [30, 31].map { (second: UInt64) in
      surveys.begin(now_ns: second * second_ns)
      return surveys.number.load(ordering: .relaxed)
    }
    #expect(numbers == [1, 2])
  }

  @Test func noPrefixOfATransactionIsSummarizedWithItsValue() {
    let put: [UInt8] = [0x0A, 1, 0x6B, 0x12, 1, 0x76]
    var transaction: [UInt8] = [0x12, 8, 0x12, 6] + put
    for _ in 0..<2 { transaction = [0x12, UInt8(transaction.count + 2), 0x22, UInt8(transaction.count)] + transaction }
    let keys = (0...transaction.count).map { count in
      transaction.prefix(count).withUnsafeBytes { RequestSummary(.txn, $0).key.description }
    }
    #expect(keys.last == "k" && keys.dropLast().allSatisfy(\.isEmpty))
  }
}
