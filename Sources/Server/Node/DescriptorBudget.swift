// Divides the process's file descriptor limit between its own files and client connections. If clients used every
// descriptor, the server could not open its next WAL segment.
import Glibc
import NeedletailTransport

package struct DescriptorBudget: Equatable, Sendable {
  /// The maximum number of client sockets.
  package let sockets: Int

  /// Twice the descriptors that the server opens while it runs: three WAL segments (current, next and in preparation),
  /// the files that metrics read, the io_uring probe, and a socket that is being rejected.
  private static let reserve = 32
  /// The descriptors that are open before any client connects, plus a margin and a few clients.
  private static func least(_ reactors: Int) -> Int { reserve + 32 + 4 * reactors }

  /// Raises the soft limit to the hard limit, as Go programs do. Throws if that is still too low to run.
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

  /// Call once all long-lived descriptors are open, except the two of each reactor.
  package init(reactors: Int) {
    sockets = max(1, DescriptorBudget.limit - DescriptorBudget.openCount - 2 * reactors - DescriptorBudget.reserve)
  }

  private static var limit: Int { Int(clamping: ProcessMetrics.descriptorsMax) }

  /// The kernel assigns the lowest free number, so it is enough to probe the first 4096.
  private static var openCount: Int {
    (0..<min(limit, 4096)).count { fcntl(Int32($0), F_GETFD) >= 0 }
  }

  /// The limits of one reactor. A few of its sockets are reserved for telling clients that there are too many
  /// connections.
  package func share(_ limits: ReactorLimits, reactors: Int) -> ReactorLimits {
    let share = max(2, sockets / reactors)
    var limits = limits
    limits.rejections = min(limits.rejections, max(1, share / 8))
    limits.connections = min(limits.connections, share - limits.rejections)
    return limits
  }
}
