// T1: a response with a higher term never has a lower revision. Clients use the term to detect a member that lags.

import NeedletailMessages

struct HeaderOracle {
  /// The lowest and the highest revision of each term's responses, in the order of the first response.
  private var terms: [(term: UInt64, revisions: ClosedRange<Int64>)] = []

  mutating func check(_ header: ResponseHeader) throws(Violation) {
    let (term, revision) = (header.raftTerm, header.revision)
    guard revision > 0 else { return }
    guard term > 0 else { throw Violation("a response at revision \(revision) has no term") }
    for (other, revisions) in terms where other != term {
      let extreme = other < term ? revisions.upperBound : revisions.lowerBound
      guard other < term ? extreme > revision : extreme < revision else { continue }
      throw Violation("a response has term \(term) at revision \(revision), and another term \(other) at \(extreme)")
    }
    guard let place = terms.lastIndex(where: { $0.term == term }) else {
      return terms.append((term, revision...revision))
    }
    let known = terms[place].revisions
    terms[place].revisions = min(known.lowerBound, revision)...max(known.upperBound, revision)
  }
}
