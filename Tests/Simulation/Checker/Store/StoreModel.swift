// The model of a whole store as etcd's clients see it: revisions, versions, transactions, compaction and leases. It
// cannot be split by key, because the revision in each response orders all writes. That order also makes checking fast:
// only the positions of writes without a response are unknown.
//
// A state omits whatever no later response can reveal: compacted versions, and a lease's earliest expiry time once that
// has passed. Old wrong guesses then converge on one state, instead of being tried in all combinations.
//
// Each write is checked at once against facts from later responses, so that a wrong guess fails early:
// - An acknowledged write owns its revision.
// - A pair observed with modification revision r was written at revision r.
// - A read of past revision r shows the store as the write of revision r left it.
// - A write without a response fits between the `ObservedVersions` of its keys.
// - A compaction without a response follows every read of a revision that it discards.

struct StoreModel: Model {
  struct Step {
    var request: StoreRequest
    /// Nil if the outcome is unknown.
    var response: StoreResponse?
    /// When it was sent.
    var start_ns: Int64
    var isPure: Bool
    /// The response shows that the call created the revision in its header.
    var makesRevision: Bool
    /// The call cannot take effect while the store is at a lower revision.
    var earliestRevision: Int64 = 0
  }

  private(set) var steps: [Step] = []
  var states: StoreStates
  let names: StoreNames
  private var draft: StoreDraft
  /// The acknowledged call that created each revision.
  private var owners: [Int64: Int] = [:]
  /// The observed key-value pairs, by modification revision.
  private var seen: [Int64: [ObservedPair]] = [:]
  private var observed: ObservedVersions
  private var leaseUses: LeaseUses
  /// The successful reads of past revisions, by that revision. `header` is the store's revision at the time, or 0.
  private var pastReads: [Int64: [(query: RangeQuery, result: RangeResult, header: Int64)]] = [:]

  init(_ names: StoreNames) {
    self.names = names
    states = StoreStates(keyCount: names.keys.count, leaseCount: names.leases.count)
    draft = StoreDraft(states)
    observed = ObservedVersions(keyCount: names.keys.count)
    leaseUses = LeaseUses(leaseCount: names.leases.count)
  }

  var byteCount: Int { states.byteCount }

  mutating func append(_ request: StoreRequest, _ response: StoreResponse?, start_ns: Int64) {
    let makes = response.map { StoreModel.makesRevision(request, $0) } ?? false
    steps.append(
      Step(
        request: request, response: response, start_ns: start_ns,
        isPure: response.map { StoreModel.isPure(request, $0, makesRevision: makes) } ?? false, makesRevision: makes))
    leaseUses.add(steps.count - 1, request, response)
    guard let response else { return }
    if makes, let revision = response.revision { owners[revision] = steps.count - 1 }
    // A transaction in a history cannot read a past revision.
    var readRevision = (response.revision ?? 0) - (makes ? 1 : 0)
    if case .single(.range(let query)) = request, case .single(.range(let result), let header) = response,
      let past = query.revision
    {
      readRevision = past
      pastReads[past, default: []].append((query, result, header ?? 0))
    }
    for pair in response.pairs {
      if seen[pair.mod]?.contains(pair) != true { seen[pair.mod, default: []].append(pair) }
      observed.add(pair, at: readRevision)
    }
  }

  private static func makesRevision(_ request: StoreRequest, _ response: StoreResponse) -> Bool {
    switch (request, response) {
    case (_, .single(let result, _)): result.makesRevision
    case (_, .transaction(_, let results, _)): results.contains { $0.makesRevision }
    default: false
    }
  }

  private static func isPure(_ request: StoreRequest, _ response: StoreResponse, makesRevision: Bool) -> Bool {
    switch response {
    case .single, .transaction: !makesRevision
    case .gone, .lives, .rejected: true
    case .done, .kept: false
    }
  }

  // MARK: Model

