// The highest number of a read that each member has confirmed, and which members confirm soonest.
//
// The members are ordered by that number, and those with the same number by the arrival of their confirmations. After a
// round to all members the nearest therefore come first, and a member that stalls falls behind. That needs no clock.

package struct Confirmations {
  private var list: [(id: NodeID, number: UInt64)] = []

  package init() {}

  package subscript(id: NodeID) -> UInt64? { list.first { $0.id == id }?.number }

  package mutating func record(_ number: UInt64, from id: NodeID) {
    if let old = list.firstIndex(where: { $0.id == id }) {
      guard number > list[old].number else { return }
      list.remove(at: old)
    }
    list.insert((id, number), at: list.firstIndex { $0.number < number } ?? list.endIndex)
  }

  /// Nil if fewer than `count` eligible members have confirmed a read.
  package func soonest(_ count: Int, where isEligible: (NodeID) -> Bool) -> [NodeID]? {
    var chosen: [NodeID] = []
    for (id, _) in list where chosen.count < count && isEligible(id) { chosen.append(id) }
    return chosen.count == count ? chosen : nil
  }
}
