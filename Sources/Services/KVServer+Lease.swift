// Requests of the Lease service: grants and revocations are proposed, the rest is the lease thread's to answer.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads

extension KVServer {
  /// Chooses the id, where the client leaves it open, and raises the TTL to the least there is; then proposes.
  package func grantLease(
    _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) {
    let request: LeaseGrantRequest
    do { request = try LeaseGrantRequest(body) } catch { throw malformed("LeaseGrantRequest", error) }
    // In etcd's order: what an alarm refuses is not looked at.
    guard try admit(Quota.leaseCost, reply: reply) else { return }
    guard request.ttl <= StoreWriter.leaseTTLMax else {
      quota.release(Quota.leaseCost)
      throw StatusError(MVCCError.leaseTTLTooLarge)
    }
    let id = request.id == 0 ? Int64.random(in: 1...Int64.max) : request.id
    let chosen = LeaseGrantRequest(ttl: max(request.ttl, leases.options.ttlMin), id: id).encoded()
    let refusal: StatusError? = chosen.withUnsafeBytes { body in
      do throws(StatusError) {
        try propose(.leaseGrant, body, reply, claim: Quota.leaseCost, by: caller)
        return nil
      } catch {
        return error
      }
    }
    if let refusal { throw refusal }
  }

  package func revokeLease(
    _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) {
    _ = try leaseRequest("LeaseRevokeRequest", body)
    _ = try admit(0, reply: reply)
    try propose(.leaseRevoke, body, reply, by: caller)
  }

  package func keepLeaseAlive(_ body: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError) {
    let id = try leaseRequest("LeaseKeepAliveRequest", body).id
    guard leads else { return try consensus.askLeader(.leaseKeepAlive, body, reply: reply) }
    try askLeases(.keepAlive(id, received_ns: monotonicNanoseconds(), reply), reply)
  }

  package func leaseTimeToLive(_ body: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError) {
    let request = try leaseRequest("LeaseTimeToLiveRequest", body)
    guard leads else { return try consensus.askLeader(.leaseTimeToLive, body, reply: reply) }
    try askLeases(.timeToLive(request.id, withKeys: request.keys, reply), reply)
  }

  /// Has the leader's lease thread answer. First this member makes sure that it leads, and that it has what others were told: so no
  /// successor gives a lease an earlier end than its client was promised, and a lease that another member has just granted is known.
  func askLeases(_ request: LeaseThread.Message, _ reply: ReplyAddress) throws(StatusError) {
    guard !status.reads.isOpen.load(ordering: .relaxed) else { return try leases.ask(request) }
    let leases = leases
    whenNewest { leases.ask(request, unless: $0, reply) }
  }

  package func listLeases(_ body: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError) {
    _ = try leaseRequest("LeaseLeasesRequest", body)
    try leases.ask(.list(reply))
  }

  func leaseRequest(_ name: String, _ body: UnsafeRawBufferPointer) throws(StatusError) -> LeaseRequest {
    do { return try LeaseRequest(body) } catch { throw malformed(name, error) }
  }
}
