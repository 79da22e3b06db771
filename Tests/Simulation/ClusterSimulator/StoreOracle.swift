// A simple reference model of the store. It applies each committed command once, in order. It predicts the revision,
// the events that watchers must see, and each response's header.

import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

struct StoreOracle {
  struct Lease {
    /// The index of the entry that has granted it. Leases with the same ID differ in this.
    let grant: UInt64
    let ttl: Int64
    var keys: Set<[UInt8]> = []
  }

  private(set) var revision: Int64 = 1
  /// The index of the last applied entry.
  private(set) var applied: UInt64 = 1
  private var pairs: [[UInt8]: KeyValue] = [:]
  private(set) var leases: [Int64: Lease] = [:]
  /// All changes so far, in revision order and then in the order in which they were made.
  private(set) var events: [WatchEvent] = []
  private var compacted: Int64 = 0
  /// The members whose NOSPACE alarm is active.
  private(set) var alarms: Set<UInt64> = []

  var leaseCount: Int { leases.count }

  /// Applies the entry at `index` unless it was already applied, and compares `response` with the expected response.
  mutating func apply(
    _ command: ClusterCommand, at index: UInt64, response: Result<[UInt8], StatusError>
  ) throws {
    guard index > applied else { return }
    applied = index
    let rejection = change(command)
    switch response {
    case .failure(let error):
      guard error == rejection.map({ StatusError($0) }) else {
        throw Violation("entry \(index) was rejected with \(error); expected \(rejection as Any)")
      }
    case .success(let body):
      if let rejection { throw Violation("entry \(index) was accepted; expected \(rejection)") }
      // The header is the first field of every response.
      let told = try body.withUnsafeBytes { try CompactionResponse($0).header.revision }
      guard told == revision else { throw Violation("entry \(index) led to revision \(told), not \(revision)") }
    }
  }

  /// Applies the command. Returns the error if it is rejected.
  private mutating func change(_ command: ClusterCommand) -> MVCCError? {
    switch command.kind {
    case .put, .transaction, .grant:
      // These commands need space.
      if !alarms.isEmpty { return .noSpace }
      return changeMore(command)
    default: return changeMore(command)
    }
  }

  private mutating func changeMore(_ command: ClusterCommand) -> MVCCError? {
    switch command.kind {
    case .put(let value, let lease):
      if lease != 0, leases[lease] == nil { return .leaseNotFound }
      revision += 1
      put(command.key, value, lease)
    case .delete(let end):
      let keys = end.isEmpty ? [command.key] : pairs.keys.filter { isIn($0, command.key, end) }
      delete(keys)
    case .transaction(let mod, let value, let otherwise, let otherKey):
      revision += 1
      if (pairs[command.key]?.modRevision ?? 0) == mod {
        put(command.key, value, 0)
      } else {
        put(otherKey, otherwise, 0)
      }
    case .compact(let wanted):
      if wanted <= compacted { return .compacted }
      if wanted > revision { return .futureRevision }
      compacted = wanted
    case .grant(let lease, let ttl):
      if leases[lease] != nil { return .leaseExists }
      leases[lease] = Lease(grant: applied, ttl: ttl)
    case .revoke(let lease):
      guard let keys = leases[lease]?.keys else { return .leaseNotFound }
      delete(Array(keys))
      leases[lease] = nil
    case .raiseNoSpace(let member):
      alarms.insert(member)
      return .noSpace
    case .disarm(let member): alarms.remove(member)
    case .auth: break
    case .recipe(let transaction):
      guard let (change, needsSpace) = resolve(transaction) else { break }
      return needsSpace && !alarms.isEmpty ? .noSpace : change.flatMap { changeMore($0) }
    }
    return nil
  }

  /// The put or the deletion that a transaction of the Lock and Election services would make now, if any. Each has one
  /// comparison of a revision, and at most one operation in a branch.
  func resolve(_ body: [UInt8]) -> (change: ClusterCommand?, needsSpace: Bool)? {
    body.withUnsafeBytes { body in
      guard let transaction = try? Transaction(parsing: body), let test = transaction.comparisons.first else {
        return nil
      }
      let (key, needsSpace) = ([UInt8](test.key), transaction.putCost > 0)
      let found = (test.target == .mod ? pairs[key]?.modRevision : pairs[key]?.createRevision) ?? 0
      switch (found == test.number ? transaction.success : transaction.failure).first {
      case .put(let put):
        let value = put.ignoreValue ? pairs[key]?.value ?? [] : [UInt8](put.value)
        let lease = put.ignoreLease ? pairs[key]?.lease ?? 0 : put.lease
        return (ClusterCommand(id: 0, key: key, kind: .put(value: value, lease: lease)), needsSpace)
      case .deleteRange: return (ClusterCommand(id: 0, key: key, kind: .delete(end: [])), needsSpace)
      default: return (nil, needsSpace)
      }
    }
  }

  /// The key's create revision as of `revision`. Nil if it did not exist then.
  func createRevision(of key: [UInt8], at revision: Int64) -> Int64? {
    events(after: 0, through: revision).last { $0.kv.key == key }.flatMap {
      $0.kind == .put ? $0.kv.createRevision : nil
    }
  }

  private func isIn(_ key: [UInt8], _ low: [UInt8], _ end: [UInt8]) -> Bool {
    !key.lexicographicallyPrecedes(low) && (end == [0] || key.lexicographicallyPrecedes(end))
  }

  private mutating func put(_ key: [UInt8], _ value: [UInt8], _ lease: Int64) {
    let old = pairs[key]
    var pair = KeyValue()
    pair.key = key
    pair.value = value
    pair.createRevision = old?.createRevision ?? revision
    pair.modRevision = revision
    pair.version = (old?.version ?? 0) + 1
    pair.lease = lease
    pairs[key] = pair
    if let old, old.lease != 0 { leases[old.lease]?.keys.remove(key) }
    if lease != 0 { leases[lease]?.keys.insert(key) }
    var event = WatchEvent()
    event.kv = pair
    event.prevKV = old
    events.append(event)
  }

  /// Deletes the keys in one revision, in key order. Deleting nothing does not advance the revision.
  private mutating func delete(_ keys: [[UInt8]]) {
    let living = keys.filter { pairs[$0] != nil }.sorted { $0.lexicographicallyPrecedes($1) }
    if living.isEmpty { return }
    revision += 1
    for key in living {
      guard let old = pairs.removeValue(forKey: key) else { continue }
      if old.lease != 0 { leases[old.lease]?.keys.remove(key) }
      var event = WatchEvent()
      event.kind = .delete
      event.kv.key = key
      event.kv.modRevision = revision
      event.prevKV = old
      events.append(event)
    }
  }

  /// The changes of (after, through], in order.
  func events(after: Int64, through: Int64) -> ArraySlice<WatchEvent> {
    func place(_ revision: Int64) -> Int {
      var (low, high) = (0, events.count)
      while low < high {
        let middle = (low + high) / 2
        if events[middle].kv.modRevision <= revision { low = middle + 1 } else { high = middle }
      }
      return low
    }
    return events[place(after)..<max(place(after), place(through))]
  }
}
