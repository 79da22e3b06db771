// The calls that depend on whether a lease exists. No other call can observe a grant, or the end of a lease without keys.

struct LeaseUses {
  /// For each lease, the clients' calls that name it.
  private(set) var all: [[Int]]
  /// For each lease, the calls that may require it not to exist.
  private(set) var needingAbsence: [[Int]]

  init(leaseCount: Int) {
    all = Array(repeating: [], count: leaseCount)
    needingAbsence = all
  }

  mutating func add(_ call: Int, _ request: StoreRequest, _ response: StoreResponse?) {
    for lease in LeaseUses.leases(in: request) {
      all[lease].append(call)
      switch (request, response) {
      case (.grant, _), (_, .gone), (_, .rejected(.leaseNotFound)): needingAbsence[lease].append(call)
      default: break
      }
    }
  }

  private static func leases(in request: StoreRequest) -> [Int] {
    switch request {
    case .single(let action): leases(in: [action])
    case .transaction(_, let success, let failure): leases(in: success + failure)
    case .grant(let lease, _), .revoke(let lease), .keepAlive(let lease), .timeToLive(let lease): [lease]
    case .compact, .expire: []
    }
  }

  private static func leases(in actions: [StoreAction]) -> [Int] {
    actions.compactMap { if case .put(_, _, let lease) = $0 { lease } else { nil } }
  }
}
