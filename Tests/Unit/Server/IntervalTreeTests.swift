// Clients choose the intervals and the order of insertions and removals. Neither may unbalance the tree.
import Glibc
import NeedletailMVCC
import NeedletailTransport
import Testing

@testable import NeedletailServices

@Suite(.tags(.long)) struct IntervalTreeTests {
  private static func keys(_ begin: String, _ end: String) -> WatchedKeys {
    Bytes(begin.utf8).withUnsafeBytes { begin in
      Bytes(end.utf8).withUnsafeBytes { WatchedKeys(key: begin, rangeEnd: $0) }
    }
  }

  private static func keys(_ number: Int) -> WatchedKeys {
    let name = String(number)
    let key = String(repeating: "0", count: 7 - name.count) + name
    return keys(key, key + "~")
  }

  /// An insertion order in which the priorities fall from the first key to the last. With these priorities a treap
  /// degenerates into a list.
  private static func unluckyOrder(_ count: Int) -> [Int] {
    var state: UInt64 = 0x9E37_79B9_7F4A_7C15
    let priorities = (0..<count).map { _ in
      state ^= state << 13
      state ^= state >> 7
      state ^= state << 17
      return state
    }
    var order = [Int](repeating: 0, count: count)
    for (key, place) in priorities.indices.sorted(by: { priorities[$0] > priorities[$1] }).enumerated() {
      order[place] = key
    }
    return order
  }

  /// From both ends to the middle.
  private static func zigzag(_ count: Int) -> [Int] {
    (0..<count).map { $0 % 2 == 0 ? $0 / 2 : count - 1 - $0 / 2 }
  }

  @Test func theTreeStaysBalancedForAdversarialInsertionOrders() {
    let count = 20_000
    let orders = [Self.unluckyOrder(count), Array(0..<count), Array((0..<count).reversed()), Self.zigzag(count)]
    for order in orders {
      var tree = IntervalTree()
      for number in order { _ = tree.findOrInsert(Self.keys(number)) }
      #expect(tree.count == order.count)
      #expect(Double(tree.height) <= 1.44 * log2(Double(order.count + 2)))
      let key = Bytes("0010000-".utf8)
      let looked = key.withUnsafeBytes { tree.forEach(covering: $0) { _ in true } }
      #expect(looked <= 4 * tree.height + 1)
      // Removes the intervals in insertion order.
      for number in order.dropLast(1000) { tree.remove(Self.keys(number)) }
      #expect(tree.count == 1000)
      #expect(Double(tree.height) <= 1.44 * log2(1002))
    }
  }

  /// Inserts and removes overlapping intervals, bounded and unbounded, and compares each lookup with a linear search.
  @Test func theIntervalTreeFindsTheSameIntervalsAsALinearSearch() {
    var generator = SeededGenerator(7)
    func name() -> String { String((0..<2).map { _ in "abcdefgh".randomElement(using: &generator) ?? "a" }) }
    var tree = IntervalTree()
    var list: [WatchedInterval] = []
    for step in 0..<20_000 {
      if list.count > 200 || (!list.isEmpty && Int.random(in: 0..<5, using: &generator) < 2) {
        let gone = list.remove(at: Int.random(in: 0..<list.count, using: &generator))
        tree.remove(gone.keys)
      } else {
        let begin = name()
        let end = step % 9 == 0 ? "\0" : begin + name()
        let interval = tree.findOrInsert(Self.keys(begin, end))
        if !list.contains(where: { $0 === interval }) { list.append(interval) }
      }
      let key = Bytes(name().utf8)
      key.withUnsafeBytes { key in
        var found: Set<ObjectIdentifier> = []
        let looked = tree.forEach(covering: key) { found.insert(ObjectIdentifier($0)).inserted }
        let wanted = list.filter { interval in
          WatchedKeys.compare(interval.keys.begin, key) <= 0
            && interval.keys.end.map { WatchedKeys.compare(key, $0) < 0 } ?? true
        }
        #expect(found == Set(wanted.map { ObjectIdentifier($0) }))
        #expect(looked <= 2 * (found.count + 1) * tree.height + 1)
      }
      #expect(tree.count == list.count)
    }
    var all = 0
    tree.forEach { _ in all += 1 }
    #expect(all == list.count)
  }
}
