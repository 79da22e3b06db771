// Calls of the Maintenance service: alarms and hashes.

import NeedletailMessages

/// An alarm, and the member that raised it.
public typealias AlarmMember = NeedletailMessages.AlarmMember
/// The response to `Client/alarms()` and `Client/disarm(_:)`.
public typealias AlarmResponse = NeedletailMessages.AlarmResponse
/// The response to `Client/hashKV(revision:endpoint:)`.
public typealias HashResponse = NeedletailMessages.HashResponse

extension Client {
  /// Lists the active alarms.
  public func alarms() async throws(ClientError) -> AlarmResponse { try await alarm(.get, AlarmMember(), .read) }

  /// Disarms an alarm. The response is empty if the alarm was not active.
  @discardableResult
  public func disarm(_ alarm: AlarmMember) async throws(ClientError) -> AlarmResponse {
    try await self.alarm(.deactivate, alarm, .write)
  }

  private func alarm(
    _ action: AlarmRequest.Action, _ member: AlarmMember, _ kind: Operation.Kind
  ) async throws(ClientError) -> AlarmResponse {
    let body = try await call(.alarm, AlarmRequest(action, member).encoded(), kind)
    return try decode(body) { bytes throws(ProtoError) in try AlarmResponse(bytes) }
  }

  /// Returns one server's hash of its keys and their history up to `revision` (0 for the newest).
  ///
  /// `endpoint` is an index into the endpoints passed to `init`. The server reads the whole store to compute the hash.
  public func hashKV(revision: Int64 = 0, endpoint: Int) async throws(ClientError) -> HashResponse {
    let body = try await call(.hashKV, HashKVRequest(revision).encoded(), .read, endpoint)
    return try decode(body) { bytes throws(ProtoError) in try HashResponse(bytes) }
  }
}

extension BlockingClient {
  package func alarms() throws(ClientError) -> AlarmResponse { try alarm(.get, AlarmMember(), .read) }

  package func disarm(_ alarm: AlarmMember) throws(ClientError) -> AlarmResponse {
    try self.alarm(.deactivate, alarm, .write)
  }

  private func alarm(
    _ action: AlarmRequest.Action, _ member: AlarmMember, _ kind: Operation.Kind
  ) throws(ClientError) -> AlarmResponse {
    let body = try call(.alarm, AlarmRequest(action, member).encoded(), kind)
    return try decode(body) { bytes throws(ProtoError) in try AlarmResponse(bytes) }
  }
}
