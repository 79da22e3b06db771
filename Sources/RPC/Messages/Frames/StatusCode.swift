// gRPC's status codes, which the native protocol also uses, and etcd's errors, which clients identify by code and text.

/// The result of a request.
public enum StatusCode: UInt32, Sendable, CaseIterable {
  case ok = 0
  case cancelled = 1
  case unknown = 2
  case invalidArgument = 3
  case deadlineExceeded = 4
  case notFound = 5
  case alreadyExists = 6
  case permissionDenied = 7
  case resourceExhausted = 8
  case failedPrecondition = 9
  case aborted = 10
  case outOfRange = 11
  case unimplemented = 12
  case `internal` = 13
  case unavailable = 14
  case dataLoss = 15
  case unauthenticated = 16

  /// gRPC's name of the code, as etcdctl prints it.
  public var name: String {
    switch self {
    case .ok: "OK"
    case .cancelled: "Canceled"
    case .unknown: "Unknown"
    case .invalidArgument: "InvalidArgument"
    case .deadlineExceeded: "DeadlineExceeded"
    case .notFound: "NotFound"
    case .alreadyExists: "AlreadyExists"
    case .permissionDenied: "PermissionDenied"
    case .resourceExhausted: "ResourceExhausted"
    case .failedPrecondition: "FailedPrecondition"
    case .aborted: "Aborted"
    case .outOfRange: "OutOfRange"
    case .unimplemented: "Unimplemented"
    case .internal: "Internal"
    case .unavailable: "Unavailable"
    case .dataLoss: "DataLoss"
    case .unauthenticated: "Unauthenticated"
    }
  }
}

/// An error returned by a server: a status code and a message.
public struct StatusError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The gRPC status code.
  public let code: StatusCode
  /// The human-readable message. It matches etcd's if etcd has the same error.
  public let message: String

  /// Creates an error with the given code and message.
  public init(_ code: StatusCode, _ message: String) {
    self.code = code
    self.message = message
  }

  /// The message alone, as etcd's clients print it.
  public var description: String { message }
}

/// etcd's texts, word for word: its clients compare them.
extension StatusError {
  /// The request has an empty key.
  public static let emptyKey = StatusError(.invalidArgument, "etcdserver: key is not provided")
  /// A put with `ignoreValue` or `ignoreLease` names a key that does not exist.
  public static let keyNotFound = StatusError(.invalidArgument, "etcdserver: key not found")
  /// A put with `ignoreValue` also provides a value.
  public static let valueProvided = StatusError(.invalidArgument, "etcdserver: value is provided")
  /// A put with `ignoreLease` also provides a lease.
  public static let leaseProvided = StatusError(.invalidArgument, "etcdserver: lease is provided")
  /// A range request has an invalid `SortOrder` or `SortTarget`.
  public static let invalidSortOption = StatusError(.invalidArgument, "etcdserver: invalid sort option")
  /// A request is larger than the server's `--max-request-bytes`.
  public static let requestTooLarge = StatusError(.invalidArgument, "etcdserver: request is too large")
  /// The requested revision has been compacted.
  public static let compacted = StatusError(
    .outOfRange, "etcdserver: mvcc: required revision has been compacted")
  /// The requested revision is newer than the store's current revision.
  public static let futureRevision = StatusError(
    .outOfRange, "etcdserver: mvcc: required revision is a future revision")
  /// The store has reached its quota, or its disk is full. Reads and deletions still work.
  public static let noSpace = StatusError(
    .resourceExhausted, "etcdserver: mvcc: database space exceeded")
  /// The lease does not exist or has expired.
  public static let leaseNotFound = StatusError(.notFound, "etcdserver: requested lease not found")
  /// The server is overloaded. Retry later.
  public static let tooManyRequests = StatusError(.unknown, "etcdserver: too many requests")
  /// Too many large range responses are in flight. Retry later.
  public static let tooManyLargeRanges = StatusError(
    .resourceExhausted, "needletail: too many large ranges are being sent")
  /// An unread large response was evicted for another request.
  package static let responseNotRead = StatusError(
    .resourceExhausted, "needletail: the client did not read a large response while other requests were waiting")
  /// Unread responses have exhausted the clients' memory budget.
  package static let tooManyUnreadResponses = StatusError(
    .resourceExhausted,
    "needletail: unread responses fill --max-client-buffer-bytes; if this request was a write, it was applied")
  /// The text is grpc-go's.
  package static func responseTooLarge(_ size: Int) -> StatusError {
    StatusError(
      .resourceExhausted, "trying to send message larger than max (\(size) vs. \(FrameLimits.responseBodyBytes))")
  }
  /// The server could not allocate memory for the response.
  public static let outOfMemory = StatusError(.resourceExhausted, "needletail: out of memory")
  /// The cluster has no leader. Retry later.
  public static let noLeader = StatusError(.unavailable, "etcdserver: no leader")
  /// The server is shutting down. Try another endpoint.
  public static let stopped = StatusError(.unavailable, "etcdserver: server stopped")
  /// The request timed out on the server. A write may still be executed.
  public static let timedOut = StatusError(.unavailable, "etcdserver: request timed out")
  /// The members' stores are inconsistent, and the cluster rejects writes.
  public static let corrupt = StatusError(.dataLoss, "etcdserver: corrupt cluster")
  /// No member has that ID.
  public static let memberNotFound = StatusError(.notFound, "etcdserver: member not found")
  /// A member's URLs are invalid.
  public static let badMemberURLs = StatusError(.invalidArgument, "etcdserver: given member URLs are invalid")
  /// Another member already uses one of the peer URLs.
  public static let peerURLExists = StatusError(.failedPrecondition, "etcdserver: Peer URLs already exists")
  /// The member to promote is already a voting member.
  public static let memberNotLearner = StatusError(
    .failedPrecondition, "etcdserver: can only promote a learner member")
  /// The membership change would leave too few started members for a quorum.
  public static let notEnoughStarted = StatusError(
    .unknown, "etcdserver: re-configuration failed due to not enough started members")
  /// The member is a learner, which serves only serializable reads and status requests.
  public static let notForLearners = StatusError(
    .failedPrecondition, "etcdserver: rpc not supported for learner")
  /// The target of a leadership transfer cannot become the leader.
  public static let badLeaderTransferee = StatusError(
    .failedPrecondition, "etcdserver: bad leader transferee")
  /// The caller cancelled the request.
  public static let cancelled = StatusError(.cancelled, "context canceled")
  /// The request's deadline passed on the server. A write may still be executed.
  public static let deadlineExceeded = StatusError(.deadlineExceeded, "context deadline exceeded")

