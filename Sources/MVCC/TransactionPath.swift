// Chooses the branches of a transaction and its nested transactions before any operation runs. As in etcd, a nested
// comparison sees the store as it was before the transaction.
import NeedletailBackend

/// The branch choices, in depth-first order along the chosen branches.
struct TransactionPath {
  private var choices: [Bool] = []
  private var position = 0
  /// Comparisons that were evaluated, and keys that `check` looked up.
  fileprivate(set) var lookups = 0

  init(_ transaction: Transaction, in state: StoreState, _ store: Store) throws(MVCCError) {
    try choose(transaction, state, store)
  }

  private mutating func choose(
    _ transaction: Transaction, _ state: StoreState, _ store: Store
  ) throws(MVCCError) {
    var holds = true
    for comparison in transaction.comparisons where holds {
      holds = try comparison.holds(in: state, store)
      lookups += 1
    }
    choices.append(holds)
    for case .transaction(let nested) in holds ? transaction.success : transaction.failure {
      try choose(nested, state, store)
    }
  }

  mutating func rewind() { position = 0 }

  /// The choice for the next transaction in depth-first order.
  mutating func next() -> Bool {
    defer { position += 1 }
    return choices[position]
  }
}

extension Transaction {
  /// Validates the chosen operations against the store. As in etcd, all puts are checked first, then all ranges.
  func check(_ path: inout TransactionPath, in state: StoreState, _ store: Store) throws(MVCCError) {
    path.rewind()
    var lookups = 0
    try forEachChosen(&path) { (operation) throws(MVCCError) in
      guard case .put(let command) = operation else { return }
      if command.ignoreValue || command.ignoreLease {
        guard try state.current.find(command.key) != nil else { throw .keyNotFound }
        lookups += 1
      }
      if command.lease != 0, try !state.hasLease(command.lease) { throw .leaseNotFound }
    }
    path.lookups += lookups
    path.rewind()
    try forEachChosen(&path) { (operation) throws(MVCCError) in
      guard case .range(let query) = operation, query.revision != 0 else { return }
      guard query.revision <= Int64(clamping: state.revision) else { throw .futureRevision }
      // etcd's compacted revision is -1 until the first compaction, which may be to revision 0.
      var first = Int64(clamping: state.compacted)
      if first == 0, try !state.meta.wasCompactedToZero() { first = -1 }
      guard query.revision >= first else { throw .compacted }
    }
    path.rewind()
  }

  /// The deletions that will run.
  func chosenDeletes(_ path: inout TransactionPath) throws(MVCCError) -> [DeleteRangeCommand] {
    var commands: [DeleteRangeCommand] = []
    try forEachChosen(&path) { (operation) throws(MVCCError) in
      if case .deleteRange(let command) = operation { commands.append(command) }
    }
    path.rewind()
    return commands
  }

  /// Whether the response needs any reads, other than the previous pairs of deletions.
  func choosesReads(_ path: inout TransactionPath) throws(MVCCError) -> Bool {
    var isFound = false
    try forEachChosen(&path) { (operation) throws(MVCCError) in
      switch operation {
      case .range: isFound = true
      case .put(let command): isFound = isFound || command.prevKV
      case .deleteRange, .transaction, .none: break
      }
    }
    path.rewind()
    return isFound
  }

  func forEachChosen(
    _ path: inout TransactionPath, _ body: (Operation) throws(MVCCError) -> Void
  ) throws(MVCCError) {
    for operation in path.next() ? success : failure {
      if case .transaction(let nested) = operation {
        try nested.forEachChosen(&path, body)
      } else {
        try body(operation)
      }
    }
  }
}
