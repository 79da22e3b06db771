// Authorizes a request that the leader executes. The member that received it may have had older permissions.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages

package struct Authorizer {
  private let store: Store
  private let users: UserBoard
  private var permissions = PermissionCache(UserTable())
  private var version: UInt64?

  package init(_ store: Store, _ users: UserBoard) { (self.store, self.users) = (store, users) }

  mutating func check(_ request: MemberRequest) throws(StatusError) {
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw StatusError(MVCCError.storage(error)) }
    defer { reader.free() }
    defer { reader.unpin() }
    try check(request.rpc, request.body, by: request.caller, reader.pin())
  }

  /// `view` is pinned already, so the permissions are at least as new as its data.
  package mutating func check(_ rpc: RPC, _ body: [UInt8], by caller: Proposer, _ view: SnapshotView)
    throws(StatusError)
  {
    guard caller != .server, users.isEnabled.load(ordering: .acquiring) else { return }
    let current = users.version.load(ordering: .acquiring)
    if current != version { (permissions, version) = (PermissionCache(users.table), current) }
    var standing: CallerPermissions?
    if case .user(let user) = caller { standing = try permissions.standing(of: user) }
    let authorizer = RequestAuthorizer(standing, .view(store, view))
    let result: Result<Void, StatusError> = body.withUnsafeBytes { body in
      Result { () throws(StatusError) in try authorizer.authorize(rpc, body) }
    }
    try result.get()
  }
}
