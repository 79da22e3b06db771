// Why a server does not start, or stops: one clear line for whoever runs it.
import Glibc
import NeedletailMember
import NeedletailTLS
import NeedletailThreads
import NeedletailTransport

package enum ServerError: Error, Equatable, Sendable {
  /// What an earlier run left in the data directory.
  case recovery(RecoveryError)
  case system(operation: String, path: String, code: Int32)
  case thread(ThreadError)
  /// The limit of open files leaves too few for a server.
  case tooFewDescriptors(limit: Int, needed: Int)
  /// The cluster that this member is to found or join.
  case cluster(JoinError)
  /// Others, which have other data than this member.
  case inconsistent(members: [UInt64])
  /// A socket or its event loop.
  case listen(ReactorError)
  /// A certificate, its key, or what else TLS is set up from.
  case security(TLSFileError)
}

extension ServerError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .recovery(let error): "\(error)"
    case .system(let operation, let path, let code):
      "\(operation) \(path): \(String(cString: strerror(code)))"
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
