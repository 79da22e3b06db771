// Long histories stay quick, hard ones stay within their limits, and a limit is never a pass.
import Foundation
import TestSupport
import Testing

@testable import NeedletailChecker

@Suite struct LimitTests {
  /// Overlapping writes and inexplicable reads, which give the search arbitrarily many configurations.
  private static func hard(_ count: Int) -> String {
    var lines: [String] = []
    for process in 0..<count { lines.append("\(process) :invoke :cas [\(process % 7) \((process * 3 + 1) % 7)]") }
    lines.append("900 :invoke :write 0")
    lines.append("900 :ok :write 0")
    for process in 0..<count { lines.append("\(process) :info :cas :timed-out") }
    for _ in 0..<40 {
      lines.append(contentsOf: ["901 :invoke :write 3", "901 :ok :write 3", "901 :invoke :read nil", "901 :ok :read 5"])
    }
    return lines.map { "INFO  jepsen.util - \($0)\n" }.joined()
  }

  private static func sequential(_ count: Int) -> String {
    (0..<count).map { "INFO  jepsen.util - 0 :invoke :write \($0)\nINFO  jepsen.util - 0 :ok :write \($0)\n" }.joined()
  }

  @Test func aLinearizabilityCheckOutOfTimeOrMemoryReportsUnknown() throws {
    #expect(try check(LimitTests.sequential(2000), Limits(seconds: 0)) == .unknown(.time))
    #expect(try check(LimitTests.sequential(2000), Limits(bytes: 1)) == .unknown(.memory))
    #expect(try check(LimitTests.sequential(2000)) == .linearizable)
    let start = Date()
    let verdict = try check(LimitTests.hard(60), Limits(seconds: 1, bytes: 64 << 20))
    #expect(verdict != .linearizable)
    #expect(Date().timeIntervalSince(start) < 60)
    print("a hard history: \(verdict)")
  }

  /// Twenty puts have no response, and the last eight took effect. Only later responses show which.
  @Test func theCheckerInfersFromLaterResponsesWhichUnansweredPutsTookEffect() throws {
    var lines = ["{:history :needletail, :version 1}"]
    func put(_ key: Int, _ value: String, _ response: String) {
      lines.append("{:process 0, :time 0, :type :invoke, :f :put, :key \"\(key)\", :value \"\(value)\"}")
      lines.append("{:process 0, :time 0, \(response)}")
    }
    for key in 0..<20 { put(key, "old", ":type :ok, :revision \(2 + key)") }
    for key in 0..<20 { put(key, "lost", ":type :info") }
    for key in 12..<20 { put(key, "new", ":type :ok, :revision \(18 + key)") }
    for key in 0..<20 {
      let (value, mod, version) = key < 12 ? ("old", 2 + key, 1) : ("new", 18 + key, 3)
      let previous = "[\"\(key)\" \"\(value)\" \(2 + key) \(mod) \(version) 0]"
      put(key, "last", ":type :ok, :revision \(38 + key), :prev \(previous)")
    }
    #expect(try check(lines.joined(separator: "\n"), Limits(seconds: 300, bytes: 16 << 20)) == .linearizable)
  }

  /// Thirty leases without keys may end, or be granted, while two puts complete out of order. None of them does.
  @Test(arguments: ["expire", "revoke", "grant"])
  func theCheckerGuessesNoChangeOfALeaseUntilACallDependsOnIt(change: String) throws {
    var lines = ["{:history :needletail, :version 1}"]
    var time_ns = 0
    func add(_ process: Int, _ types: String...) {
      for type in types { lines.append("{:process \(process), :time \(time_ns), :type \(type)}") }
    }
    for lease in 1...30 {
      let ttl = change == "expire" ? 1 : 100
      add(0, ":invoke, :f :grant, :lease \(lease), :ttl \(ttl)", change == "grant" ? ":info" : ":ok")
      if change == "revoke" { add(0, ":invoke, :f :revoke, :lease \(lease)", ":info") }
    }
    time_ns = 2_000_000_000
    for process in 0..<2 { add(process, #":invoke, :f :put, :key "k", :value "v""#) }
    for process in 0..<2 { add(process, ":ok, :revision \(3 - process)") }
    for lease in 1...30 { add(0, ":invoke, :f :ttl, :lease \(lease)", ":ok, :ttl \(change == "grant" ? -1 : 1)") }
    #expect(try check(lines.joined(separator: "\n"), Limits(seconds: 300, bytes: 1 << 20)) == .linearizable)
  }

  /// The last get is wrong, so the search must exhaust its choices. Any subset of the thirty writes could precede the put.
  @Test(arguments: ["append", "put"])
  func theCheckerGuessesNoUnansweredWriteThatNoGetObserves(write: String) throws {
    func call(_ name: String, _ request: String, _ outcome: String, _ response: String) -> String {
      """
      {:process 0, :type :invoke, :f :\(name), :key "k", :value \(request)}
      {:process 0, :type :\(outcome), :f :\(name), :key "k", :value \(response)}
      """
    }
    var calls = (0..<30).map { call(write, "\"\($0)\"", "info", "nil") }
    calls += [call("put", #""a""#, "ok", #""a""#), call("get", "nil", "ok", #""ab""#)]
    #expect(try check(calls.joined(separator: "\n"), Limits(seconds: 300, bytes: 1 << 20)).word == "not-linearizable")
  }

  /// In each history, only a read of a past revision, hundreds of operations later, refutes a guess about a call without
  /// a response. In the first history that call is a compaction.
  @Test(.tags(.long), arguments: [3_029_030_897, 1_080] as [UInt64])
  func theCheckerUsesLaterReadsOfPastRevisionsToPlaceUnansweredCalls(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let history = RecordedHistory<StoreSpecification>(
      &random, processes: 12, count: 10_000, isFaulty: false, lostPercent: 2)
    #expect(try check(history.text, Limits(seconds: 300, bytes: 64 << 20)) == .linearizable)
  }

  @Test(.tags(.long), arguments: [3, 12])
  func theCheckerFindsValidHistoriesOf10000OperationsLinearizable(processes: Int) throws {
    for seed in seeds(2) {
      var random = SeededGenerator(seed)
      let count = 10_000
      let history = RecordedHistory<StoreSpecification>(
        &random, processes: processes, count: count, isFaulty: false, lostPercent: 2)
      let start = Date()
      #expect(try check(history.text) == .linearizable, "NEEDLETAIL_SEED=\(seed)")
      print("\(count) operations of \(processes) clients: \(Date().timeIntervalSince(start)) s")
    }
  }

  @Test(.tags(.long)) func longValidKeyValueHistoriesAreFoundLinearizable() throws {
    for seed in seeds(2) {
      var random = SeededGenerator(seed)
      let history = RecordedHistory<TextSpecification<UniqueTexts>>(
        &random, processes: 20, count: 4000, isFaulty: false, lostPercent: 0)
      let start = Date()
      #expect(try check(history.text) == .linearizable, "NEEDLETAIL_SEED=\(seed)")
      print("4000 operations on two keys: \(Date().timeIntervalSince(start)) s")
    }
  }
}
