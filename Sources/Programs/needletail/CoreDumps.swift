// A core dump would hold private keys, tokens and passwords, and is stored and passed around with less care than they are.
import Glibc

enum CoreDumps {
  /// Not by PR_SET_DUMPABLE, which also shuts out profilers and the runtime's backtraces.
  static func forbid(unless environment: [String: String]) {
    guard environment["NEEDLETAIL_CORE_DUMPS"] != "1" else { return }
    var none = rlimit(rlim_cur: 0, rlim_max: 0)
    setrlimit(__rlimit_resource_t(RLIMIT_CORE.rawValue), &none)
    // The kernel ignores that limit where it pipes dumps to a program: these then have no memory in them.
    let filter = open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC)
    guard filter >= 0 else { return }
    _ = write(filter, "0", 1)
    close(filter)
  }
}
