// Written by `make generate` from proto/: a change belongs there.

/// The method of a request or response frame.
package enum Method: UInt16, CaseIterable, Sendable {
  case hello = 0
  case range = 1
  case put = 2
  case deleteRange = 3
  case txn = 4
  case compact = 5
  case watch = 6
  case rangeStream = 7
  case leaseGrant = 8
  case leaseRevoke = 9
  case leaseKeepAlive = 10
  case leaseTimeToLive = 11
  case leaseLeases = 12
  case credential = 14
  case cancel = 15
  case status = 16
  case health = 17
  case snapshot = 18
  case alarm = 19
  case hash = 20
  case hashKV = 21
  case defragment = 22
  case moveLeader = 23
  case downgrade = 24
  case memberList = 32
  case memberAdd = 33
  case memberRemove = 34
  case memberUpdate = 35
  case memberPromote = 36
  case lock = 48
  case unlock = 49
  case campaign = 50
  case proclaim = 51
  case leader = 52
  case observe = 53
  case resign = 54
  case authEnable = 64
  case authDisable = 65
  case authStatus = 66
  case authenticate = 67
  case userAdd = 68
  case userGet = 69
  case userList = 70
  case userDelete = 71
  case userChangePassword = 72
  case userGrantRole = 73
  case userRevokeRole = 74
  case roleAdd = 75
  case roleGet = 76
  case roleList = 77
  case roleDelete = 78
  case roleGrantPermission = 79
  case roleRevokePermission = 80
}

