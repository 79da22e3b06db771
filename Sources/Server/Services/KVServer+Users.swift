// Handlers of the Auth service. Queries read the user table, and changes go through the log. Passwords are hashed
// before they are proposed.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension KVServer {
  /// Appends the response to a read-only Auth request.
  package func readUsers(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ view: SnapshotView, into out: inout OutBuffer
  ) throws(StatusError) {
    let header = header(of: view)
    let table = status.users.table
    switch rpc {
    case .authStatus:
      var response = AuthStatusResponse()
      (response.header, response.enabled, response.authRevision) = (header, table.isEnabled, table.revision)
      response.encode(to: &out)
    case .roleGet:
      var response = RoleGetResponse()
      response.header = header
      response.permissions = try permissions(of: try name(rpc, body), table)
      response.encode(to: &out)
    default:
      var response = AuthNamesResponse()
      response.header = header
      let names: any Sequence<UserTable.Name>
      switch rpc {
      case .userList: names = table.users.keys.sorted { $0.lexicographicallyPrecedes($1) }
      case .roleList: names = table.roles.keys.sorted { $0.lexicographicallyPrecedes($1) }
      default:
        guard let user = table.users[try name(rpc, body)] else { throw StatusError.userNotFound }
        names = user.roles
      }
      response.names = names.map { String(decoding: $0, as: UTF8.self) }
      response.encode(to: &out)
    }
  }

  /// The root role has all permissions, regardless of its grants.
  private func permissions(of name: UserTable.Name, _ table: UserTable) throws(StatusError) -> [Permission] {
    guard let role = table.roles[name] else { throw StatusError.roleNotFound }
    return name == UserTable.root ? [Permission(.readwrite, rangeEnd: [0])] : role.permissions
  }

  private func name(_ rpc: RPC, _ body: UnsafeRawBufferPointer) throws(StatusError) -> UserTable.Name {
    do { return UserTable.Name(try AuthNameRequest(body).name.utf8) } catch { throw malformed(rpc.row.request, error) }
  }

  /// Changes users or roles, or issues a token. The response goes to the reply sink. `source` is the client's address.
  /// A password in `body` is overwritten.
  package func changeUsers(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller?, from source: UInt64 = 0
  ) throws(StatusError) {
    switch rpc {
    case .userAdd:
      let given = try takePassword(rpc, body)
      var request: UserAddRequest
      do { request = try UserAddRequest(body) } catch { throw malformed(rpc.row.request, error) }
      guard !request.name.isEmpty else { throw StatusError.emptyUserName }
      let password = request.options?.noPassword == true ? PlainPassword([]) : try newPassword(given)
      (request.password, request.hashedPassword) = ("", "")
      try propose(.userAdd, password, reply, caller) { [request] (hash) in
        var hashed = request
        hashed.hashedPassword = hash
        return hashed.encoded()
      }
    case .userChangePassword:
      let password = try takePassword(rpc, body)
      let request: UserChangePasswordRequest
      do { request = try UserChangePasswordRequest(body) } catch { throw malformed(rpc.row.request, error) }
      try changePassword(request, to: password, reply, caller)
    case .roleGrantPermission: try changePermission(.roleGrantPermission, body, reply, caller)
    case .roleRevokePermission: try changePermission(.roleRevokePermission, body, reply, caller)
    case .authenticate:
      let password = try takePassword(rpc, body)
      guard status.users.isEnabled.load(ordering: .relaxed) else { throw StatusError.authenticationNotEnabled }
      let request: AuthenticateRequest
      do { request = try AuthenticateRequest(body) } catch { throw malformed(rpc.row.request, error) }
      try logins.post(reply, from: source) { (reply) throws(StatusError) in try self.logIn(request, password, reply) }
    default:
      guard let tag = CommandTag(changingUsers: rpc) else {
        throw StatusError(.internal, "needletail: \(rpc.name) is not a user or role change")
      }
      try propose(tag, body, reply, by: caller)
    }
  }

  private func takePassword(_ rpc: RPC, _ body: UnsafeRawBufferPointer) throws(StatusError) -> PlainPassword {
    do { return try PlainPassword.take(from: body) } catch { throw malformed(rpc.row.request, error) }
  }

  /// As in etcd, `hashedPassword` is used only if `password` is empty.
  private func changePassword(
    _ request: UserChangePasswordRequest, to password: PlainPassword, _ reply: ReplyAddress, _ caller: Caller?
  ) throws(StatusError) {
    let command: @Sendable (String) -> [UInt8] = { [name = request.name] hash in
      var hashed = UserChangePasswordRequest()
      (hashed.name, hashed.hashedPassword) = (name, hash)
      return hashed.encoded()
    }
    guard password.isEmpty, !request.hashedPassword.isEmpty else {
      return try propose(.userChangePassword, try newPassword(password), reply, caller, command)
    }
    guard users.passwordBytesMin == 0 else {
      throw StatusError(
        .invalidArgument,
        "needletail: hashedPassword cannot be checked against --auth-min-password-length=\(users.passwordBytesMin): "
          + "send password instead")
    }
    try propose(.userChangePassword, command(try Password.hash(fromBase64: request.hashedPassword)), reply, caller)
  }

  /// Proposes a grant or revoke, preceded by one revoke for each duplicate that would keep the old access.
  private func changePermission(
    _ tag: CommandTag, _ body: UnsafeRawBufferPointer, _ reply: ReplyAddress, _ caller: Caller?
  ) throws(StatusError) {
    let revokes = status.users.table.revokesNeeded(before: tag, body)
    guard !revokes.isEmpty else { return try propose(tag, body, reply, by: caller) }
    let commands = revokes.map { (CommandTag.roleRevokePermission, $0.encoded()) } + [(tag, [UInt8](body))]
    let change = PermissionChange(entries: commands.count, client: reply, sink: sink)
    for (tag, body) in commands {
      let address = sink.logins.intercept(reply) { change.record(status: $0, body: [UInt8]($1)) }
      do throws(StatusError) { try propose(tag, body, address, caller) } catch {
        sink.reject(address, error)
      }
    }
  }

  private func newPassword(_ password: PlainPassword) throws(StatusError) -> PlainPassword {
    guard password.count >= users.passwordBytesMin else {
      throw StatusError(.invalidArgument, "needletail: the password is shorter than \(users.passwordBytesMin) bytes")
    }
    return password
  }

  /// Hashes the password and proposes the change. Only the hash enters the log. An empty password means no password.
  private func propose(
    _ tag: CommandTag, _ password: PlainPassword, _ reply: ReplyAddress, _ caller: Caller?,
    _ request: @escaping @Sendable (String) -> [UInt8]
  ) throws(StatusError) {
    let cost = users.bcryptCost
    try passwords.post(reply) { (reply) throws(StatusError) in
      let hash = password.isEmpty ? "" : try Password.hash(password, cost: cost)
      try self.propose(tag, request(hash), reply, caller)
    }
  }

  private func propose(
    _ tag: CommandTag, _ body: [UInt8], _ reply: ReplyAddress, _ caller: Caller? = nil
  ) throws(StatusError) {
    let rejection: StatusError? = body.withUnsafeBytes { body in
      do throws(StatusError) {
        try propose(tag, body, reply, by: caller)
        return nil
      } catch {
        return error
      }
    }
    if let rejection { throw rejection }
  }

  // MARK: Tokens

  /// Runs on a password thread. An unknown user takes the same time and gets the same error as a wrong password.
  private func logIn(_ request: AuthenticateRequest, _ password: PlainPassword, _ reply: ReplyAddress)
    throws(StatusError)
  {
    let table = status.users.table
    let name = UserTable.Name(request.name.utf8)
    let user = table.users[name]
    guard Password.matches(password, user?.password ?? [], cost: users.bcryptCost), let user else {
      throw StatusError.authenticationFailed
    }
    switch users.tokens {
    case .none: throw StatusError.authenticationFailed
    case .jwt(let keys):
      var response = AuthenticateResponse()
      response.header = headerWithoutRevision
      response.token = try keys.token(request.name, revision: table.revision)
      sink.respond(reply, response)
    case .simple:
      let token = try Logins.makeToken()
      var login = LoginRecord()
      (login.name, login.validFrom) = (name, user.validFrom)
      guard let digest = Array(token.utf8).withUnsafeBytes({ TokenBoard.digest($0) }) else {
        throw StatusError.outOfMemory
      }
      login.digest = digest
      let address = sink.logins.expect(token, for: reply)
      do throws(StatusError) { try propose(.authenticate, login.encoded(), address) } catch {
        sink.logins.forget(address)
        throw error
      }
    }
  }

  package var invalidTokensMax: Int { users.tokens.invalidPerSecondMax }

  /// The token's session, or nil if this member does not know the token.
  package func session(_ token: UnsafeRawBufferPointer) -> TokenSession? {
    switch users.tokens {
    case .simple: status.tokens.session(token)
    case .jwt(let keys): keys.session(token)
    case .none: nil
    }
  }

  // MARK: Authorization

  /// Authorizes a request again. Needed when it is served later, on another thread and from a newer view.
  func authorize(_ rpc: RPC, _ body: [UInt8], _ caller: Caller?) throws(StatusError) {
    guard status.users.isEnabled.load(ordering: .acquiring) else { return }
    var rights = PermissionCache(status.users.table)
    var standing: CallerPermissions?
    if let caller { standing = try rights.standing(of: caller) }
    let authorizer = RequestAuthorizer(standing, .later)
    let rejection: StatusError? = body.withUnsafeBytes { body in
      do throws(StatusError) { try authorizer.authorize(rpc, body) } catch { return error }
      return nil
    }
    if let rejection { throw rejection }
  }
}