  mutating func initialState() -> StateID {
    draft = StoreDraft(states)
    draft.revision = 1
    orderCompactionsAfterReads()
    return states.intern(draft)
  }

  private mutating func orderCompactionsAfterReads() {
    let reads = pastReads.flatMap { past, reads in reads.map { (past: past, header: $0.header) } }
    for call in steps.indices where steps[call].response == nil {
      guard case .compact(let revision) = steps[call].request else { continue }
      steps[call].earliestRevision = reads.reduce(0) { $1.past < revision ? max($0, $1.header) : $0 }
    }
  }

  func isPure(_ call: Int) -> Bool { steps[call].isPure }

  func isOverdue(_ call: Int, in state: StateID) -> Bool {
    guard let revision = steps[call].response?.revision else { return false }
    let now = states.revision(of: state)
    return steps[call].makesRevision ? now >= revision : now > revision
  }

  mutating func dependents(of call: Int, in state: StateID) -> [Int]? {
    switch steps[call].request {
    case .grant(let lease, _): return leaseUses.all[lease]
    case .revoke(let lease), .expire(let lease):
      states.load(state, into: &draft)
      return keys(of: lease).isEmpty ? leaseUses.needingAbsence[lease] : nil
    default: return nil
    }
  }

  mutating func apply(_ call: Int, to state: StateID, by time_ns: Int64) -> StateID? {
    let step = steps[call]
    states.load(state, into: &draft)
    let before = draft.revision
    guard before >= step.earliestRevision, execute(step, by: time_ns) else { return nil }
    if step.isPure { return state }
    if draft.revision > before {
      // A state stores revisions in 32 bits. No history is nearly that long.
      guard draft.revision <= Int64(UInt32.max), owners[draft.revision].map({ $0 == call }) ?? true else { return nil }
      for pair in seen[draft.revision] ?? [] where !isMade(pair) { return nil }
      for read in pastReads[draft.revision] ?? [] where !range(read.query, is: read.result) { return nil }
      if step.response == nil, !fitsObservedVersions { return nil }
    }
    if let revision = step.response?.revision, revision != draft.revision { return nil }
    draft.forgetTimes(until: time_ns)
    let after = states.intern(draft)
    return step.response == nil && after == state ? nil : after
  }

  private var fitsObservedVersions: Bool {
    (0..<states.keyCount).allSatisfy { key in
      guard let version = draft[key].map(states.version), version.mod == draft.revision else { return true }
      return observed.allows(version, of: key)
    }
  }

  /// Whether the pair is the newest version of its key.
  private func isMade(_ pair: ObservedPair) -> Bool {
    guard let number = draft[pair.key] else { return false }
    return matches(pair, states.version(number))
  }

  func matches(_ pair: ObservedPair, _ version: StoreStates.Version) -> Bool {
    version.mod == pair.mod && version.version == pair.version && version.create == pair.create
      && version.lease == pair.lease && (pair.value.map { $0 == version.value } ?? true)
  }

  // MARK: Execution on the draft (false if the response contradicts it)

  private mutating func execute(_ step: Step, by time_ns: Int64) -> Bool {
    if case .rejected(let rejection) = step.response { return rejects(step.request, rejection) }
    switch step.request {
    case .single(let action):
      guard permits([action]) else { return false }
      let next = draft.revision + 1
      switch step.response {
      case .single(let result, let revision): return perform(action, next, result) && fits(revision)
      default: return perform(action, next, nil)
      }
    case .transaction: return executeTransaction(step)
    case .compact(let revision):
      guard revision > draft.compacted, revision <= draft.revision else { return false }
      draft.compacted = revision
      for key in 0..<states.keyCount { draft[key] = draft[key].flatMap { states.cut($0, at: revision) } }
      return true
    case .grant(let lease, let ttl_ns):
      guard draft[lease: lease] == nil else { return false }
      draft[lease: lease] = step.start_ns + ttl_ns
      return true
    case .revoke(let lease): return end(lease)
    case .expire(let lease):
      guard let earliest = draft[lease: lease], time_ns >= earliest else { return false }
      return end(lease)
    case .keepAlive(let lease): return keepAlive(lease, step, by: time_ns)
    case .timeToLive(let lease): return timeToLive(lease, step, by: time_ns)
    }
  }

