// Calls of the Auth service: users, roles and permissions.

import NeedletailMessages

extension BlockingClient {
  /// Sends any request that changes users or roles. All of their responses contain only a header.
  package func changeUsers(_ method: Method, _ request: some ProtoEncodable = AuthNameRequest()) throws(ClientError)
    -> HeaderResponse
  {
    let body = try call(method, request.encoded(), .write)
    return try decode(body) { bytes throws(ProtoError) in try HeaderResponse(bytes) }
  }

  /// Lists a user's roles, all users or all roles, depending on `method`.
  package func userNames(_ method: Method, of name: String = "") throws(ClientError) -> AuthNamesResponse {
    let body = try call(method, AuthNameRequest(name).encoded(), .read)
    return try decode(body) { bytes throws(ProtoError) in try AuthNamesResponse(bytes) }
  }

  package func role(_ name: String) throws(ClientError) -> RoleGetResponse {
    let body = try call(.roleGet, AuthNameRequest(name).encoded(), .read)
    return try decode(body) { bytes throws(ProtoError) in try RoleGetResponse(bytes) }
  }

  package func authStatus() throws(ClientError) -> AuthStatusResponse {
    let body = try call(.authStatus, [], .read)
    return try decode(body) { bytes throws(ProtoError) in try AuthStatusResponse(bytes) }
  }
}
