// Descriptors: what the process may have, what its own files need, and how many are left for connections. A server
// whose clients have taken the last one could not open the next segment of its log.
import Glibc
import NeedletailTransport

package struct DescriptorBudget: Equatable, Sendable {
  /// Sockets of clients that there may be at once.
  package let sockets: Int

  /// For what is opened while the server runs: segments of the log (one in use, the next, one being filled), what a
  /// metrics page reads, io_uring's trial, a socket that is refused; and as much again.
  private static let reserve = 32
  /// What a server has open before it serves anybody, with some to spare, and a few clients.
  private static func least(_ reactors: Int) -> Int { reserve + 32 + 4 * reactors }

  /// Raises the soft limit to the hard one, as every Go program does. Then refuses to start where that is not enough to
  /// run at all.
  package static func prepare(reactors: Int) throws(ServerError) {
    var limit = rlimit()
    let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    guard getrlimit(resource, &limit) == 0 else { return }
    if limit.rlim_cur < limit.rlim_max {
      limit.rlim_cur = limit.rlim_max
      setrlimit(resource, &limit)
    }
    let least = least(reactors)
    guard self.limit >= least else { throw .tooFewDescriptors(limit: self.limit, needed: least) }
  }

  /// Call when everything is open that stays open, but for two descriptors of each reactor.
  package init(reactors: Int) {
    sockets = max(1, DescriptorBudget.limit - DescriptorBudget.openCount - 2 * reactors - DescriptorBudget.reserve)
  }

  private static var limit: Int { Int(clamping: ProcessFigures.descriptorsMax) }

  /// The lowest free number is given first: few are open beyond the first thousand, and none where a limit is near.
  private static var openCount: Int {
    (0..<min(limit, 4096)).count { fcntl(Int32($0), F_GETFD) >= 0 }
  }

  /// What one of `reactors` may take. A few of its sockets are for telling clients that there are too many.
  package func share(_ limits: ReactorLimits, reactors: Int) -> ReactorLimits {
    let share = max(2, sockets / reactors)
    var limits = limits
    limits.refusals = min(limits.refusals, max(1, share / 8))
    limits.connections = min(limits.connections, share - limits.refusals)
    return limits
  }
}