  private func fits(_ revision: Int64?) -> Bool { revision.map { $0 == draft.revision } ?? true }

  private mutating func executeTransaction(_ step: Step) -> Bool {
    guard case .transaction(let comparisons, let success, let failure) = step.request else { return false }
    let succeeded = comparisons.allSatisfy(holds)
    let actions = succeeded ? success : failure
    guard permits(actions) else { return false }
    let next = draft.revision + 1
    guard case .transaction(let reported, let results, let revision) = step.response else {
      for action in actions where !perform(action, next, nil) { return false }
      return true
    }
    guard reported == succeeded, results.count == actions.count else { return false }
    for (action, result) in zip(actions, results) where !perform(action, next, result) { return false }
    return fits(revision)
  }

  /// Executes an action as part of revision `next`. The first write advances the draft to that revision.
  private mutating func perform(_ action: StoreAction, _ next: Int64, _ expected: ActionResult?) -> Bool {
    switch (action, expected) {
    case (.put(let key, let value, let lease), nil):
      put(key, value, lease, next)
      return true
    case (.put(let key, let value, let lease), .put(let previous)):
      if case .yes(let pair) = previous, !isNewest(pair, of: key) { return false }
      put(key, value, lease, next)
      return true
    case (.delete(let keys), nil):
      for key in keys where newest(key) != nil { remove(key, next) }
      return true
    case (.delete(let keys), .delete(let count, let previous)):
      let found = keys.filter { newest($0) != nil }
      guard found.count == count else { return false }
      if case .yes(let pairs) = previous {
        guard pairs.map(\.key) == found, pairs.allSatisfy({ isNewest($0, of: $0.key) }) else { return false }
      }
      for key in found { remove(key, next) }
      return true
    case (.range, nil): return true
    case (.range(let query), .range(let result)): return range(query, is: result)
    default: return false
    }
  }

  private func newest(_ key: Int) -> StoreStates.Version? {
    guard let version = draft[key].map(states.version), !version.isDeletion else { return nil }
    return version
  }

  /// The newest version of the key at `revision`, which is not compacted.
  private func version(_ key: Int, at revision: Int64) -> StoreStates.Version? {
    var number = draft[key]
    while let at = number {
      let version = states.version(at)
      if version.mod <= revision { return version.isDeletion ? nil : version }
      number = version.older
    }
    return nil
  }

  private func isNewest(_ pair: ObservedPair?, of key: Int) -> Bool {
    guard let version = newest(key) else { return pair == nil }
    return pair.map { $0.key == key && matches($0, version) } ?? false
  }

  private mutating func put(_ key: Int, _ value: Int32, _ lease: Int?, _ revision: Int64) {
    let old = newest(key)
    let version = StoreStates.Version(
      older: draft[key], value: value, create: old?.create ?? revision, mod: revision, version: (old?.version ?? 0) + 1,
      lease: lease)
    draft[key] = states.number(version)
    draft.revision = revision
  }

  private mutating func remove(_ key: Int, _ revision: Int64) {
    let version = StoreStates.Version(older: draft[key], value: 0, create: 0, mod: revision, version: 0, lease: nil)
    draft[key] = states.number(version)
    draft.revision = revision
  }

