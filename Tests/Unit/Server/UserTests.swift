// Users and roles over the native protocol: etcd's rules, persistence across restarts, and passwords.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServer
import NeedletailServices
import NeedletailTransport
import Testing

/// A connection that makes one call after the other.
final class UserSession {
  let socket: PlainSocket
  private var stream: UInt32 = 0

  init(_ server: RunningServer) throws {
    socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = try socket.frame()
  }

  func ask(_ method: NeedletailTransport.Method, _ body: [UInt8] = []) throws -> NodeResponse {
    stream += 1
    try socket.send(frame(method, body, stream: stream))
    let response = try socket.frame()
    return NodeResponse(status: response.header.code, body: response.body)
  }

  func ask(_ method: NeedletailTransport.Method, _ message: some ProtoEncodable) throws -> NodeResponse {
    try ask(method, message.encoded())
  }

  func logIn(_ name: String, _ password: String) throws -> NodeResponse {
    try ask(.authenticate, AuthenticateRequest(name: name, password: password))
  }

  /// Logs in, and makes the connection's further calls as that user.
  func become(_ name: String, _ password: String) throws -> String {
    let response = try logIn(name, password)
    #expect(response.status == .ok, "\(response.text)")
    let token = try response.body.withUnsafeBytes { try AuthenticateResponse($0).token }
    #expect(try ask(.credential, CredentialRequest(token)).status == .ok)
    return token
  }

  func names(_ method: NeedletailTransport.Method, _ message: [UInt8] = []) throws -> [String] {
    let response = try ask(method, message)
    #expect(response.status == .ok, "\(response.text)")
    return try response.body.withUnsafeBytes { try AuthNamesResponse($0).names }
  }

  func addUser(_ name: String, _ password: String? = nil) throws -> NodeResponse {
    var request = UserAddRequest()
    request.name = name
    request.password = password ?? ""
    request.options = UserAddOptions(noPassword: password == nil)
    return try ask(.userAdd, request)
  }

  func grant(_ role: String, _ kind: Permission.Kind, _ key: String, _ end: String = "") throws -> NodeResponse {
    var request = RoleGrantPermissionRequest()
    request.name = role
    request.permission = Permission(kind, key: Bytes(key.utf8), rangeEnd: Bytes(end.utf8))
    return try ask(.roleGrantPermission, request)
  }
}

func rejection(_ error: StatusError) -> NodeResponse {
  NodeResponse(status: error.code, body: Bytes(error.message.utf8))
}

