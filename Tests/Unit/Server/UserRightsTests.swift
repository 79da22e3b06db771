// Authorization over time: token expiry, permission changes during a watch, and authorization at apply.
import Foundation
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages
import NeedletailServer
import NeedletailTransport
import TestSupport
import Testing

@testable import NeedletailMember
@testable import NeedletailServices

/// A server with the user root, whose password is "root", and a user that may read and write [m, n).
private func guardedServer(_ adjust: @escaping (inout NodeOptions) -> Void = { _ in }) throws -> (
  RunningServer, UserSession
) {
  let server = try RunningServer(.auto) {
    $0.users.bcryptCost = 4
    adjust(&$0)
  }
  let root = try UserSession(server)
  for name in ["root", "anna"] { #expect(try root.addUser(name, name).status == .ok) }
  _ = try root.ask(.roleAdd, AuthNameRequest("m"))
  #expect(try root.grant("m", .readwrite, "m", "n").status == .ok)
  #expect(try root.ask(.authEnable) == rejection(.noRootRole))
  for (user, role) in [("root", "root"), ("anna", "m")] {
    #expect(try root.ask(.userGrantRole, UserRoleRequest(user: user, role: role)).status == .ok)
  }
  #expect(try root.logIn("root", "root") == rejection(.authenticationNotEnabled))
  #expect(try root.ask(.authEnable).status == .ok)
  _ = try root.become("root", "root")
  return (server, root)
}

@Suite struct UserRightsTests {
  @Test func anAuthTokenIsValidUntilItsUsersPasswordChangesOrTheUserIsDeleted() throws {
    let (server, root) = try guardedServer()
    defer { server.stop() }
    let anna = try UserSession(server)
    #expect(try anna.ask(.range, rangeBody("m")) == rejection(.emptyUserName))
    for (name, password) in [("anna", "x"), ("anna", ""), ("none", "none"), ("", "")] {
      #expect(try anna.logIn(name, password) == rejection(.authenticationFailed))
    }
    #expect(try anna.ask(.credential, CredentialRequest("nonsense")) == rejection(.invalidAuthToken))
    #expect(try anna.ask(.range, rangeBody("m")) == rejection(.invalidAuthToken))
    let token = try anna.become("anna", "anna")
    #expect(token.utf8.count == 24)
    #expect(try anna.ask(.range, rangeBody("m")).status == .ok)
    #expect(try anna.ask(.range, rangeBody("l")) == rejection(.permissionDenied))
    // Unrelated changes keep the token valid. A new password or the user's deletion invalidates it.
    #expect(try root.ask(.roleAdd, AuthNameRequest("other")).status == .ok)
    #expect(try anna.ask(.range, rangeBody("m")).status == .ok)
    var change = UserChangePasswordRequest()
    (change.name, change.password) = ("anna", "new")
    #expect(try root.ask(.userChangePassword, change).status == .ok)
    #expect(try anna.ask(.range, rangeBody("m")) == rejection(.invalidAuthToken))
    _ = try anna.become("anna", "new")
    #expect(try root.ask(.userDelete, AuthNameRequest("anna")).status == .ok)
    #expect(try anna.ask(.range, rangeBody("m")) == rejection(.invalidAuthToken))
    // A new user with the same name does not inherit the token.
    #expect(try root.addUser("anna", "new").status == .ok)
    #expect(try anna.ask(.range, rangeBody("m")) == rejection(.invalidAuthToken))
    #expect(try root.ask(.userDelete, AuthNameRequest("root")) == rejection(.invalidAuthManagement))
    #expect(
      try root.ask(.userRevokeRole, UserRoleRequest(user: "root", role: "root")) == rejection(.invalidAuthManagement))
  }

  @Test func reenablingAuthenticationInvalidatesEarlierTokens() throws {
    let (server, root) = try guardedServer()
    defer { server.stop() }
    #expect(try root.ask(.authDisable).status == .ok)
    #expect(try UserSession(server).ask(.range, rangeBody("x")).status == .ok)
    #expect(try root.ask(.authEnable).status == .ok)
    #expect(try root.ask(.range, rangeBody("x")) == rejection(.invalidAuthToken))
  }

  @Test(.testClock) func anAuthTokenExpiresOnlyAfterGoingUnusedForItsTTL() throws {
    let (server, root) = try guardedServer { $0.users.tokenTTL = 3_600 }
    defer { server.stop() }
    for _ in 0..<5 {
      TestClock.advance(ms: hour_ms / 2)
      #expect(try root.ask(.range, rangeBody("x")).status == .ok)
    }
    TestClock.advance(ms: hour_ms)
    #expect(try root.ask(.range, rangeBody("x")) == rejection(.invalidAuthToken))
  }

  @Test func authenticationIsEnforcedImmediatelyAfterARestart() throws {
    let folder = try TemporaryDirectory()
    let first = try RunningServer(.auto, directory: folder.path) { $0.users.bcryptCost = 4 }
    let root = try UserSession(first)
    #expect(try root.addUser("root", "root").status == .ok)
    _ = try root.ask(.userGrantRole, UserRoleRequest(user: "root", role: "root"))
    #expect(try root.ask(.authEnable).status == .ok)
    first.stop()
    let second = try RunningServer(.auto, directory: folder.path)
    defer { second.stop() }
    let session = try UserSession(second)
    #expect(try session.ask(.put, putBody("x", [1])) == rejection(.emptyUserName))
    _ = try session.become("root", "root")
    #expect(try session.ask(.put, putBody("x", [1])).status == .ok)
  }

  /// A watch is cancelled when its permission is revoked, and receives no later event.
  @Test func revokingARoleCancelsTheWatchesThatItPermitted() throws {
    let (server, root) = try guardedServer()
    defer { server.stop() }
    let anna = try UserSession(server)
    _ = try anna.become("anna", "anna")
    func response() throws -> WatchResponse {
      let (_, body) = try anna.socket.frame()
      return try body.withUnsafeBytes { try WatchResponse($0) }
    }
    func create(_ key: String, _ end: String) throws {
      var request = WatchCreateView()
      try Array(key.utf8).withUnsafeBytes { key in
        try Array(end.utf8).withUnsafeBytes { end in
          (request.key, request.rangeEnd) = (key, end)
          try anna.socket.send(frame(.watch, WatchRequestView.create(request).encoded(), stream: 900))
        }
      }
    }
    try create("m", "n")
    #expect(try response().created)
    try create("m", "\0")
    let rejected = try response()
    #expect(rejected.created && rejected.canceled && rejected.watchID == -1)
    #expect(rejected.cancelReason == "rpc error: code = PermissionDenied desc = etcdserver: permission denied")
    #expect(try root.ask(.put, putBody("m/1", [1])).status == .ok)
    #expect(try response().events.count == 1)
    #expect(try root.ask(.userRevokeRole, UserRoleRequest(user: "anna", role: "m")).status == .ok)
    #expect(try root.ask(.put, putBody("m/1", [2])).status == .ok)
    let end = try response()
    #expect(end.canceled && end.events.isEmpty && end.cancelReason.contains("permission denied"))
    #expect(!anna.socket.hasNews)
  }

  @Test func theV2APIIsDeniedWhenAuthenticationIsEnabled() throws {
    let (server, _) = try guardedServer { $0.servesV2 = true }
    defer { server.stop() }
    let socket = try PlainSocket(server.port)
    try socket.send(Array("GET /v2/keys/ HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".utf8))
    #expect(try socket.text().hasPrefix("HTTP/1.1 401 "))
  }

  // MARK: The log

  /// A request is authorized again at apply, because it may have bypassed the frontends or lost its permission since.
  @Test func writesAreAuthorizedAgainWhenApplied() throws {
    let folder = try TemporaryDirectory()
    let running = try RunningNode(folder.path)
    defer { running.node.stop() }
    let server = running.node.server
    func done(_ ask: (ReplyAddress) throws -> Void) throws -> NodeResponse {
      let reply = running.sink.address()
      try ask(reply)
      return try #require(running.sink.wait(for: reply))
    }
    func change(_ rpc: RPC, _ message: some ProtoEncodable, by caller: Caller? = nil) throws -> NodeResponse {
      try done { reply in
        try RunningNode.call(message.encoded()) { (body) throws(StatusError) in
          try server.changeUsers(rpc, body, reply: reply, by: caller)
        }
      }
    }
    func put(_ key: String, _ caller: Caller?) throws -> NodeResponse {
      try done { reply in
        try RunningNode.call(putBody(key, [1])) { (body) throws(StatusError) in
          try server.put(body, reply: reply, by: caller)
        }
      }
    }
    for name in ["root", "anna"] {
      var request = UserAddRequest()
      (request.name, request.options) = (name, UserAddOptions(noPassword: true))
      #expect(try change(.userAdd, request).status == .ok)
    }
    #expect(try change(.roleAdd, AuthNameRequest("m")).status == .ok)
    var grant = RoleGrantPermissionRequest()
    (grant.name, grant.permission) = ("m", Permission(.write, key: [109], rangeEnd: [110]))
    #expect(try change(.roleGrantPermission, grant).status == .ok)
    for (user, role) in [("root", "root"), ("anna", "m")] {
      #expect(try change(.userGrantRole, UserRoleRequest(user: user, role: role)).status == .ok)
    }
    #expect(try change(.authEnable, AuthNameRequest()).status == .ok)
    let revision = running.node.status.users.table.revision
    let anna = Caller(.certificate, Array("anna".utf8), revision: revision)
    let root = Caller(.certificate, Array("root".utf8), revision: revision)
    #expect(try put("m", nil) == rejection(.emptyUserName))
    #expect(try put("m", anna).status == .ok)
    #expect(try put("l", anna) == rejection(.permissionDenied))
    #expect(try put("l", root).status == .ok)
    #expect(try put("m", Caller(.certificate, [1], revision: revision)) == rejection(.permissionDenied))
    #expect(try change(.roleAdd, AuthNameRequest("x"), by: anna) == rejection(.permissionDenied))
    #expect(try change(.roleAdd, AuthNameRequest("x"), by: root).status == .ok)
    // An older JWT must be renewed, and so must the token of a user that was recreated.
    #expect(try put("m", Caller(.jwt, anna.name, revision: revision)) == rejection(.oldAuthRevision))
    #expect(try put("m", Caller(.token, anna.name, revision: 1)) == rejection(.invalidAuthToken))
    // The server's own requests, such as a lease expiry, need no user.
    let lease = LeaseGrantRequest(ttl: 2, id: 5).encoded()
    #expect(
      try done { reply in
        try RunningNode.call(lease) { (body) throws(StatusError) in try server.grantLease(body, reply: reply, by: root)
        }
      }.status == .ok)
    let until = Date() + 20
    while try running.hasLease(5), Date() < until { usleep(50_000) }
    #expect(try !running.hasLease(5))
  }

  // MARK: Intervals

  /// Compares the merged intervals with a check of each permission.
  @Test(arguments: seeds(3)) func mergedPermissionRangesCoverExactlyThePermittedKeys(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    func key(_ longest: Int) -> [UInt8] { (0...random.below(longest)).map { _ in random.pick([0, 1, 2, 255]) } }
    func end(after key: [UInt8]) -> [UInt8]? {
      if random.chance(25) { return [] }
      if random.chance(5) { return [0] }
      let end = (0...random.below(3)).map { _ in random.pick([0, 1, 2, 255] as [UInt8]) }
      return key.lexicographicallyPrecedes(end) ? end : nil
    }
    for _ in 0..<500 {
      var permissions: [Permission] = []
      for _ in 0..<random.below(6) {
        let begin = key(3)
        if let end = end(after: begin) { permissions.append(Permission(.read, key: begin, rangeEnd: end)) }
      }
      let intervals = KeyIntervals(permissions)
      #expect(zip(intervals.bounds, intervals.bounds.dropFirst()).allSatisfy { $0.lexicographicallyPrecedes($1) })
      func isIn(_ key: [UInt8]) -> Bool {
        permissions.contains { one in
          if one.rangeEnd.isEmpty { return key == one.key }
          return !key.lexicographicallyPrecedes(one.key)
            && (one.rangeEnd == [0] || key.lexicographicallyPrecedes(one.rangeEnd))
        }
      }
      for _ in 0..<20 {
        let asked = key(4)
        #expect(
          asked.withUnsafeBytes { intervals.contains($0, UnsafeRawBufferPointer(start: nil, count: 0)) } == isIn(asked))
      }
      // A range is contained if its first key is, and no interval bound falls inside it.
      let (begin, behind) = (key(3), key(3))
      guard begin.lexicographicallyPrecedes(behind) else { continue }
      let isCut = intervals.bounds.contains {
        begin.lexicographicallyPrecedes($0) && $0.lexicographicallyPrecedes(behind)
      }
      let found = begin.withUnsafeBytes { begin in behind.withUnsafeBytes { intervals.contains(begin, $0) } }
      if behind != [0] { #expect(found == (isIn(begin) && !isCut)) }
    }
  }
}

