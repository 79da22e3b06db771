// Scripted runs of the simulator, for sequences that random faults rarely reach. The simulator checks its invariants
// at each step of a script too.

import NeedletailMember
import NeedletailMessages
import Testing

@testable import NeedletailClusterSimulator

extension SimulatedCluster {
  /// Members that have not started, without random faults, latency or a quota.
  static func scripted(from seed: UInt64, members: Int = 3, where fits: (ClusterProfile) -> Bool = { _ in true }) throws
    -> SimulatedCluster
  {
    var settings = ClusterSettings()
    settings.faults = []
    let clusters = (0..<5_000).lazy.map { SimulatedCluster(seed: seed &* 5_000 &+ $0, settings: settings) }
    let cluster = clusters.first {
      $0.members.count == members && $0.profile.latency_ns == 0 && $0.profile.quotaBytes < 0 && fits($0.profile)
    }
    return try #require(cluster)
  }

  /// Starts the members. Returns them once they have elected a leader, with the leader first.
  func elect(within_ms: Int64 = 2_000) throws -> [SimulatedMember] {
    for member in members { try start(member) }
    try advance(milliseconds: within_ms)
    let first = try #require(leader())
    return [first] + members.filter { $0 !== first }
  }

  func advance(milliseconds: Int64) throws {
    let end_ns = now_ns + milliseconds * 1_000_000
    // A single member has no timer.
    later(end_ns - now_ns) { _ in }
    while now_ns < end_ns { try step() }
  }

  /// Stops at the first step after which `condition` holds, and fails after five virtual seconds.
  func advance(sourceLocation: SourceLocation = #_sourceLocation, until condition: () -> Bool) throws {
    let end_ns = now_ns + 5_000_000_000
    while !condition(), now_ns < end_ns { try step() }
    let holds = condition()
    try #require(holds, sourceLocation: sourceLocation)
  }

  func cutOff(_ member: SimulatedMember) {
    network.partition([member.number], from: members.map(\.number).filter { $0 != member.number }, isOneWay: false)
  }

  func stallDisks(milliseconds: Int64) {
    for member in members { member.diskStalledUntil_ns = now_ns + milliseconds * 1_000_000 }
  }

  /// Sends the request and waits for its response.
  @discardableResult
  func call(_ request: SimulatedRequest, at member: SimulatedMember) throws -> Response {
    var response: Response?
    request.onResponse = { response = $0 }
    try send(request, to: member)
    try advance(until: { response != nil })
    return try #require(response)
  }

  /// Sends the command and waits until it has succeeded.
  func execute(_ kind: ClusterCommand.Kind, at member: SimulatedMember) throws {
    let command = ClusterCommand(id: UInt64(requests.count), key: [0x6B], kind: kind)
    _ = try call(SimulatedRequest(command), at: member).get()
  }

  /// Returns the new member once it has caught up.
  @discardableResult
  func addLearner(at endpoint: SimulatedMember) throws -> SimulatedMember {
    let learner = SimulatedMember(members.count + 1)
    members.append(learner)
    learner.scriptedOptions = endpoint.scriptedOptions
    var request = MemberAddRequest()
    (request.peerURLs, request.isLearner) = ([learner.url], true)
    _ = try call(SimulatedRequest(.memberAdd, request), at: endpoint).get()
    try advance(until: { learner.process?.state == .learner })
    try advance(milliseconds: 1_000)
    return learner
  }

  func transferLeadership(to target: SimulatedMember) throws {
    let source = try #require(leader())
    try call(SimulatedRequest(.moveLeader, MemberUpdateRequest(id: target.id)), at: source)
    try advance(until: { leader() === target })
  }
}
