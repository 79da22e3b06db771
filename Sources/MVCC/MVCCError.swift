// The errors of this layer, with etcd's status codes and texts. Clients identify errors by their text.
import NeedletailBackend

package enum MVCCError: Error, Equatable, Sendable {
  case keyNotProvided
  case keyTooLong(limit: Int)
  case valueProvided
  case leaseProvided
  case keyNotFound
  case leaseNotFound
  case leaseExists
  case leaseTTLTooLarge
  case invalidSortOption
  case tooManyOperations
  case duplicateKey
  case requestTooLarge
  case futureRevision
  case compacted
  /// The response would exceed the message size limit.
  case responseTooLarge(limit: Int)
  /// The memory budget that sorted ranges share is exhausted.
  case sortTooLarge(limit: Int)
  /// The request would scan too many records. Nothing was changed.
  case scanLimitExceeded(limit: Int)
  /// The request was canceled.
  case givenUp
  /// The previous key-value pairs of a deletion would not fit in a response. Nothing was deleted.
  case deletedTooLarge(limit: Int)
  /// The NOSPACE alarm is raised.
  case noSpace
  /// The CORRUPT alarm is raised.
  case corruptCluster
  /// The request was denied, with this gRPC status code and etcd's text.
  case refused(code: UInt32, String)
  /// Bytes in the store that no writer of this format produces.
  case corrupt(String)
  case unknownFormat(UInt64)
  /// A command with a rules version or kind from a later release.
  case unknownCommand(String)
  case storage(DatabaseError)
  /// See `Divergence`.
  case diverged(String)

  /// gRPC status code.
  package var code: UInt32 {
    switch self {
    case .givenUp: 1  // Canceled
    case .refused(let code, _): code
    case .keyNotProvided, .keyTooLong, .valueProvided, .leaseProvided, .keyNotFound, .invalidSortOption,
      .tooManyOperations, .duplicateKey, .requestTooLarge:
      3  // InvalidArgument
    case .leaseNotFound: 5  // NotFound
    case .leaseExists: 9  // FailedPrecondition
    case .futureRevision, .compacted, .leaseTTLTooLarge: 11  // OutOfRange
    case .responseTooLarge, .sortTooLarge, .scanLimitExceeded, .deletedTooLarge, .noSpace: 8  // ResourceExhausted
    case .corrupt, .unknownFormat, .unknownCommand, .corruptCluster: 15  // DataLoss
    case .storage, .diverged: 14  // Unavailable
    }
  }

  package var message: String {
    switch self {
    case .keyNotProvided: "etcdserver: key is not provided"
    case .keyTooLong(let limit): "etcdserver: request is too large: the key is longer than \(limit) bytes"
    case .valueProvided: "etcdserver: value is provided"
    case .leaseProvided: "etcdserver: lease is provided"
    case .keyNotFound: "etcdserver: key not found"
    case .leaseNotFound: "etcdserver: requested lease not found"
    case .leaseExists: "etcdserver: lease already exists"
    case .leaseTTLTooLarge: "etcdserver: too large lease TTL"
    case .invalidSortOption: "etcdserver: invalid sort option"
    case .tooManyOperations: "etcdserver: too many operations in txn request"
    case .duplicateKey: "etcdserver: duplicate key given in txn request"
    case .requestTooLarge: "etcdserver: request is too large"
    case .futureRevision: "etcdserver: mvcc: required revision is a future revision"
    case .compacted: "etcdserver: mvcc: required revision has been compacted"
    case .responseTooLarge(let limit):
      "needletail: the response is larger than \(limit) bytes; set a limit on the range"
    case .sortTooLarge(let limit):
      "needletail: sorted ranges would hold more than \(limit) bytes; set a limit on the range"
    case .scanLimitExceeded(let limit):
      "needletail: nothing was changed: the request would scan more than \(limit) records; use smaller ranges"
    case .givenUp: "context canceled"
    case .deletedTooLarge(let limit):
      "needletail: nothing was deleted: the key-value pairs to return are larger than \(limit) bytes; delete without "
        + "prev_kv, or in smaller ranges"
    case .noSpace: "etcdserver: mvcc: database space exceeded"
    case .corruptCluster: "etcdserver: corrupt cluster"
    case .refused(_, let text): text
    case .corrupt(let what): "etcdserver: corrupt store: \(what)"
    case .unknownFormat(let format): "needletail: the store has MVCC format \(format), which this version cannot read"
    case .unknownCommand(let what):
      "needletail: written by a later release (unknown \(what)): start that release"
    case .storage(let error): "etcdserver: storage error: \(error)"
    case .diverged(let why): "needletail: the replica differs from its upstream: \(why)"
    }
  }

  /// True if the store itself has failed. The writer must then stop instead of responding and continuing.
  package var isFatal: Bool {
    switch self {
    case .corrupt, .unknownFormat, .unknownCommand, .storage: true
    default: false
    }
  }
}

extension MVCCError {
  /// Narrows an untyped error. One from neither this layer nor the engine means corruption, found during `context`.
  package init(_ error: any Error, context: String) {
    switch error {
    case let error as MVCCError: self = error
    case let error as DatabaseError: self = .storage(error)
    case let error as Divergence: self = .diverged(error.description)
    default: self = .corrupt("\(context): \(error)")
    }
  }
}

extension MVCCError: CustomStringConvertible {
  package var description: String { message }
}
