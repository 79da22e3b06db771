// The member table, and the requests that change it. The leader validates them one at a time, and the log makes the change.
import NeedletailMessages
import NeedletailRaft

struct Membership {
  /// The core's next action.
  enum Step {
    case forward(MemberRequest)
    case authorize(MemberRequest)
    case propose(ConfigChange, MemberRequest)
  }

  /// What a change is validated against.
  struct Context {
    let node: RaftNode
    let peers: PeerLiveness
    /// The proposal ID that the change's entry would get.
    let name: ProposalID
    let isLeading: Bool
    let isAuthEnabled: Bool
    let now: Instant
  }

  private static var requestsMax: Int { 16 }

  private let options: ConsensusOptions
  /// The attributes that this member publishes.
  private let ownRecord: MemberRecord
  private(set) var table: MemberTable
  /// Each request has the commit index at its arrival. It is authorized only once that index is applied.
  private var queue: [(request: MemberRequest, committed: UInt64)] = []
  private var transfer: (request: MemberRequest, target: NodeID)?
  private var isRecalling = false
  /// When `ownRecord` may be proposed again; nil once the table has it.
  private var publishDue_ns: UInt64? = 0

  init(_ table: MemberTable, ownRecord: MemberRecord, _ options: ConsensusOptions) {
    (self.table, self.ownRecord, self.options) = (table, ownRecord, options)
  }

  private var id: NodeID { ownRecord.member.id }

  var isIdle: Bool { queue.isEmpty && transfer == nil }
  var hasRequests: Bool { !queue.isEmpty }
  /// A valid change waits until no member holds a read lease, because it can remove a holder or replace the quorum.
  var awaitsRecall: Bool { isRecalling && hasRequests }
  var nextDeadline_ns: UInt64? {
    isIdle ? nil : earlier(queue.lazy.map(\.request.deadline_ns).min(), transfer?.request.deadline_ns)
  }

  mutating func take(_ table: MemberTable, changes: [ConfigChange], _ effects: inout Effects) {
    self.table = table
    for change in changes {
      for one in change.changes where one.node != Node.none {
        let what =
          switch one.kind {
          case .addVoter: MemberChange(change)?.isPromotion == true ? "promoted member" : "added member"
          case .addLearner: "added learner member"
          case .remove: "removed member"
          case .update: "updated member"
          }
        effects.log(.info, what, ["member-id": hex(one.node)])
      }
    }
  }

  // MARK: Requests

  mutating func add(_ request: MemberRequest, committed: UInt64, _ effects: inout Effects) {
    guard queue.count < Self.requestsMax else { return effects.reject(request.reply, .tooManyRequests) }
    queue.append((request, committed))
  }

  /// Nil if the first request has to wait, or there is none.
  mutating func next(_ context: Context, _ effects: inout Effects) -> Step? {
    let standing = context.node.standing
    isRecalling = false
    while let (request, committed) = queue.first {
      let isReady =
        context.isLeading && !standing.isChangingMembers && !awaitsLiveness(request, context)
        && (standing.applied >= committed || request.rpc == .moveLeader)
      guard isReady || standing.role != .leader else { return nil }
      queue.removeFirst()
      do throws(StatusError) {
        guard request.deadline_ns > context.now.monotonic_ns else { throw .timedOut }
        guard standing.role == .leader || request.rpc == .moveLeader else { return .forward(request) }
        guard standing.role == .leader else { throw MemberRules.notLeader }
        if request.needsAuthorization(isAuthEnabled: context.isAuthEnabled) { return .authorize(request) }
        guard request.rpc == .moveLeader else {
          let change = try change(for: request, context)
          if !context.node.mustRecallLeases { return .propose(change, request) }
          queue.insert((request, committed), at: 0)
          isRecalling = true
          return nil
        }
        try beginTransfer(request, context.node, &effects)
      } catch {
        effects.reject(request.reply, error)
      }
    }
    return nil
  }

  /// Whether the request must wait until every connected peer has sent a message since it arrived. Only such a message
  /// shows that a peer is live, because a hung member's connections stay open for seconds. Live members respond to each
  /// heartbeat, so the wait ends after an election timeout at the latest.
  private func awaitsLiveness(_ request: MemberRequest, _ context: Context) -> Bool {
    let now_ns = context.now.monotonic_ns
    guard options.checksReconfiguration, [.memberAdd, .memberRemove, .memberPromote].contains(request.rpc),
      now_ns < request.received_ns + options.election_ns
    else { return false }
    return context.peers.live(since_ns: request.received_ns) != context.peers.connected(since_ns: now_ns)
  }

  private func change(for request: MemberRequest, _ context: Context) throws(StatusError) -> ConfigChange {
    let (member, kind) = try validated(request, rules(for: request, context), now_s: context.now.wall_s)
    let change = MemberChange(context.name, member).proposal(kind)
    // Reject an invalid change here. Raft would replace it with an empty entry, and the client would get no response.
    do { if kind != .update { _ = try table.config.applying(change) } } catch {
      throw StatusError(.unavailable, "etcdserver: \(error)")
    }
    return change
  }

