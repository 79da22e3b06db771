// Every way a request can fail in this layer, with etcd's code and text: clients map errors by the text.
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
  /// The answer would not fit the bound of one message.
  case answerTooLarge(limit: Int)
  /// All sorted ranges together may hold no more.
  case sortTooLarge(limit: Int)
  /// More records would have to be looked at; nothing was changed.
  case tooMuchToRead(limit: Int)
  /// Nobody waits for the answer any more.
  case givenUp
  /// Deleted pairs that were asked for would not fit an answer; nothing was deleted.
  case deletedTooLarge(limit: Int)
  /// The NOSPACE alarm is raised.
  case noSpace
  /// The CORRUPT alarm is raised.
  case corruptCluster
  /// Whoever asked for it may not have it done: the code and etcd's text.
  case refused(code: UInt32, String)
  /// Bytes in the store that no writer of this format produces.
  case corrupt(String)
  case unknownFormat(UInt64)
  /// A command that a later release wrote: its version, or its kind.
  case unknownCommand(String)
  case storage(DatabaseError)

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
    case .answerTooLarge, .sortTooLarge, .tooMuchToRead, .deletedTooLarge, .noSpace: 8  // ResourceExhausted
    case .corrupt, .unknownFormat, .unknownCommand, .corruptCluster: 15  // DataLoss
    case .storage: 14  // Unavailable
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
    case .answerTooLarge(let limit): "needletail: the response is larger than \(limit) bytes; set a limit on the range"
    case .sortTooLarge(let limit):
      "needletail: sorted ranges would hold more than \(limit) bytes; set a limit on the range"
    case .tooMuchToRead(let limit):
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
    }
  }

  /// True where the store itself is broken: the writer must stop rather than answer and go on.
  package var isFatal: Bool {
    switch self {
    case .corrupt, .unknownFormat, .unknownCommand, .storage: true
    default: false
    }
  }
}

extension MVCCError: CustomStringConvertible {
  package var description: String { message }
}
