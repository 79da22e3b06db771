// Checks that a history is linearizable: some order of its calls that respects real time must explain all responses.
// The format is detected from the content. Tests/Simulation/checker.md describes all three.

package struct HistoryChecker {
  private let deadline: Deadline
  private let bytes: Int

  package init(_ limits: Limits = Limits()) {
    deadline = Deadline(seconds: limits.seconds)
    bytes = limits.bytes
  }

  package static func check(_ file: [UInt8], _ limits: Limits = Limits()) throws(HistoryError) -> Verdict {
    let checker = HistoryChecker(limits)
    switch try HistoryFormat(file) {
    case .jepsen: return checker.check(try JepsenLog(file).parts())
    case .keyValue: return checker.check(try KeyValueLog(file).parts())
    case .needletail: return checker.check([try StoreLog(file).part()])
    }
  }

  /// Checks each key separately, because linearizability is local. One non-linearizable key decides the verdict, even
  /// if the search of another reached a limit.
  func check<M: Model>(_ parts: [HistoryPart<M>]) -> Verdict {
    var verdict = Verdict.linearizable
    for part in parts {
      var search = Search(part.history, part.model)
      switch search.run(until: deadline, bytes: bytes) {
      case .linearizable: continue
      case .notLinearizable(let refutation): return .notLinearizable(refutation)
      case .unknown(let kind): verdict = .unknown(kind)
      }
    }
    return verdict
  }
}