  private func range(_ query: RangeQuery, is result: RangeResult) -> Bool {
    var count: Int64 = 0
    for key in query.keys {
      guard let version = query.revision.map({ version(key, at: $0) }) ?? newest(key) else { continue }
      if !query.isCountOnly, query.limit == 0 || count < query.limit {
        guard count < result.pairs.count else { return false }
        let pair = result.pairs[Int(count)]
        guard pair.key == key, matches(pair, version) else { return false }
      }
      count += 1
    }
    let shown = query.isCountOnly ? 0 : query.limit == 0 ? count : min(count, Int64(query.limit))
    return count == result.count && result.pairs.count == shown
  }

  private func holds(_ comparison: StoreComparison) -> Bool {
    let version = newest(comparison.key)
    switch comparison.target {
    case .value(let value):
      guard let version else { return false }
      if version.value == value { return comparison.relation == .equal }
      let isLess = names.values[Int(version.value)].lexicographicallyPrecedes(names.values[Int(value)])
      return comparison.relation.holds(isLess ? -1 : 1)
    case .create(let other): return comparison.relation.holds((version?.create ?? 0) - other)
    case .mod(let other): return comparison.relation.holds((version?.mod ?? 0) - other)
    case .version(let other): return comparison.relation.holds((version?.version ?? 0) - other)
    case .lease(let lease):
      let found = version?.lease.map { names.leases[$0] } ?? 0
      let other = lease.map { names.leases[$0] } ?? 0
      return comparison.relation.holds(found == other ? 0 : found < other ? -1 : 1)
    }
  }

  // MARK: Errors (checked before any change)

  private func permits(_ actions: [StoreAction]) -> Bool { rejection(of: actions) == nil }

  /// Checks puts first and then ranges, as etcd does.
  private func rejection(of actions: [StoreAction]) -> StoreRejection? {
    for case .put(_, _, let lease?) in actions where draft[lease: lease] == nil { return .leaseNotFound }
    for case .range(let query) in actions {
      guard let revision = query.revision else { continue }
      if revision > draft.revision { return .futureRevision }
      if revision < draft.compacted { return .compacted }
    }
    return nil
  }

  private func rejects(_ request: StoreRequest, _ rejection: StoreRejection) -> Bool {
    switch request {
    case .single(let action): self.rejection(of: [action]) == rejection
    case .transaction(let comparisons, let success, let failure):
      self.rejection(of: comparisons.allSatisfy(holds) ? success : failure) == rejection
    case .compact(let revision):
      switch rejection {
      case .compacted: revision <= draft.compacted
      case .futureRevision: revision > draft.revision
      default: false
      }
    case .grant(let lease, _): rejection == .leaseExists && draft[lease: lease] != nil
    case .revoke(let lease): rejection == .leaseNotFound && draft[lease: lease] == nil
    case .expire, .keepAlive, .timeToLive: false
    }
  }

  // MARK: Leases

  private func keys(of lease: Int) -> [Int] { (0..<states.keyCount).filter { newest($0)?.lease == lease } }

  /// Removes the lease and deletes its keys, in one revision.
  private mutating func end(_ lease: Int) -> Bool {
    guard draft[lease: lease] != nil else { return false }
    let next = draft.revision + 1
    for key in keys(of: lease) { remove(key, next) }
    draft[lease: lease] = nil
    return true
  }

  private mutating func keepAlive(_ lease: Int, _ step: Step, by time_ns: Int64) -> Bool {
    switch (draft[lease: lease], step.response) {
    case (let earliest?, .kept(let ttl_ns)):
      draft[lease: lease] = max(earliest, step.start_ns + ttl_ns)
      return true
    // The lease has expired, and its revocation is pending.
    case (let earliest?, .gone): return time_ns >= earliest
    case (nil, .gone): return true
    default: return false
    }
  }

  private func timeToLive(_ lease: Int, _ step: Step, by time_ns: Int64) -> Bool {
    switch (draft[lease: lease], step.response) {
    case (.some, .lives(let keys)): keys.map { $0 == self.keys(of: lease) } ?? true
    case (let earliest?, .gone): time_ns >= earliest
    case (nil, .gone): true
    default: false
    }
  }
}