/// The server's RPCs. Raw values are consecutive, because they index the metrics.
@usableFromInline
package enum RPC: UInt8, CaseIterable, Sendable {
  case range
  case put
  case deleteRange
  case txn
  case compact
  case rangeStream
  case watch
  case leaseGrant
  case leaseRevoke
  case leaseKeepAlive
  case leaseTimeToLive
  case leaseLeases
  case status
  case snapshot
  case alarm
  case hash
  case hashKV
  case defragment
  case moveLeader
  case downgrade
  case memberList
  case memberAdd
  case memberRemove
  case memberUpdate
  case memberPromote
  case lock
  case unlock
  case campaign
  case proclaim
  case leader
  case observe
  case resign
  case authEnable
  case authDisable
  case authStatus
  case authenticate
  case userAdd
  case userGet
  case userList
  case userDelete
  case userChangePassword
  case userGrantRole
  case userRevokeRole
  case roleAdd
  case roleGet
  case roleList
  case roleDelete
  case roleGrantPermission
  case roleRevokePermission
  case health
  case healthWatch
  case reflect
  case reflectAlpha

  @inlinable package static var count: Int { 53 }

  /// Nil for a method that is not an RPC.
  @inlinable @inline(__always)
  package init?(method: UInt16) {
    switch method {
    case 1: self = .range
    case 2: self = .put
    case 3: self = .deleteRange
    case 4: self = .txn
    case 5: self = .compact
    case 7: self = .rangeStream
    case 6: self = .watch
    case 8: self = .leaseGrant
    case 9: self = .leaseRevoke
    case 10: self = .leaseKeepAlive
    case 11: self = .leaseTimeToLive
    case 12: self = .leaseLeases
    case 16: self = .status
    case 18: self = .snapshot
    case 19: self = .alarm
    case 20: self = .hash
    case 21: self = .hashKV
    case 22: self = .defragment
    case 23: self = .moveLeader
    case 24: self = .downgrade
    case 32: self = .memberList
    case 33: self = .memberAdd
    case 34: self = .memberRemove
    case 35: self = .memberUpdate
    case 36: self = .memberPromote
    case 48: self = .lock
    case 49: self = .unlock
    case 50: self = .campaign
    case 51: self = .proclaim
    case 52: self = .leader
    case 53: self = .observe
    case 54: self = .resign
    case 64: self = .authEnable
    case 65: self = .authDisable
    case 66: self = .authStatus
    case 67: self = .authenticate
    case 68: self = .userAdd
    case 69: self = .userGet
    case 70: self = .userList
    case 71: self = .userDelete
    case 72: self = .userChangePassword
    case 73: self = .userGrantRole
    case 74: self = .userRevokeRole
    case 75: self = .roleAdd
    case 76: self = .roleGet
    case 77: self = .roleList
    case 78: self = .roleDelete
    case 79: self = .roleGrantPermission
    case 80: self = .roleRevokePermission
    case 17: self = .health
    default: return nil
    }
  }

  /// The number of the native method, or 0 if only gRPC serves the RPC.
  @inlinable package var methodNumber: UInt16 {
    switch self {
    case .range: 1
    case .put: 2
    case .deleteRange: 3
    case .txn: 4
    case .compact: 5
    case .rangeStream: 7
    case .watch: 6
    case .leaseGrant: 8
    case .leaseRevoke: 9
    case .leaseKeepAlive: 10
    case .leaseTimeToLive: 11
    case .leaseLeases: 12
    case .status: 16
    case .snapshot: 18
    case .alarm: 19
    case .hash: 20
    case .hashKV: 21
    case .defragment: 22
    case .moveLeader: 23
    case .downgrade: 24
    case .memberList: 32
    case .memberAdd: 33
    case .memberRemove: 34
    case .memberUpdate: 35
    case .memberPromote: 36
    case .lock: 48
    case .unlock: 49
    case .campaign: 50
    case .proclaim: 51
    case .leader: 52
    case .observe: 53
    case .resign: 54
    case .authEnable: 64
    case .authDisable: 65
    case .authStatus: 66
    case .authenticate: 67
    case .userAdd: 68
    case .userGet: 69
    case .userList: 70
    case .userDelete: 71
    case .userChangePassword: 72
    case .userGrantRole: 73
    case .userRevokeRole: 74
    case .roleAdd: 75
    case .roleGet: 76
    case .roleList: 77
    case .roleDelete: 78
    case .roleGrantPermission: 79
    case .roleRevokePermission: 80
    case .health: 17
    default: 0
    }
  }

  /// True where the request goes through the log and its answer comes later; a transaction that only reads, and the
  /// list of alarms, are the exceptions.
  @inlinable package var isWrite: Bool {
    switch self {
    case .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke, .alarm, .unlock, .proclaim, .resign,
      .authEnable, .authDisable, .userAdd, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole,
      .roleAdd, .roleDelete, .roleGrantPermission, .roleRevokePermission:
      true
    default: false
    }
  }

  /// True where answers are a stream, of most of them requests too: a call lasts as long as its client likes.
  @inlinable package var isStream: Bool {
    switch self {
    case .watch, .leaseKeepAlive, .observe, .healthWatch, .reflect, .reflectAlpha: true
    default: false
    }
  }

  /// True where another thread sends on the stream by itself, within a budget.
  @inlinable package var hasSender: Bool {
    switch self {
    case .watch, .observe: true
    default: false
    }
  }

  /// True where the one answer comes when others have done something: the address that it goes to must say so.
  @inlinable package var isPatient: Bool {
    switch self {
    case .lock, .campaign: true
    default: false
    }
  }

  /// Who may make the call while authentication is enabled.
  package var access: RPCAccess {
    switch self {
    case .authStatus, .authenticate, .health, .healthWatch, .reflect, .reflectAlpha: .nobody
    case .leaseGrant, .status, .memberList: .user
    case .compact, .snapshot, .hash, .hashKV, .defragment, .moveLeader, .downgrade, .memberAdd, .memberRemove,
      .memberUpdate, .memberPromote, .authEnable, .authDisable, .userAdd, .userList, .userDelete,
      .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd, .roleList, .roleDelete, .roleGrantPermission,
      .roleRevokePermission:
      .root
    case .range, .put, .deleteRange, .txn, .rangeStream, .watch, .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive,
      .leaseLeases, .alarm, .lock, .unlock, .campaign, .proclaim, .leader, .observe, .resign, .userGet, .roleGet:
      .request
    }
  }

  /// How a read replica handles the call.
  package var onReplica: ReplicaHandling {
    switch self {
    case .range, .rangeStream, .watch, .status, .alarm, .defragment, .memberList, .lock, .unlock, .campaign, .proclaim,
      .leader, .observe, .resign, .authStatus, .authenticate, .health, .healthWatch, .reflect, .reflectAlpha:
      .local
    case .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive, .leaseLeases:
      .forwarded
    case .snapshot, .hash, .hashKV, .moveLeader, .downgrade, .memberAdd, .memberRemove, .memberUpdate, .memberPromote,
      .authEnable, .authDisable, .userAdd, .userGet, .userList, .userDelete, .userChangePassword, .userGrantRole,
      .userRevokeRole, .roleAdd, .roleGet, .roleList, .roleDelete, .roleGrantPermission, .roleRevokePermission:
      .rejected
    }
  }

  static let rows: [RPCRow] = [
    RPCRow("etcdserverpb.KV", "Range", "RangeRequest", "RangeResponse", .unary, ["kv/range"]),
    RPCRow("etcdserverpb.KV", "Put", "PutRequest", "PutResponse", .unary, ["kv/put"]),
    RPCRow("etcdserverpb.KV", "DeleteRange", "DeleteRangeRequest", "DeleteRangeResponse", .unary, ["kv/deleterange"]),
    RPCRow("etcdserverpb.KV", "Txn", "TxnRequest", "TxnResponse", .unary, ["kv/txn"]),
    RPCRow("etcdserverpb.KV", "Compact", "CompactionRequest", "CompactionResponse", .unary, ["kv/compaction"]),
    RPCRow("etcdserverpb.KV", "RangeStream", "RangeRequest", "RangeStreamResponse", .serverStream),
    RPCRow("etcdserverpb.Watch", "Watch", "WatchRequest", "WatchResponse", .bidiStream, ["watch"]),
    RPCRow("etcdserverpb.Lease", "LeaseGrant", "LeaseGrantRequest", "LeaseGrantResponse", .unary, ["lease/grant"]),
    RPCRow(
      "etcdserverpb.Lease", "LeaseRevoke", "LeaseRevokeRequest", "LeaseRevokeResponse", .unary,
      ["lease/revoke", "kv/lease/revoke"]),
    RPCRow(
      "etcdserverpb.Lease", "LeaseKeepAlive", "LeaseKeepAliveRequest", "LeaseKeepAliveResponse", .bidiStream,
      ["lease/keepalive"]),
    RPCRow(
      "etcdserverpb.Lease", "LeaseTimeToLive", "LeaseTimeToLiveRequest", "LeaseTimeToLiveResponse", .unary,
      ["lease/timetolive", "kv/lease/timetolive"]),
    RPCRow(
      "etcdserverpb.Lease", "LeaseLeases", "LeaseLeasesRequest", "LeaseLeasesResponse", .unary,
      ["lease/leases", "kv/lease/leases"]),
    RPCRow("etcdserverpb.Maintenance", "Status", "StatusRequest", "StatusResponse", .unary, ["maintenance/status"]),
    RPCRow(
      "etcdserverpb.Maintenance", "Snapshot", "SnapshotRequest", "SnapshotResponse", .serverStream,
      ["maintenance/snapshot"]),
    RPCRow("etcdserverpb.Maintenance", "Alarm", "AlarmRequest", "AlarmResponse", .unary, ["maintenance/alarm"]),
    RPCRow("etcdserverpb.Maintenance", "Hash", "HashRequest", "HashResponse", .unary, ["maintenance/hash"]),
    RPCRow("etcdserverpb.Maintenance", "HashKV", "HashKVRequest", "HashKVResponse", .unary, ["maintenance/hashkv"]),
    RPCRow(
      "etcdserverpb.Maintenance", "Defragment", "DefragmentRequest", "DefragmentResponse", .unary,
      ["maintenance/defragment"]),
    RPCRow(
      "etcdserverpb.Maintenance", "MoveLeader", "MoveLeaderRequest", "MoveLeaderResponse", .unary,
      ["maintenance/transfer-leadership"]),
    RPCRow(
      "etcdserverpb.Maintenance", "Downgrade", "DowngradeRequest", "DowngradeResponse", .unary,
      ["maintenance/downgrade"]),
    RPCRow(
      "etcdserverpb.Cluster", "MemberList", "MemberListRequest", "MemberListResponse", .unary, ["cluster/member/list"]),
    RPCRow(
      "etcdserverpb.Cluster", "MemberAdd", "MemberAddRequest", "MemberAddResponse", .unary, ["cluster/member/add"]),
    RPCRow(
      "etcdserverpb.Cluster", "MemberRemove", "MemberRemoveRequest", "MemberRemoveResponse", .unary,
      ["cluster/member/remove"]),
    RPCRow(
      "etcdserverpb.Cluster", "MemberUpdate", "MemberUpdateRequest", "MemberUpdateResponse", .unary,
      ["cluster/member/update"]),
    RPCRow(
      "etcdserverpb.Cluster", "MemberPromote", "MemberPromoteRequest", "MemberPromoteResponse", .unary,
      ["cluster/member/promote"]),
    RPCRow("v3lockpb.Lock", "Lock", "LockRequest", "LockResponse", .unary, ["lock/lock"]),
    RPCRow("v3lockpb.Lock", "Unlock", "UnlockRequest", "UnlockResponse", .unary, ["lock/unlock"]),
    RPCRow("v3electionpb.Election", "Campaign", "CampaignRequest", "CampaignResponse", .unary, ["election/campaign"]),
    RPCRow("v3electionpb.Election", "Proclaim", "ProclaimRequest", "ProclaimResponse", .unary, ["election/proclaim"]),
    RPCRow("v3electionpb.Election", "Leader", "LeaderRequest", "LeaderResponse", .unary, ["election/leader"]),
    RPCRow("v3electionpb.Election", "Observe", "LeaderRequest", "LeaderResponse", .serverStream, ["election/observe"]),
    RPCRow("v3electionpb.Election", "Resign", "ResignRequest", "ResignResponse", .unary, ["election/resign"]),
    RPCRow("etcdserverpb.Auth", "AuthEnable", "AuthEnableRequest", "AuthEnableResponse", .unary, ["auth/enable"]),
    RPCRow("etcdserverpb.Auth", "AuthDisable", "AuthDisableRequest", "AuthDisableResponse", .unary, ["auth/disable"]),
    RPCRow("etcdserverpb.Auth", "AuthStatus", "AuthStatusRequest", "AuthStatusResponse", .unary, ["auth/status"]),
    RPCRow(
      "etcdserverpb.Auth", "Authenticate", "AuthenticateRequest", "AuthenticateResponse", .unary, ["auth/authenticate"]),
    RPCRow("etcdserverpb.Auth", "UserAdd", "AuthUserAddRequest", "AuthUserAddResponse", .unary, ["auth/user/add"]),
    RPCRow("etcdserverpb.Auth", "UserGet", "AuthUserGetRequest", "AuthUserGetResponse", .unary, ["auth/user/get"]),
    RPCRow("etcdserverpb.Auth", "UserList", "AuthUserListRequest", "AuthUserListResponse", .unary, ["auth/user/list"]),
    RPCRow(
      "etcdserverpb.Auth", "UserDelete", "AuthUserDeleteRequest", "AuthUserDeleteResponse", .unary,
      ["auth/user/delete"]),
    RPCRow(
      "etcdserverpb.Auth", "UserChangePassword", "AuthUserChangePasswordRequest", "AuthUserChangePasswordResponse",
      .unary, ["auth/user/changepw"]),
    RPCRow(
      "etcdserverpb.Auth", "UserGrantRole", "AuthUserGrantRoleRequest", "AuthUserGrantRoleResponse", .unary,
      ["auth/user/grant"]),
    RPCRow(
      "etcdserverpb.Auth", "UserRevokeRole", "AuthUserRevokeRoleRequest", "AuthUserRevokeRoleResponse", .unary,
      ["auth/user/revoke"]),
    RPCRow("etcdserverpb.Auth", "RoleAdd", "AuthRoleAddRequest", "AuthRoleAddResponse", .unary, ["auth/role/add"]),
    RPCRow("etcdserverpb.Auth", "RoleGet", "AuthRoleGetRequest", "AuthRoleGetResponse", .unary, ["auth/role/get"]),
    RPCRow("etcdserverpb.Auth", "RoleList", "AuthRoleListRequest", "AuthRoleListResponse", .unary, ["auth/role/list"]),
    RPCRow(
      "etcdserverpb.Auth", "RoleDelete", "AuthRoleDeleteRequest", "AuthRoleDeleteResponse", .unary,
      ["auth/role/delete"]),
    RPCRow(
      "etcdserverpb.Auth", "RoleGrantPermission", "AuthRoleGrantPermissionRequest", "AuthRoleGrantPermissionResponse",
      .unary, ["auth/role/grant"]),
    RPCRow(
      "etcdserverpb.Auth", "RoleRevokePermission", "AuthRoleRevokePermissionRequest",
      "AuthRoleRevokePermissionResponse", .unary, ["auth/role/revoke"]),
    RPCRow("grpc.health.v1.Health", "Check", "HealthCheckRequest", "HealthCheckResponse", .unary),
    RPCRow("grpc.health.v1.Health", "Watch", "HealthCheckRequest", "HealthCheckResponse", .serverStream),
    RPCRow(
      "grpc.reflection.v1.ServerReflection", "ServerReflectionInfo", "ServerReflectionRequest",
      "ServerReflectionResponse", .bidiStream),
    RPCRow(
      "grpc.reflection.v1alpha.ServerReflection", "ServerReflectionInfo", "ServerReflectionRequest",
      "ServerReflectionResponse", .bidiStream),
  ]
}
