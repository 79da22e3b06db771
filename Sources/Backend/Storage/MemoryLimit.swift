// The memory that this process may use: the machine's, or its control group's limit if that is lower. The page cache
// that its reads fill counts towards the limit.

import Glibc
import NeedletailSystem
import Synchronization

package enum MemoryLimit {
  /// As of the last time that a database was opened, or its reads missed the page cache.
  static var bytes: UInt64 {
    if known.load(ordering: .relaxed) == 0 { refresh() }
    return known.load(ordering: .relaxed)
  }
  private static let known = Atomic<UInt64>(0)
  private static let expiry_ns = Atomic<UInt64>(0)
  private static var current: UInt64 { min(physical, controlGroup ?? .max) }

  /// A container can be resized, and a process can be moved to another control group. Reading the limits takes a
  /// fifth of an open, so the opens of 10 ms share one reading.
  static func refresh() {
    let now_ns = monotonicNanoseconds()
    guard now_ns >= expiry_ns.load(ordering: .acquiring) else { return }
    defer { expiry_ns.store(now_ns + 10_000_000, ordering: .releasing) }
    let now = current
    guard known.load(ordering: .acquiring) != now else { return }
    large.store(now / 4 * 3, ordering: .relaxed)
    known.store(now, ordering: .releasing)
  }

  /// The limit for heap memory, which `ulimit -d` also bounds.
  package static var forAllocation: UInt64 { min(bytes, data ?? .max) }

  /// `ulimit -d`, if it is set.
  static var data: UInt64? {
    var limit = rlimit()
    guard getrlimit(__rlimit_resource_t(RLIMIT_DATA.rawValue), &limit) == 0, limit.rlim_cur != UInt64.max else {
      return nil
    }
    return UInt64(limit.rlim_cur)
  }

  /// A larger file does not stay in memory, so it is never warmed. Tests lower it.
  static let large = Atomic<UInt64>(.max)

  static func isExceeded(by size: UInt64) -> Bool { size > large.load(ordering: .relaxed) }

  /// Whether new pages can be cached only by evicting others. It reads several files.
  static var isFull: Bool {
    if sysconf(Int32(_SC_AVPHYS_PAGES)) < sysconf(Int32(_SC_PHYS_PAGES)) / 20 { return true }
    return isFull(ControlGroup.all(of: "memory"), number(in:))
  }

  /// Whether a group uses 95% of its limit. `number` is as for `smallest`.
  static func isFull(_ groups: [ControlGroup], _ number: (String) -> UInt64?) -> Bool {
    groups.contains { group in
      let used = number(group.folder + (group.isUnified ? "/memory.current" : "/memory.usage_in_bytes")) ?? 0
      return smallest(of: [group], number).map { used >= $0 / 20 * 19 } == true
    }
  }

  private static let physical =
    UInt64(max(0, sysconf(Int32(_SC_PHYS_PAGES)))) * UInt64(max(0, sysconf(Int32(_SC_PAGESIZE))))

  /// The smallest limit on the way from the process's group to the root.
  private static var controlGroup: UInt64? { smallest(of: ControlGroup.all(of: "memory"), number(in:)) }

  private static func number(in path: String) -> UInt64? { shortText(at: path).flatMap { UInt64($0) } }

  /// `limit` returns the number in a file, or nil if the file is missing or contains "max". Above `memory.high`, cgroup
  /// v2 throttles the process and reclaims its page cache, so that counts as a limit too.
  static func smallest(of groups: [ControlGroup], _ limit: (String) -> UInt64?) -> UInt64? {
    groups.flatMap { group in
      let files = group.isUnified ? ["/memory.max", "/memory.high"] : ["/memory.limit_in_bytes"]
      return files.compactMap { limit(group.folder + $0) }
    }.min()
  }
}
