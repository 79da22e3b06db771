// How much memory this process may fill: the machine's, or less where its control group says so. The page cache that its reads
// fill counts towards that.

import Glibc
import NeedletailThreads
import Synchronization

package enum MemoryLimit {
  /// As it was when a database was last opened.
  static var bytes: UInt64 { known.load(ordering: .relaxed) }
  private static let known = Atomic<UInt64>(current)
  private static var current: UInt64 { min(physical, controlGroup ?? .max) }

  /// A container can be resized, and a process can be moved to another control group.
  static func refresh() {
    let now = current
    if known.exchange(now, ordering: .relaxed) != now { large.store(now / 4 * 3, ordering: .relaxed) }
  }

  /// The same for memory that is allocated, which `ulimit -d` bounds besides.
  package static var forAllocation: UInt64 {
    var limit = rlimit()
    guard getrlimit(__rlimit_resource_t(RLIMIT_DATA.rawValue), &limit) == 0 else { return bytes }
    return min(bytes, UInt64(limit.rlim_cur))
  }

  /// A file beyond this does not stay in memory: reads ask the disk for just the pages they need. Tests set it lower.
  static let large = Atomic<UInt64>(bytes / 4 * 3)

  static func isExceeded(by size: UInt64) -> Bool { size > large.load(ordering: .relaxed) }

  private static let physical =
    UInt64(max(0, sysconf(Int32(_SC_PHYS_PAGES)))) * UInt64(max(0, sysconf(Int32(_SC_PAGESIZE))))

  /// The smallest limit on the way from the process's group to the root.
  private static var controlGroup: UInt64? {
    smallest(of: ControlGroup.all(of: "memory")) { ControlGroup.text($0).flatMap { UInt64($0) } }
  }

  /// `limit`: the number in a file; nil where there is no such file, or it says "max". Above `memory.high`, cgroup v2
  /// throttles the process and reclaims its page cache, so that counts as a limit too.
  static func smallest(of groups: [ControlGroup], _ limit: (String) -> UInt64?) -> UInt64? {
    groups.flatMap { group in
      let files = group.isUnified ? ["/memory.max", "/memory.high"] : ["/memory.limit_in_bytes"]
      return files.compactMap { limit(group.folder + $0) }
    }.min()
  }
}
