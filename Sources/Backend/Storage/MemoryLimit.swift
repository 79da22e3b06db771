// The memory that this process may use: the machine's, or its control group's limit if that is lower. The page cache
// that its reads fill counts towards the limit.

import Glibc
import NeedletailThreads
import Synchronization

package enum MemoryLimit {
  /// As of the last time that a database was opened.
  static var bytes: UInt64 { known.load(ordering: .relaxed) }
  private static let known = Atomic<UInt64>(current)
  private static var current: UInt64 { min(physical, controlGroup ?? .max) }

  /// A container can be resized, and a process can be moved to another control group.
  static func refresh() {
    let now = current
    if known.exchange(now, ordering: .relaxed) != now { large.store(now / 4 * 3, ordering: .relaxed) }
  }

  /// The limit for heap memory, which `ulimit -d` also bounds.
  package static var forAllocation: UInt64 {
    var limit = rlimit()
    guard getrlimit(__rlimit_resource_t(RLIMIT_DATA.rawValue), &limit) == 0 else { return bytes }
    return min(bytes, UInt64(limit.rlim_cur))
  }

  /// A larger file does not stay in memory, so reads fetch only the pages that they need. Tests lower it.
  static let large = Atomic<UInt64>(bytes / 4 * 3)

  static func isExceeded(by size: UInt64) -> Bool { size > large.load(ordering: .relaxed) }

  private static let physical =
    UInt64(max(0, sysconf(Int32(_SC_PHYS_PAGES)))) * UInt64(max(0, sysconf(Int32(_SC_PAGESIZE))))

  /// The smallest limit on the way from the process's group to the root.
  private static var controlGroup: UInt64? {
    smallest(of: ControlGroup.all(of: "memory")) { ControlGroup.text($0).flatMap { UInt64($0) } }
  }

  /// `limit` returns the number in a file, or nil if the file is missing or contains "max". Above `memory.high`, cgroup
  /// v2 throttles the process and reclaims its page cache, so that counts as a limit too.
  static func smallest(of groups: [ControlGroup], _ limit: (String) -> UInt64?) -> UInt64? {
    groups.flatMap { group in
      let files = group.isUnified ? ["/memory.max", "/memory.high"] : ["/memory.limit_in_bytes"]
      return files.compactMap { limit(group.folder + $0) }
    }.min()
  }
}