extension RunningNode {
  fileprivate func hasLease(_ id: Int64) throws -> Bool {
    let reader = try node.server.makeReader()
    defer { reader.free() }
    defer { reader.unpin() }
    return try node.store.lease(reader.pin(), id) != nil
  }
}

@Suite struct JWTTests {
  @Test(arguments: ["HS256", "HS384", "HS512"]) func onlyAnUnmodifiedUnexpiredJWTWithTheRightKeyIsAccepted(
    _ method: String
  ) throws {
    let keys = try JWTKeys(method: method, publicKey: nil, privateKey: Array("secret".utf8), ttl_s: 60)
    let token = try keys.token("an \"odd\" näme", revision: 7)
    func caller(_ token: String) -> Caller? { Array(token.utf8).withUnsafeBytes { keys.session($0) }?.caller }
    #expect(caller(token) == Caller(.jwt, Array("an \"odd\" näme".utf8), revision: 7))
    let bytes = Array(token.utf8)
    for i in stride(from: 0, to: bytes.count, by: 3) {
      var changed = bytes
      changed[i] = changed[i] == 65 ? 66 : 65
      #expect(changed.withUnsafeBytes { keys.session($0) } == nil)
    }
    #expect(caller(token + "A") == nil && caller("") == nil && caller("..") == nil)
    let others = try JWTKeys(method: method, publicKey: nil, privateKey: Array("other".utf8), ttl_s: 60)
    #expect(bytes.withUnsafeBytes { others.session($0) } == nil)
    let past = try JWTKeys(method: method, publicKey: nil, privateKey: Array("secret".utf8), ttl_s: -1)
    #expect(caller(try past.token("x", revision: 7)) == nil)
    // {"alg":"none"}
    #expect(caller("eyJhbGciOiJub25lIn0." + token.split(separator: ".")[1] + ".") == nil)
  }

