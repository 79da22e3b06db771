// Requests of the Cluster service, and of Maintenance what concerns members.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads

/// What the member is told of itself.
package struct MemberOptions: Sendable {
  package var name = "default"
  package var clientURLs = ["http://localhost:2379"]

  package init() {}
}

extension KVServer {
  /// Appends the list of the members, as of what is applied here.
  package func listMembers(_ body: UnsafeRawBufferPointer, into out: inout OutBuffer) throws(StatusError) {
    do { _ = try MemberListRequest(body) } catch { throw malformed("MemberListRequest", error) }
    var answer = MemberResponse()
    // A cluster's answers say nothing of the store's revision.
    answer.header = ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID,
      raftTerm: status.term.load(ordering: .relaxed))
    answer.members = members
    answer.encode(to: &out)
  }

  /// This one knows itself before it has told the others.
  package var members: [Member] {
    status.members.table.members.map { known in
      guard known.id == store.identity.memberID else { return known }
      var own = known
      own.name = member.name
      own.clientURLs = member.clientURLs
      return own
    }
  }

  /// Changes the membership, or hands leadership over. The answer comes through the reply sink.
  package func changeMembers(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) { try consensus.submit(rpc, [UInt8](body), reply: reply, by: Proposer(caller)) }

  package func wasRemoved(_ id: UInt64) -> Bool { status.members.table.removed.contains(id) }

  func isMember(_ id: UInt64) -> Bool { status.members.table[id] != nil }

  package var leads: Bool { status.leads(store.identity) }

  /// 0 where no leader is known.
  package var leaderID: UInt64 { leads ? store.identity.memberID : status.leader.load(ordering: .relaxed) }

  /// Reads the store for the member's core. It never blocks: other threads read, and respond.
  package func serve(_ work: ServiceWork) {
    switch work {
    case .leaseList(let replies, let expiries, let header): list(expiries, header, to: replies)
    case .leaseKeys(let request, let response):
      do { try listKeys(for: request, response) } catch { sink.refuse(request.reply, error) }
    case .peerRequest(let request):
      request.body.withUnsafeBytes { body in
        do throws(StatusError) {
          try request.rpc == .hashKV ? hashKV(body, reply: request.reply) : snapshot(body, reply: request.reply)
        } catch {
          sink.refuse(request.reply, error)
        }
      }
    }
  }

  // MARK: Reads

  /// Whether the call's answer must be the newest that there is in the cluster. What changes something goes by the log, which is.
  package func mustBeNewest(_ rpc: RPC, _ body: UnsafeRawBufferPointer) -> Bool {
    switch rpc {
    case .range, .rangeStream:
      !(PlainGet(body)?.isSerializable ?? ((try? RangeRequestView(body))?.serializable == true))
    case .txn: readsTheNewest(transaction: body)
    case .memberList: (try? MemberListRequest(body))?.linearizable ?? true
    case .leader, .authStatus, .authenticate, .userGet, .userList, .roleGet, .roleList: true
    // Without a leader it is told at once.
    case .health: !isLeaderless
    default: false
    }
  }

  private func readsTheNewest(transaction body: UnsafeRawBufferPointer) -> Bool {
    if let gets = multiGet(body) { return !gets.isSerializable }
    guard let transaction = try? Transaction(parsing: body, partsMax: partsMax) else { return false }
    return transaction.isReadOnly && !transaction.isSerializable
  }

  /// Defined here, because a caller in another module would retain the status.
  package var state: MemberState { status.state }

  package var holdsLease: Bool {
    status.reads.holdsLease(applied: status.applied.load(ordering: .acquiring), boot_ns: bootNanoseconds())
  }

  /// Whether nobody leads that is known of.
  package var isLeaderless: Bool {
    !status.reads.isOpen.load(ordering: .relaxed) && status.leader.load(ordering: .relaxed) == 0
  }

  /// Runs `body` when this member has all that was acknowledged before, on whichever thread knows; or with why nobody says so.
  func whenNewest(_ body: @escaping @Sendable (StatusError?) -> Void) {
    guard !status.reads.isOpen.load(ordering: .relaxed) else { return body(nil) }
    guard !status.isStopping.load(ordering: .relaxed) else { return body(.stopped) }
    if status.reads.join(now_ns: monotonicNanoseconds(), { body($0 ? nil : .timedOut) }) { consensus.wake() }
  }

  /// A ticket of the gate is wanted, or a put was told to wake nobody.
  package func wakeConsensus() { consensus.wake() }
}
