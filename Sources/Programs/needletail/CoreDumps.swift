// Disables core dumps. A dump would contain private keys, tokens and passwords, and is usually less well protected.
import Glibc
import NeedletailSystem

enum CoreDumps {
  /// Avoids PR_SET_DUMPABLE, which would also break profilers and the runtime's backtraces.
  static func forbid(unless environment: [String: String]) {
    guard environment["NEEDLETAIL_CORE_DUMPS"] != "1" else { return }
    var none = rlimit(rlim_cur: 0, rlim_max: 0)
    setrlimit(__rlimit_resource_t(RLIMIT_CORE.rawValue), &none)
    // The kernel ignores that limit when it pipes dumps to a program. An empty filter keeps memory out of those dumps.
    try? File<SystemError>("/proc/self/coredump_filter", O_WRONLY).write("0".utf8)
  }
}
