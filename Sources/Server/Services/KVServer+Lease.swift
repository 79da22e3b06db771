// Handlers of the Lease service. Grants and revocations are proposed, and the member core serves the other requests.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension KVServer {
  /// Chooses an ID if the client gave none, raises the TTL to the minimum, and proposes the grant.
  package func grantLease(
    _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) {
    let request: LeaseGrantRequest
    do { request = try LeaseGrantRequest(body) } catch { throw malformed("LeaseGrantRequest", error) }
    // As in etcd, alarms are checked before the TTL.
    guard try admit(Quota.leaseCost, reply: reply) else { return }
    guard request.ttl <= StoreWriter.leaseTTLMax else {
      quota.release(Claim(bytes: Quota.leaseCost))
      throw StatusError(MVCCError.leaseTTLTooLarge)
    }
    let id = request.id == 0 ? Int64.random(in: 1...Int64.max) : request.id
    let chosen = LeaseGrantRequest(ttl: max(request.ttl, leases.ttlMin), id: id).encoded()
    let rejection: StatusError? = chosen.withUnsafeBytes { body in
      do throws(StatusError) {
        try propose(.leaseGrant, body, reply, claim: Quota.leaseCost, by: caller)
        return nil
      } catch {
        return error
      }
    }
    if let rejection { throw rejection }
  }

  /// For `view`, see `deleteRange`.
  package func revokeLease(
    _ body: UnsafeRawBufferPointer, view: SnapshotView? = nil, reply: ReplyAddress, by caller: Caller? = nil
  ) throws(StatusError) {
    _ = try leaseRequest("LeaseRevokeRequest", body)
    _ = try admit(0, reply: reply)
    try propose(.leaseRevoke, body, reply, deleting: .ranges, view, by: caller)
  }

  /// Submits a LeaseKeepAlive, LeaseTimeToLive or LeaseLeases request. For `wakes`, see `put`.
  package func submitLeaseRequest(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller? = nil, wakes: Bool = true
  ) throws(StatusError) {
    // Re-encode the request, so that any padding from the client is not kept in memory while it waits.
    try consensus.submit(
      rpc, try leaseRequest(rpc.row.request, body).encoded(), reply: reply, by: Proposer(caller), wakes: wakes)
  }

  /// Adds the lease's keys to the core's response. There may be a million, so the core does not read them.
  func listKeys(for request: MemberRequest, _ response: LeaseResponse) throws(StatusError) {
    try reads.readAtOnceIfShort(request.reply) { [store, status] attempt, out in
      var (authorizer, response) = (Authorizer(store, status.users), response)
      try authorizer.check(request.rpc, request.body, by: request.caller, attempt.view)
      response.header = status.header(of: attempt.view, store.identity)
      if try store.lease(attempt.view, response.id) == nil {
        (response.grantedTTL, response.ttl) = (0, -1)
      } else {
        response.keys = try store.keys(of: response.id, attempt.view, bytesMax: attempt.bytesMax)
      }
      response.encode(to: &out)
    }
  }

  /// A long list, or one for many clients, is built on a `reads` thread, so that it does not delay heartbeats.
  func list(_ expiries: LeaseTable.Expiries, _ header: ResponseHeader, to replies: [ReplyAddress]) {
    let response: @Sendable () -> LeaseListResponse = {
      var response = LeaseListResponse()
      (response.header, response.ids) = (header, expiries.ids)
      return response
    }
    guard expiries.count > leases.listedAtOnce || expiries.count * replies.count > 64 * leases.listedAtOnce else {
      return response().encoded().withUnsafeBytes {
        for reply in replies { sink.reply(to: reply, status: 0, body: $0) }
      }
    }
    for reply in replies {
      do throws(StatusError) {
        try reads.read(reply) { _, out in response().encode(to: &out) }
      } catch {
        sink.reject(reply, error)
      }
    }
  }

  func leaseRequest(_ name: @autoclosure () -> String, _ body: UnsafeRawBufferPointer) throws(StatusError)
    -> LeaseRequest
  {
    do { return try LeaseRequest(body) } catch { throw malformed(name(), error) }
  }
}
