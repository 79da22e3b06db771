// The reasons why a server fails to start or stops. Each has a one-line message for the operator.
import Glibc
import NeedletailMember
import NeedletailTLS
import NeedletailSystem
import NeedletailTransport

package enum ServerError: Error, Equatable, Sendable {
  /// The data directory cannot be opened or recovered.
  case recovery(RecoveryError)
  case system(operation: String, path: String, code: Int32)
  case thread(ThreadError)
  /// The open-file limit is too low.
  case tooFewDescriptors(limit: Int, needed: Int)
  /// This member cannot bootstrap or join the cluster.
  case cluster(JoinError)
  /// The data of these members differs from this member's.
  case inconsistent(members: [UInt64])
  /// A socket or its event loop failed.
  case listen(ReactorError)
  /// A certificate, key or other TLS file is unusable.
  case security(TLSFileError)
}

extension ServerError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .recovery(let error): "\(error)"
    case .system(let operation, let path, let code):
      "\(operation) \(path): \(systemMessage(code))"
    case .thread(let error): "\(error)"
    case .tooFewDescriptors(let limit, let needed):
      "the limit of \(limit) open files is too low: at least \(needed) are needed, and one more for each connection; "
        + "raise it with `ulimit -n` or LimitNOFILE="
    case .cluster(let error): "\(error)"
    case .inconsistent(let members):
      "found data inconsistency with peers (\(members.map { String($0, radix: 16) }.joined(separator: ", "))): if "
        + "this member's data is wrong, remove the member, and add it again with an empty data directory"
    case .listen(let error): "\(error)"
    case .security(let error): "\(error)"
    }
  }
}
