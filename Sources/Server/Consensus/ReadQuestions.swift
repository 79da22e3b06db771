// Questions to the leader whether reads may be answered, and up to which entry. A request without a response is
// retried. The earlier attempts stay valid, so a round trip may take longer than the retry interval.
import NeedletailRaft

struct ReadQuestions {
  private struct Question {
    var number: UInt64
    /// The last ticket of the gate that it is for.
    var ticket: UInt64
    var asked_ns: UInt64
  }

  /// Tells questions of this process from those of an earlier one.
  private let life: UInt64
  private var last: UInt64 = 0
  private var asked: [Question] = []
  /// Earlier attempts, oldest first.
  private var retried: [Question] = []
  /// May be granted when the entry is applied.
  private var confirmed: [(ticket: UInt64, index: UInt64)] = []

  /// How long an answer is waited for before the question is asked anew.
  private static let patience_ns: UInt64 = 500_000_000
  private static let retriedMax = 64

  init(life: UInt64) { self.life = life }

  var askedCount: Int { asked.count }
  var isWaiting: Bool { !asked.isEmpty || !confirmed.isEmpty }

  /// What Raft is to carry there and back.
  mutating func ask(for ticket: UInt64, now_ns: UInt64) -> [UInt8] {
    last += 1
    asked.append(Question(number: last, ticket: ticket, asked_ns: now_ns))
    return withUnsafeBytes(of: (life.littleEndian, last.littleEndian)) { [UInt8]($0) }
  }

  /// The newest ticket whose question has had no answer for long; it is to be asked for again.
  mutating func takeOverdue(now_ns: UInt64) -> UInt64? {
    guard let newest = asked.last, newest.asked_ns + ReadQuestions.patience_ns <= now_ns else { return nil }
    return takeUnanswered()
  }

  /// The newest ticket that was asked for in vain, if there is one; the same.
  mutating func takeUnanswered() -> UInt64? {
    defer { asked.removeAll() }
    retried = (retried + asked).suffix(ReadQuestions.retriedMax)
    return asked.last?.ticket
  }

  mutating func removeAll() { (asked, retried, confirmed) = ([], [], []) }

  mutating func answered(_ read: ReadState) {
    guard read.context.count == 16 else { return }
    func number(_ from: Int) -> UInt64 {
      read.context[from..<from + 8].reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
    func isAnswered(_ question: Question) -> Bool { question.number <= number(8) }
    guard number(0) == life || mutant(.readsOfFormerLife),
      let question = asked.last(where: isAnswered) ?? retried.last(where: isAnswered)
    else { return }
    // It came after all that were asked before.
    asked.removeAll { $0.number <= question.number }
    if !retried.isEmpty { retried.removeAll { $0.number <= question.number } }
    confirmed.append((question.ticket + (mutant(.grantsLaterTickets) ? 1 : 0), read.index))
  }

  /// The entry that has to be applied before anything can be granted.
  var awaitedIndex: UInt64? { confirmed.lazy.map { $0.index }.min() }

  /// The newest ticket that may be granted when `applied` is.
  mutating func takeGranted(applied: UInt64) -> UInt64? {
    guard let ticket = confirmed.lazy.filter({ $0.index <= applied }).map({ $0.ticket }).max() else { return nil }
    confirmed.removeAll { $0.ticket <= ticket }
    return ticket
  }
}
