// An administrator who changes the auth state, and unauthorized clients that probe every member in every state.
//
// A1: every response is permitted by an auth state that is at least as new as its data, and as any that the member has enforced.
// A2: forwarding grants no additional permission.

import NeedletailClient
import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

extension SimulatedCluster {
  private static let operatorName = "operator"

  private func nextAuthChange() -> AuthChange {
    let (state, name) = (auth.latest, Self.operatorName)
    if let missing = ["root", name].first(where: { !state.users.contains($0) }) { return .addUser(missing) }
    guard state.roots.contains("root") else { return .grantRoot("root") }
    guard state.isEnabled else { return .enable }
    guard random.chance(perMille: 600) else { return .disable }
    return state.roots.contains(name) ? .revokeRoot(name) : .grantRoot(name)
  }

  func administer() throws {
    guard isHostile else { return }
    queue.add(.administer, after: auth.latest.roots.isEmpty ? 20_000_000 : random.between(20_000_000...300_000_000))
    guard let member = pickMember(&random), member.isAwake else { return }
    let request = SimulatedRequest(ClusterCommand(id: 0, kind: .auth(nextAuthChange())))
    request.onResponse = { [unowned self, unowned request] response in
      guard response.error == nil, let index = invariants.index(ofCommand: request.number) else { return }
      auth.acknowledgedIndex = max(auth.acknowledgedIndex, index)
      faults[.authChange] += 1
      // Other members may not have applied it yet.
      queue.add(.probe(forwards: true), after: 0)
    }
    try send(request, to: member)
  }

  /// Sends requests that no history records.
  func probe(forwards: Bool) throws {
    guard phase != .quiet else { return }
    if !forwards { queue.add(.probe(forwards: false), after: random.between(5_000_000...40_000_000)) }
    // Prefer a member that has just started.
    let awake = members.filter(\.isAwake)
    guard !awake.isEmpty else { return }
    let member =
      awake.first { $0.process?.node.standing.leader == 0 && random.chance(perMille: 500) } ?? random.pick(awake)
    let stranger = random.pick([
      Proposer.nobody, .user(Caller(.certificate, Array(Self.operatorName.utf8), revision: .max)),
    ])
    switch forwards ? 0 : random.below(10) {
    case 0: try send(forwardedProbe(by: stranger, member), to: member)
    case 1: try send(SimulatedRequest(.leaseLeases, LeaseRequest()), to: member)
    case 2:
      let request = SimulatedRequest(.hashKV, HashKVRequest(0))
      request.target = pickMember(&random)?.id
      if request.target != nil { try send(request, to: member) }
    // For root, the header of the serializable read is checked.
    default:
      try send(localProbe(by: profile.usesAuth && random.chance(perMille: 800) ? stranger : .root, member), to: member)
    }
  }

  /// A commit that failed on a full disk has published its permissions, which the oracle may not know yet.
  private func isAheadOfOracle(_ member: SimulatedMember) -> Bool {
    member.process?.status.isApplyStalled.load(ordering: .relaxed) == true
  }

  private func localProbe(by caller: Proposer, _ member: SimulatedMember) -> SimulatedRequest {
    var range = RangeRequest(.key(Array("k0".utf8)))
    range.serializable = true
    let request = SimulatedRequest(range)
    request.caller = caller
    request.onResponse = { [unowned self] response in
      guard caller != .root, response.error == nil, member.process != nil, !isAheadOfOracle(member),
        !auth.mayHavePermitted(caller, since: member.enforcedIndex)
      else { return }
      throw Violation("\(member) served a read that the auth state since entry \(member.enforcedIndex) forbids")
    }
    return request
  }

  /// Both requests are executed by the leader, and change nothing.
  private func forwardedProbe(by caller: Proposer, _ member: SimulatedMember) -> SimulatedRequest {
    let request =
      caller == .nobody
      ? SimulatedRequest(.leaseTimeToLive, LeaseRequest(1))
      : SimulatedRequest(.memberUpdate, MemberUpdateRequest(id: member.id, peerURLs: [member.url]))
    request.caller = caller
    request.onResponse = { [unowned self, since = auth.acknowledgedIndex] response in
      guard response.error == nil, !auth.mayHavePermitted(caller, since: since),
        leader().map(isAheadOfOracle) != true
      else { return }
      throw Violation("a request through \(member) succeeded that the auth state since entry \(since) forbids")
    }
    return request
  }
}
