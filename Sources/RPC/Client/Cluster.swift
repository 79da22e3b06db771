// Cluster administration calls: membership, leadership transfer and defragmentation.

import NeedletailMessages

/// One member of a cluster.
public typealias Member = NeedletailMessages.Member
/// The response to `Client/members()`.
public typealias MemberResponse = NeedletailMessages.MemberResponse

extension Client {
  /// Lists the cluster's members.
  public func members() async throws(ClientError) -> MemberResponse {
    let body = try await call(.memberList, MemberListRequest(linearizable: true).encoded(), .read)
    return try decode(body) { bytes throws(ProtoError) in try MemberResponse(bytes) }
  }

  /// Makes one server return free space to the file system while reads and writes continue. `endpoint` is an index into
  /// the endpoints passed to `init`.
  public func defragment(endpoint: Int) async throws(ClientError) {
    let body = try await call(.defragment, [], .write, endpoint)
    _ = try decode(body) { bytes throws(ProtoError) in try HeaderResponse(bytes) }
  }
}

extension BlockingClient {
  package func members(linearizable: Bool = true) throws(ClientError) -> MemberResponse {
    let body = try call(.memberList, MemberListRequest(linearizable: linearizable).encoded(), .read)
    return try decode(body) { bytes throws(ProtoError) in try MemberResponse(bytes) }
  }

  package func changeMember(_ method: Method, _ request: some ProtoEncodable) throws(ClientError) -> MemberResponse {
    let body = try call(method, request.encoded(), .write)
    return try decode(body) { bytes throws(ProtoError) in try MemberResponse(bytes, isAdd: method == .memberAdd) }
  }

  package func moveLeader(to id: UInt64) throws(ClientError) {
    let body = try call(.moveLeader, MemberUpdateRequest(id: id).encoded(), .write)
    _ = try decode(body) { bytes throws(ProtoError) in try HeaderResponse(bytes) }
  }
}