  // Errors of users and roles.
  /// The request requires authentication and has no credentials, or its user name is empty.
  public static let emptyUserName = StatusError(.invalidArgument, "etcdserver: user name is empty")
  /// The user lacks the required permission.
  public static let permissionDenied = StatusError(.permissionDenied, "etcdserver: permission denied")
  /// The token is invalid or has expired. Log in again.
  public static let invalidAuthToken = StatusError(.unauthenticated, "etcdserver: invalid auth token")
  /// Users or roles have changed since the token was issued. Log in again.
  public static let oldAuthRevision = StatusError(
    .invalidArgument, "etcdserver: revision of auth store is old")
  /// The user name or password is wrong.
  public static let authenticationFailed = StatusError(
    .invalidArgument, "etcdserver: authentication failed, invalid user ID or password")
  /// Authentication is not enabled.
  public static let authenticationNotEnabled = StatusError(
    .failedPrecondition, "etcdserver: authentication is not enabled")
  /// The user `root` does not exist.
  public static let noRootUser = StatusError(.failedPrecondition, "etcdserver: root user does not exist")
  /// The user `root` does not have the role `root`.
  public static let noRootRole = StatusError(
    .failedPrecondition, "etcdserver: root user does not have root role")
  /// The request would remove the `root` user or role while authentication is enabled, or grant an empty key range.
  public static let invalidAuthManagement = StatusError(
    .invalidArgument, "etcdserver: invalid auth management")
  /// A user with that name already exists.
  public static let userExists = StatusError(.failedPrecondition, "etcdserver: user name already exists")
  /// No user has that name.
  public static let userNotFound = StatusError(.failedPrecondition, "etcdserver: user name not found")
  /// The role name is empty.
  public static let emptyRoleName = StatusError(.invalidArgument, "etcdserver: role name is empty")
  /// A role with that name already exists.
  public static let roleExists = StatusError(.failedPrecondition, "etcdserver: role name already exists")
  /// No role has that name.
  public static let roleNotFound = StatusError(.failedPrecondition, "etcdserver: role name not found")
  /// The user does not have the role.
  public static let roleNotGranted = StatusError(
    .failedPrecondition, "etcdserver: role is not granted to the user")
  /// The request specifies no permission.
  public static let permissionNotGiven = StatusError(.invalidArgument, "etcdserver: permission not given")
  /// The role does not have the permission.
  public static let permissionNotGranted = StatusError(
    .failedPrecondition, "etcdserver: permission is not granted to the role")

  // Lock and election errors. etcd's server runs these recipes through an internal client, so their code is Unknown.
  /// The session's lease expired while it was waiting for a lock.
  public static let sessionExpired = StatusError(.unknown, "mutex: session is expired")
  /// The caller is no longer the leader of the election.
  public static let notLeader = StatusError(.unknown, "election: not leader")
  /// The election has no leader.
  public static let noElectionLeader = StatusError(.unknown, "election: no leader")
  /// An election request has no leader key.
  public static let missingLeaderKey = StatusError(.unknown, "\"leader\" field must be provided")
}

extension StatusError {
  /// The gRPC client's response to a request that certainly had no effect. Even a write can be sent again.
  package static let notProcessed = StatusError(.unavailable, "the server refused the stream without processing it")
}