  @Test(
    arguments: [
      (#"{"exp":1300.5}"#, 300), (#"{ "exp" : 1.3e3 , "nbf" : 1000.9, "iat": 999.5 }"#, 300), (#"{"exp":1000.9}"#, nil),
      (#"{"exp":-0.5}"#, nil), (#"{"nbf":1001.5}"#, nil), ("{}", 1 << 30), (#"{"exp":1e300}"#, 1 << 30),
      (#"{"exp":1e999}"#, nil), (#"{"exp":"1300"}"#, nil), (#"{"exp":[1300]}"#, nil), (#"{"\u0065xp":1}"#, nil),
      (#"{"exp":1,"a":{"b":0,"exp":1300}}"#, nil), (#"{"exp":1,"a":"\",\"exp\":1300,"}"#, nil),
      (#"{"a":"\\","b":[{"exp":1},"}"],"exp":1300}"#, 300),
    ] as [(String, UInt64?)])
  func aJWTsRemainingLifetimeDependsOnlyOnItsTopLevelExpAndNbfClaims(_ claims: String, _ secondsLeft: UInt64?) {
    #expect(JWTFields(Array(claims.utf8))?.secondsLeft(at: 1_000) == secondsLeft)
  }

  @Test func loadingJWTKeysRejectsEmptyOrMalformedKeysAndUnsupportedSigningMethods() {
    for (method, key) in [("HS256", ""), ("RS256", "nonsense"), ("none", "x"), ("ES999", "x")] {
      #expect(throws: JWTKeys.Failure.self) {
        try JWTKeys(method: method, publicKey: nil, privateKey: Array(key.utf8), ttl_s: 60)
      }
    }
  }
}
