// Scans the keys that a request would delete, to find out whether the deletion fits on the disk.
import NeedletailBackend

package enum DeletionFit: Equatable, Sendable {
  case fits(pages: Int)
  /// Only the first `keys` keys fit, with some margin. `end` is the key after them.
  case part(keys: Int, end: [UInt8])
  case nothing

  package var pages: Int? { if case .fits(let pages) = self { pages } else { nil } }
}

extension Transaction {
  /// The deletions of all branches, because a comparison may have another result by the time that it is applied.
  package var deletions: [DeleteRangeCommand] {
    var found: [DeleteRangeCommand] = []
    func add(_ operation: Operation) {
      if case .deleteRange(let command) = operation { found.append(command) }
      if case .transaction(let nested) = operation { found += nested.deletions }
    }
    success.forEach(add)
    failure.forEach(add)
    return found
  }
}

extension Store {
  /// Visits each key at most once, even if the ranges overlap, and stops at the first that does not fit.
  package func fit(
    of deletions: [DeleteRangeCommand], in space: DeletionSpace, _ view: SnapshotView,
    goesOn: @escaping ContinuationCheck
  ) throws(MVCCError) -> DeletionFit {
    try measure(space, view, goesOn) { (fitting, state) throws(MVCCError) in
      var cursor = state.current.cursor()
      var (isValid, rank) = (false, UInt64?.none)
      for deletion in deletions.sorted(by: { compareBytes($0.key, $1.key) < 0 }) {
        let range = KeyRange(key: deletion.key, rangeEnd: deletion.rangeEnd)
        if case let first = try state.current.position(of: range.lower), rank.map({ first > $0 }) ?? true {
          (isValid, rank) = (try cursor.enter(range, descends: false, .max), first)
        }
        while isValid, let position = rank, range.isBelowUpper(try cursor.name) {
          let (key, record) = try cursor.pair
          guard try fitting.add(key, record, rank: position) else { return }
          (isValid, rank) = (try cursor.step(), position + 1)
        }
      }
    }
  }

  /// The same for the keys of a lease.
  package func fit(
    ofRevoking lease: Int64, in space: DeletionSpace, _ view: SnapshotView, goesOn: @escaping ContinuationCheck
  ) throws(MVCCError) -> DeletionFit {
    try measure(space, view, goesOn) { (fitting, state) throws(MVCCError) in
      for key in try LeaseKeys.all(of: lease, state.leases) {
        let fits = try key.withBytes { (key) throws(MVCCError) in
          guard let record = try state.current.find(key) else { return true }
          return try fitting.add(key, record, rank: try state.current.position(of: key))
        }
        guard fits else { return }
      }
    }
  }

  private func measure(
    _ space: DeletionSpace, _ view: SnapshotView, _ goesOn: @escaping ContinuationCheck,
    _ scan: (inout Fitting, StoreState) throws(MVCCError) -> Void
  ) throws(MVCCError) -> DeletionFit {
    try ReadBudget.with(.max, goesOn: goesOn) { (budget) throws(MVCCError) in
      var fitting = Fitting(space: space, cost: DeletionCost(self, state(view)), budget: budget)
      try scan(&fitting, state(view))
      return fitting.isExceeded ? fitting.part ?? .nothing : .fits(pages: fitting.cost.pages)
    }
  }
}

private struct Fitting {
  var space: DeletionSpace
  var cost: DeletionCost
  let budget: ReadBudget
  var keys = 0
  var part: DeletionFit?
  var isExceeded = false

  /// Returns false if the key does not fit.
  mutating func add(_ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer, rank: UInt64) throws(MVCCError)
    -> Bool
  {
    try budget.take()
    budget.spend(bytes: record.count)
    let run = try cost.add(key, record, rank: rank)
    let pages = cost.pages
    // The part must still fit when its request arrives.
    if keys > 0, case .none = part, !space.holds(pages + pages / 8, endingInRunOf: run) {
      part = .part(keys: keys, end: Array(key))
    }
    keys += 1
    isExceeded = !space.holds(pages, endingInRunOf: run)
    return !isExceeded
  }
}
