// Handlers of the Cluster service and of the Maintenance requests that concern members.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

/// This member's configured name and client URLs.
package struct MemberOptions: Sendable {
  package var name = "default"
  package var clientURLs = ["http://localhost:2379"]

  package init() {}
}

extension KVServer {
  /// Appends the member list as of the locally applied state.
  package func listMembers(_ body: UnsafeRawBufferPointer, into out: inout OutBuffer) throws(StatusError) {
    do { _ = try MemberListRequest(body) } catch { throw malformed("MemberListRequest", error) }
    var response = MemberResponse()
    // Responses of the Cluster service carry no store revision.
    response.header = headerWithoutRevision
    response.members = members
    response.encode(to: &out)
  }

  /// This member's entry uses its configured name and URLs, which it may not have published yet.
  package var members: [Member] {
    status.members.table.members.map { known in
      guard known.id == store.identity.memberID else { return known }
      var own = known
      own.name = member.name
      own.clientURLs = member.clientURLs
      return own
    }
  }

  /// Changes the membership or transfers leadership. The response goes to the reply sink.
  package func changeMembers(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) { try consensus.submit(rpc, [UInt8](body), reply: reply, by: Proposer(caller)) }

  package func wasRemoved(_ id: UInt64) -> Bool { status.members.table.removed.contains(id) }

  func isMember(_ id: UInt64) -> Bool { status.members.table[id] != nil }

  package var isReplica: Bool { store.isReplica }

  /// Rejects the RPCs that a replica neither serves nor forwards.
  @inline(__always)
  package func checkSupported(_ rpc: RPC) throws(StatusError) {
    if _slowPath(isReplica), rpc.onReplica == .rejected { throw .notOnReplica }
  }

  package var leads: Bool { status.leads(store.identity) }

  /// 0 if no leader is known.
  package var leaderID: UInt64 { leads ? store.identity.memberID : status.leader.load(ordering: .relaxed) }

  /// Reads the store for the member core. Never blocks: other threads do the reading and respond.
  package func serve(_ work: ServiceWork) {
    switch work {
    case .leaseList(let replies, let expiries, let header): list(expiries, header, to: replies)
    case .leaseKeys(let request, let response):
      do { try listKeys(for: request, response) } catch { sink.reject(request.reply, error) }
    case .peerRequest(let request):
      request.body.withUnsafeBytes { body in
        do throws(StatusError) {
          guard request.rpc != .hashKV else { return try hashKV(body, reply: request.reply) }
          try snapshot(body, reply: request.reply, for: request.sender)
        } catch {
          sink.reject(request.reply, error)
        }
      }
    }
  }

  // MARK: Reads

  /// Whether the request needs a linearizable read. Writes need none, because the log orders them.
  package func needsLinearizableRead(_ rpc: RPC, _ body: UnsafeRawBufferPointer) -> Bool {
    switch rpc {
    case .range, .rangeStream:
      !(PlainGet(body)?.isSerializable ?? ((try? RangeRequestView(body))?.serializable == true))
    case .txn: readsTheNewest(transaction: body)
    case .memberList: (try? MemberListRequest(body))?.linearizable ?? true
    case .alarm: (try? AlarmRequest(body))?.rawAction == AlarmRequest.Action.get.rawValue
    case .leader: true
    // A replica's only user comes from its flags.
    case .authStatus, .authenticate, .userGet, .userList, .roleGet, .roleList: !isReplica
    // Without a leader, the health check fails at once instead of waiting.
    case .health: !isLeaderless
    default: false
    }
  }

  private func readsTheNewest(transaction body: UnsafeRawBufferPointer) -> Bool {
    if let gets = multiGet(body) { return !gets.isSerializable }
    guard GuardedRequest(body) == nil, let transaction = try? Transaction(parsing: body, partsMax: partsMax) else {
      return false
    }
    return transaction.isReadOnly && !transaction.isSerializable
  }

  /// The member's state. Reading `status.state` directly from another module would retain `status`.
  package var state: MemberState { status.state }

  package var learnerReads: Bool { status.learnerReads.load(ordering: .acquiring) }

  package var readPath: ReadPath { status.readPath(boot_ns: bootNanoseconds()) }

  /// Whether no leader is known. A replica that has just started waits for its first probe instead.
  package var isLeaderless: Bool {
    !status.isSoleVoter.load(ordering: .relaxed) && status.leader.load(ordering: .relaxed) == 0
      && (!isReplica || status.isLeaderless.load(ordering: .relaxed))
  }

  /// Call after requesting a ticket from the `ReadGate`, or after a put with `wakes: false`.
  package func wakeConsensus() { consensus.wake() }
}