  private func rules(for request: MemberRequest, _ context: Context) -> MemberRules {
    let live = context.peers.live(since_ns: request.received_ns)
    // As in etcd, a member counts as healthy after it has been connected for five seconds.
    let now_ns = context.now.monotonic_ns
    let stable = context.peers.connected(since_ns: now_ns - min(now_ns, 5 * options.second_ns))
    return MemberRules(
      table: table, live: live, stable: live.intersection(stable), progress: context.node.raft.progress, leader: id,
      learnersMax: options.learnersMax, isStrict: options.checksReconfiguration)
  }

  private func validated(
    _ request: MemberRequest, _ rules: MemberRules, now_s: Int
  ) throws(StatusError) -> (Member, ConfigChangeKind) {
    var member = Member()
    if request.rpc == .memberAdd {
      let add = try request.parsed { try MemberAddRequest($0) }
      (member.peerURLs, member.isLearner) = (try Membership.checked(add.peerURLs), add.isLearner)
      member.id = rules.unusedID(add.peerURLs, now_s: now_s)
      try rules.checkAdding(member)
      return (member, add.isLearner ? .addLearner : .addVoter)
    }
    let update = try request.parsed { try MemberUpdateRequest($0) }
    member.id = update.id
    switch request.rpc {
    case .memberRemove:
      try rules.checkRemoving(member.id)
      return (member, .remove)
    case .memberPromote:
      try rules.checkPromoting(member.id)
      return (member, .addVoter)
    default:
      guard table[member.id] != nil else { throw .memberNotFound }
      member.peerURLs = try Membership.checked(update.peerURLs)
      try rules.checkURLs(of: member)
      return (member, .update)
    }
  }

  private static func checked(_ urls: [String]) throws(StatusError) -> [String] {
    guard !urls.isEmpty, urls.allSatisfy(PeerURL.isOne) else { throw .badMemberURLs }
    return urls
  }

  // MARK: Leadership transfers

  private mutating func beginTransfer(
    _ request: MemberRequest, _ node: RaftNode, _ effects: inout Effects
  ) throws(StatusError) {
    let target = try request.parsed { try MemberUpdateRequest($0) }.id
    if target == id { return effects.respond(to: request.reply, HeaderResponse().encoded()) }
    guard node.raft.config.voters.contains(target) else { throw .badLeaderTransferee }
    guard transfer == nil else { throw .tooManyRequests }
    transfer = (request, target)
    node.transferLeader(to: target)
  }

  mutating func follow(leader: NodeID, _ effects: inout Effects) {
    guard transfer?.target == leader, let request = transfer.take()?.request else { return }
    effects.respond(to: request.reply, HeaderResponse().encoded())
  }

  // MARK: Publication

  var isPublished: Bool { publishDue_ns == nil }

  /// The command that publishes this member's name and client URLs, if it must be proposed now.
  mutating func publication(logs: Bool, now_ns: UInt64, _ effects: inout Effects) -> [UInt8]? {
    guard let due_ns = publishDue_ns, let known = table[id] else { return nil }
    let own = ownRecord.member
    guard known.member.name == own.name, known.member.clientURLs == own.clientURLs, known.diskID == ownRecord.diskID
    else {
      guard now_ns >= due_ns else { return nil }
      publishDue_ns = now_ns + options.second_ns
      return ownRecord.bytes
    }
    publishDue_ns = nil
    // The ready line follows the message below, for which operators and scripts also wait.
    defer { effects.append(.record(.published)) }
    guard logs else { return nil }
    effects.log(
      .info, "published local member to cluster",
      ["local-member-id": hex(id), "name": own.name, "advertise-client-urls": own.clientURLs.joined(separator: ",")])
    return nil
  }

  // MARK: Timeouts and cancellation

  mutating func expire(now_ns: UInt64, _ effects: inout Effects) {
    guard !isIdle else { return }
    reject(.timedOut, &effects) { $0.deadline_ns <= now_ns }
    guard let request = transfer?.request, request.deadline_ns <= now_ns else { return }
    transfer = nil
    effects.reject(request.reply, StatusError(.unknown, "etcdserver: request timed out, leader transfer took too long"))
  }

  mutating func drop(_ abandoned: AbandonedCalls, _ effects: inout Effects) {
    reject(.cancelled, &effects) { abandoned.contains($0.reply) }
  }

  mutating func rejectAll(_ error: StatusError, _ effects: inout Effects) {
    reject(error, &effects) { _ in true }
    if let request = transfer.take()?.request { effects.reject(request.reply, error) }
  }

  private mutating func reject(_ error: StatusError, _ effects: inout Effects, where isOver: (MemberRequest) -> Bool) {
    for (request, _) in queue.remove(where: { isOver($0.request) }) { effects.reject(request.reply, error) }
  }

  func checkInvariants() {
    precondition(queue.count <= Self.requestsMax)
    precondition(table.records.allSatisfy { !table.removed.contains($0.member.id) })
    precondition(transfer?.target != id)
  }
}