@Suite struct UserTests {
  @Test func userAndRoleRequestsRejectMissingDuplicateOrInvalidNamesAndInvalidPasswords() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let caller = try UserSession(server)
    for (method, message, wanted) in [
      (.userDelete, AuthNameRequest("x"), StatusError.userNotFound), (.userGet, AuthNameRequest("x"), .userNotFound),
      (.roleGet, AuthNameRequest("x"), .roleNotFound), (.roleDelete, AuthNameRequest("x"), .roleNotFound),
      (.roleAdd, AuthNameRequest(""), .emptyRoleName),
    ] as [(NeedletailTransport.Method, AuthNameRequest, StatusError)] {
      #expect(try caller.ask(method, message) == rejection(wanted), "\(method)")
    }
    #expect(try caller.addUser("", "x") == rejection(.emptyUserName))
    #expect(try caller.addUser("anna", "secret").status == .ok)
    #expect(try caller.addUser("anna", "secret") == rejection(.userExists))
    #expect(try caller.addUser("bert").status == .ok)
    #expect(try caller.addUser("zero", "a\0b").status == .invalidArgument)
    #expect(
      try caller.addUser("long", String(repeating: "x", count: 73)).text == "bcrypt: password length exceeds 72 bytes")
    #expect(try caller.names(.userList) == ["anna", "bert"])
    for role in ["writers", "readers"] { #expect(try caller.ask(.roleAdd, AuthNameRequest(role)).status == .ok) }
    #expect(try caller.ask(.roleAdd, AuthNameRequest("readers")) == rejection(.roleExists))
    #expect(try caller.names(.roleList) == ["readers", "writers"])
    #expect(try caller.ask(.userGrantRole, UserRoleRequest(user: "anna", role: "none")) == rejection(.roleNotFound))
    #expect(try caller.ask(.userGrantRole, UserRoleRequest(user: "none", role: "readers")) == rejection(.userNotFound))
    // Granting a role twice has no further effect. The root role need not exist.
    for role in ["writers", "readers", "readers", "root"] {
      #expect(try caller.ask(.userGrantRole, UserRoleRequest(user: "anna", role: role)).status == .ok)
    }
    #expect(try caller.names(.userGet, AuthNameRequest("anna").encoded()) == ["readers", "root", "writers"])
    #expect(try caller.ask(.roleDelete, AuthNameRequest("readers")).status == .ok)
    #expect(try caller.names(.userGet, AuthNameRequest("anna").encoded()) == ["root", "writers"])
    #expect(
      try caller.ask(.userRevokeRole, UserRoleRequest(user: "anna", role: "readers")) == rejection(.roleNotGranted))
    #expect(try caller.ask(.userRevokeRole, UserRoleRequest(user: "anna", role: "writers")).status == .ok)
    #expect(try caller.addUser(String(repeating: "n", count: 256), nil).status == .invalidArgument)
  }

  @Test func aRolesPermissionsAreSortedByKeyAndRegrantingARangeReplacesItsType() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let caller = try UserSession(server)
    #expect(try caller.grant("r", .read, "a") == rejection(.roleNotFound))
    _ = try caller.ask(.roleAdd, AuthNameRequest("r"))
    for (kind, key, end) in [(.write, "c", "d"), (.read, "a", ""), (.read, "c", "\0"), (.readwrite, "c", "d")]
      as [(Permission.Kind, String, String)]
    {
      #expect(try caller.grant("r", kind, key, end).status == .ok)
    }
    for (key, end) in [("", ""), ("b", "a"), ("b", "b")] {
      #expect(try caller.grant("r", .read, key, end) == rejection(.invalidAuthManagement))
    }
    var nothing = RoleGrantPermissionRequest()
    nothing.name = "r"
    #expect(try caller.ask(.roleGrantPermission, nothing) == rejection(.permissionNotGiven))
    // {name "r", perm {permType 7, key "a"}}
    #expect(
      try caller.ask(.roleGrantPermission, [10, 1, 114, 18, 5, 8, 7, 18, 1, 97]) == rejection(.invalidAuthManagement))
    func permissions(_ role: String) throws -> [Permission] {
      let response = try caller.ask(.roleGet, AuthNameRequest(role))
      return try response.body.withUnsafeBytes { try RoleGetResponse($0).permissions }
    }
    #expect(
      try permissions("r") == [
        Permission(.read, key: [97]), Permission(.read, key: [99], rangeEnd: [0]),
        Permission(.readwrite, key: [99], rangeEnd: [100]),
      ])
    #expect(
      try caller.ask(.roleRevokePermission, RoleRevokePermissionRequest(role: "r", key: [99]))
        == rejection(.permissionNotGranted))
    #expect(try caller.ask(.roleRevokePermission, RoleRevokePermissionRequest(role: "r", key: [97])).status == .ok)
    #expect(try permissions("r").count == 2)
    _ = try caller.ask(.roleAdd, AuthNameRequest("root"))
    #expect(try permissions("root") == [Permission(.readwrite, rangeEnd: [0])])
  }

  @Test func usersAndTheAuthRevisionSurviveARestart() throws {
    let folder = try TemporaryDirectory()
    for round in 0..<3 {
      let server = try RunningServer(.auto, directory: folder.path)
      defer { server.stop() }
      let caller = try UserSession(server)
      #expect(try caller.names(.userList).count == round)
      #expect(try caller.addUser("user\(round)", "p").status == .ok)
      let response = try caller.ask(.authStatus)
      let status = try response.body.withUnsafeBytes { try AuthStatusResponse($0) }
      #expect(status.authRevision == UInt64(round) + 2 && !status.enabled)
      // Auth changes do not advance the store's revision.
      #expect(status.header.revision == 1)
    }
  }
}
