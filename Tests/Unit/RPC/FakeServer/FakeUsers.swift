// The users, roles and tokens of the fake server, as far as clients can observe them, with etcd's errors.

import NeedletailClient
import NeedletailTransport

package struct FakeUsers {
  private struct User {
    var password: String?
    var roles: Set<String> = []
  }

  /// Whether calls need a token.
  package private(set) var areAskedFor = false
  package private(set) var logins = 0
  private var users: [String: User] = [:]
  private var roles: [String: [Permission]] = [:]
  /// Maps each token to its user.
  private var tokens: [String: String] = [:]
  private var revision: UInt64 = 1

  package init() {}

  /// Adds these users with their passwords, and enables authentication.
  package mutating func ask(for passwords: [String: String]) {
    for (name, password) in passwords { users[name] = User(password: password) }
    areAskedFor = true
  }

  /// Invalidates all tokens, as a restart or their expiry would.
  package mutating func forgetTokens() { tokens = [:] }

  package mutating func change(_ password: String, of name: String) {
    users[name]?.password = password
    forgetTokens()
  }

  /// Throws if a request with this token, which may be empty, is rejected. Permissions are not checked.
  func check(_ token: String, for method: Method?) throws(StatusError) {
    guard areAskedFor, method != .authenticate, method != .health else { return }
    if token.isEmpty, method != .credential { throw .emptyUserName }
    if !token.isEmpty, tokens[token] == nil { throw .invalidAuthToken }
  }

  /// Returns false if the request is not an auth request.
  mutating func respond(
    _ request: Frame, _ header: ResponseHeader, _ out: inout OutBuffer
  ) throws(any Error) -> Bool {
    let body = request.body
    switch request.header.method {
    case .credential: return true
    case .authenticate:
      try logIn(try AuthenticateRequest(body), header).encode(to: &out)
      return true
    case .authStatus:
      var response = AuthStatusResponse()
      (response.header, response.enabled, response.authRevision) = (header, areAskedFor, revision)
      response.encode(to: &out)
      return true
    case .userGet: names(Array(try user(AuthNameRequest(body).name).roles), header, &out)
    case .userList: names(Array(users.keys), header, &out)
    case .roleList: names(Array(roles.keys), header, &out)
    case .roleGet:
      var response = RoleGetResponse()
      response.header = header
      guard let role = roles[try AuthNameRequest(body).name] else { throw StatusError.roleNotFound }
      response.permissions = role
      response.encode(to: &out)
    default:
      guard try change(request.header.method, body) else { return false }
      revision += 1
      HeaderResponse(header).encode(to: &out)
    }
    return true
  }

  private mutating func logIn(
    _ request: AuthenticateRequest, _ header: ResponseHeader
  ) throws(StatusError) -> AuthenticateResponse {
    guard areAskedFor else { throw .authenticationNotEnabled }
    logins += 1
    guard let password = users[request.name]?.password, password == request.password else {
      throw .authenticationFailed
    }
    var response = AuthenticateResponse()
    response.header = header
    response.token = "token.\(logins)"
    tokens[response.token] = request.name
    return response
  }

  private func names(_ names: [String], _ header: ResponseHeader, _ out: inout OutBuffer) {
    var response = AuthNamesResponse()
    (response.header, response.names) = (header, names.sorted())
    response.encode(to: &out)
  }

  private func user(_ name: String) throws(StatusError) -> User {
    guard let user = users[name] else { throw .userNotFound }
    return user
  }

  private mutating func change(_ method: Method?, _ body: UnsafeRawBufferPointer) throws(any Error) -> Bool {
    switch method {
    case .authEnable:
      guard let root = users["root"] else { throw StatusError.noRootUser }
      guard root.roles.contains("root") else { throw StatusError.noRootRole }
      areAskedFor = true
    case .authDisable: areAskedFor = false
    case .userAdd:
      let request = try UserAddRequest(body)
      guard users[request.name] == nil else { throw StatusError.userExists }
      users[request.name] = User(password: request.options?.noPassword == true ? nil : request.password)
    case .userDelete:
      let name = try AuthNameRequest(body).name
      _ = try user(name)
      users[name] = nil
    case .userChangePassword:
      let request = try UserChangePasswordRequest(body)
      _ = try user(request.name)
      users[request.name]?.password = request.password
    case .userGrantRole:
      let request = try UserRoleRequest(body)
      _ = try user(request.user)
      guard roles[request.role] != nil else { throw StatusError.roleNotFound }
      users[request.user]?.roles.insert(request.role)
    case .userRevokeRole:
      let request = try UserRoleRequest(body)
      _ = try user(request.user)
      guard users[request.user]?.roles.remove(request.role) != nil else { throw StatusError.roleNotGranted }
    default: return try changeRole(method, body)
    }
    return true
  }

  private mutating func changeRole(_ method: Method?, _ body: UnsafeRawBufferPointer) throws(any Error) -> Bool {
    switch method {
    case .roleAdd:
      let name = try AuthNameRequest(body).name
      guard roles[name] == nil else { throw StatusError.roleExists }
      roles[name] = []
    case .roleDelete:
      guard roles.removeValue(forKey: try AuthNameRequest(body).name) != nil else { throw StatusError.roleNotFound }
    case .roleGrantPermission:
      let request = try RoleGrantPermissionRequest(body)
      guard let permission = request.permission, var role = roles[request.name] else { throw StatusError.roleNotFound }
      role.removeAll { $0.key == permission.key && $0.rangeEnd == permission.rangeEnd }
      roles[request.name] = (role + [permission]).sorted { $0.key.lexicographicallyPrecedes($1.key) }
    case .roleRevokePermission:
      let request = try RoleRevokePermissionRequest(body)
      guard var role = roles[request.role] else { throw StatusError.roleNotFound }
      let count = role.count
      role.removeAll { $0.key == request.key && $0.rangeEnd == request.rangeEnd }
      guard role.count < count else { throw StatusError.permissionNotGranted }
      roles[request.role] = role
    default: return false
    }
    return true
  }
}
