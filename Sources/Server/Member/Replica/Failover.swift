// While a response is overdue, a second link tries the endpoints in turn. It replaces the first link if it passes a
// probe and a `HistoryCheck` before that response arrives. Nothing else depends on its results: once it is the first
// link, it passes both again.
import NeedletailMessages

struct Failover {
  enum Outcome {
    case pending
    case passed
    /// The probe has returned a revision below an earlier one.
    case lowRevision
    case failed(why: String)
  }

  private enum Step {
    case connecting
    case probing(Probes.Probe)
    case comparing(UpstreamCall, HistoryCheck)
  }

  private(set) var link: UpstreamLink?
  private var step = Step.connecting
  /// The last endpoint that was tried during this delay, and the number of attempts.
  private var last: UpstreamEndpoint?
  private var attempts = 0
  private var heard_ns: UInt64 = 0
  private var nextRound_ns: UInt64 = 0

  func owns(_ id: UpstreamConnectionID) -> Bool { link?.owns(id) ?? false }

  /// When the attempt fails for its silence, or when the next begins.
  func deadline_ns(patience_ns: UInt64) -> UInt64 { link == nil ? nextRound_ns : heard_ns + patience_ns }

  /// The slow endpoint itself ends each round, because a load balancer may choose another member.
  mutating func dial(
    _ endpoints: EndpointRotation, _ login: ReplicaOptions.Login?, now_ns: UInt64, _ effects: inout ReplicaEffects
  ) {
    let endpoint = endpoints.next(after: last ?? endpoints.current)
    link = UpstreamLink(to: endpoint, login, now_ns: now_ns, &effects)
    (step, last, heard_ns) = (.connecting, endpoint, now_ns)
    attempts += 1
    if attempts % endpoints.count == 0 { nextRound_ns = now_ns + ReplicaTime.second }
  }

  mutating func connected(_ id: UpstreamConnectionID, _ effects: inout ReplicaEffects) { link?.connected(id, &effects) }

  mutating func heard(_ id: UpstreamConnectionID, now_ns: UInt64) { if owns(id) { heard_ns = now_ns } }

  mutating func flush(_ probes: Probes, now_ns: UInt64, _ effects: inout ReplicaEffects) {
    link?.logInIfDue(&effects)
    guard case .connecting = step, let link, link.acceptsProbes else { return }
    step = .probing(probes.sendUntracked(on: link.connection(.calls), now_ns: now_ns, &effects))
  }

  /// `check` makes the comparison for a compacted revision of the upstream, or nil if the store needs a base copy anyway.
  mutating func receive(
    _ call: UpstreamCall, _ result: Result<[UInt8], StatusError>, revision: UInt64,
    check: (_ compacted: UInt64) -> HistoryCheck?, _ effects: inout ReplicaEffects
  ) -> Outcome {
    do {
      switch step {
      case .connecting: try link?.loggedIn(call, result, &effects)
      case .probing(let probe) where probe.call == call:
        _ = try result.get()
        return revision < probe.floor ? .lowRevision : compare(check(0), &effects)
      case .comparing(let watch, var comparison) where watch == call:
        let outcome = try WatchOutcome(try result.get())
        if outcome.compactRevision > comparison.next {
          effects.append(.cancel(call))
          return compare(check(outcome.compactRevision), &effects)
        }
        guard !outcome.isCanceled else { return .failed(why: "the watch was canceled: \(outcome.reason)") }
        _ = try comparison.take(try result.get())
        step = .comparing(call, comparison)
        guard comparison.hasPassed else { break }
        effects.append(.cancel(call))
        return .passed
      default: break
      }
      return .pending
    } catch {
      return .failed(why: (error as? StatusError)?.message ?? "\(error)")
    }
  }

  private mutating func compare(_ check: HistoryCheck?, _ effects: inout ReplicaEffects) -> Outcome {
    guard let link, let check, !check.hasPassed else { return .passed }
    step = .comparing(effects.send(.watch, .watch, check.request, on: link.connection(.events)), check)
    return .pending
  }

  mutating func abandonAttempt(_ effects: inout ReplicaEffects) {
    for id in link.take()?.connections ?? [] { effects.append(.close(id)) }
    step = .connecting
  }

  /// Call when no response is overdue.
  mutating func stop(_ effects: inout ReplicaEffects) {
    guard last != nil else { return }
    abandonAttempt(&effects)
    (last, attempts) = (nil, 0)
  }

  /// Hands over the link that has passed.
  mutating func takeLink() -> UpstreamLink? {
    defer { (step, last, attempts) = (.connecting, nil, 0) }
    return link.take()
  }
}
