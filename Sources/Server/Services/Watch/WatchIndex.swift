// Finds the watchers of a key: single keys in a hash table, and ranges in an interval tree. Watchers with the same keys
// and options form a group and share the encoded events.
import Glibc
import NeedletailMVCC

/// A watcher's keys and event options.
struct WatchInterest: Sendable {
  let keys: WatchedKeys
  let skipsPuts: Bool
  let skipsDeletes: Bool
  let withPrevious: Bool

  func hasSameOptions(_ other: WatchInterest) -> Bool {
    skipsPuts == other.skipsPuts && skipsDeletes == other.skipsDeletes && withPrevious == other.withPrevious
  }
}

/// A member of an index. Each use has its own subclass.
class WatchMember {
  let interest: WatchInterest
  /// Nil if the member is in no index. Unowned, because the index owns the group and the group owns its members. A
  /// cycle would leak the events of every catch-up read.
  fileprivate(set) unowned var group: WatchGroup?
  fileprivate var place = 0

  init(_ interest: WatchInterest) { self.interest = interest }
}

/// The members with the same interest, and the events being collected for them.
final class WatchGroup {
  let interest: WatchInterest
  fileprivate unowned let owner: WatchedInterval
  fileprivate(set) var members: [WatchMember] = []
  var run: EventRun?
  /// The group's events exceeded the memory limit, so it receives none from this pass.
  var isSkipped = false

  fileprivate init(_ interest: WatchInterest, _ owner: WatchedInterval) {
    self.interest = interest
    self.owner = owner
  }
}

/// The groups of one interval.
final class WatchedInterval {
  let keys: WatchedKeys
  fileprivate(set) var groups: [WatchGroup] = []

  init(_ keys: WatchedKeys) { self.keys = keys }
}

/// The intervals of the watchers that have the same event filter.
private struct KeyIndex {
  var single: [WatchedKey: WatchedInterval] = [:]
  var ranges = IntervalTree()

  mutating func findOrInsert(_ keys: WatchedKeys) -> WatchedInterval {
    guard keys.isSingle else { return ranges.findOrInsert(keys) }
    if let found = single[WatchedKey(keys.begin)] { return found }
    let made = WatchedInterval(keys)
    // The table's key points into memory that the interval holds.
    single[WatchedKey(keys.begin)] = made
    return made
  }

  mutating func remove(_ keys: WatchedKeys) {
    if keys.isSingle { single[WatchedKey(keys.begin)] = nil } else { ranges.remove(keys) }
  }

  /// Calls `body` with each interval that contains `key`, until it returns false.
  func forEach(covering key: UnsafeRawBufferPointer, _ body: (WatchedInterval) -> Bool) {
    if let interval = single[WatchedKey(key)], !body(interval) { return }
    ranges.forEach(covering: key, body)
  }
}

/// One thread owns it.
struct WatchIndex {
  /// One index per filter: all events, only puts, only deletes, none. A change thus visits only watchers that receive
  /// it. Otherwise a client with many filtered watches on all keys could make every change expensive without being sent
  /// anything.
  private var kinds = [KeyIndex](repeating: KeyIndex(), count: 4)
  private(set) var count = 0

  private static func kind(_ interest: WatchInterest) -> Int {
    (interest.skipsDeletes ? 1 : 0) + (interest.skipsPuts ? 2 : 0)
  }

  /// The member must not be in any index.
  mutating func insert(_ member: WatchMember) {
    assert(member.group == nil)
    let interval = kinds[WatchIndex.kind(member.interest)].findOrInsert(member.interest.keys)
    let group: WatchGroup
    if let found = interval.groups.first(where: { $0.interest.hasSameOptions(member.interest) }) {
      group = found
    } else {
      group = WatchGroup(member.interest, interval)
      interval.groups.append(group)
    }
    member.place = group.members.count
    member.group = group
    group.members.append(member)
    count += 1
  }

  /// Does nothing if the member is in no index.
  mutating func remove(_ member: WatchMember) {
    guard let group = member.group else { return }
    let last = group.members.removeLast()
    if last !== member {
      group.members[member.place] = last
      last.place = member.place
    }
    member.group = nil
    count -= 1
    guard group.members.isEmpty else { return }
    let interval = group.owner
    interval.groups.removeAll { $0 === group }
    if interval.groups.isEmpty { kinds[WatchIndex.kind(group.interest)].remove(interval.keys) }
  }

  /// Calls `body` with each group that matches the event's key and type. O(log ranges) per group.
  func forEachGroup(wanting event: ChangeEvent, _ body: (WatchGroup) -> Void) {
    func visit(_ interval: WatchedInterval) -> Bool {
      for group in interval.groups { body(group) }
      return true
    }
    kinds[0].forEach(covering: event.key, visit)
    kinds[event.isDelete ? 2 : 1].forEach(covering: event.key, visit)
  }

  func watches(_ key: UnsafeRawBufferPointer) -> Bool {
    var found = false
    for kind in kinds where !found {
      kind.forEach(covering: key) { _ in
        found = true
        return false
      }
    }
    return found
  }

  func forEachMember(_ body: (WatchMember) -> Void) {
    func visit(_ interval: WatchedInterval) {
      for group in interval.groups {
        for member in group.members { body(member) }
      }
    }
    for kind in kinds {
      for interval in kind.single.values { visit(interval) }
      kind.ranges.forEach(visit)
    }
  }
}
