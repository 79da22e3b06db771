// The facts that a response reveals about other calls.

extension ActionResult {
  var pairs: [ObservedPair] {
    switch self {
    case .put(.yes(let pair)): pair.map { [$0] } ?? []
    case .delete(_, .yes(let pairs)): pairs
    case .range(let result): result.pairs
    case .put(.not), .delete(_, .not): []
    }
  }

  var makesRevision: Bool {
    switch self {
    case .put: true
    case .delete(let count, _): count > 0
    case .range: false
    }
  }
}

extension StoreResponse {
  /// The key-value pairs in the response. A transaction may return pairs that it has written itself.
  var pairs: [ObservedPair] {
    switch self {
    case .single(let result, _): result.pairs
    case .transaction(_, let results, _): results.flatMap(\.pairs)
    case .done, .kept, .gone, .lives, .rejected: []
    }
  }
}

extension StoreComparison.Relation {
  /// `order` is negative, zero or positive as the stored value is less than, equal to or greater than the operand.
  func holds(_ order: Int64) -> Bool {
    switch self {
    case .equal: order == 0
    case .notEqual: order != 0
    case .less: order < 0
    case .greater: order > 0
    }
  }
}
