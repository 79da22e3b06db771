// The CPUs that this process may use. CPU affinity or a cgroup quota can make them fewer than the machine has.

import CNeedletail
import Glibc

package enum Processors {
  /// The numbers of the CPUs on which the calling thread may run.
  package static var allowed: [Int] {
    // Enough for 8,192 CPUs.
    var mask = [UInt64](repeating: 0, count: 128)
    let written = mask.withUnsafeMutableBytes { bytes in bytes.baseAddress.map { nt_affinity($0, bytes.count) } ?? -1 }
    guard written > 0 else { return Array(0..<max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))))) }
    return (0..<mask.count * 64).filter { mask[$0 / 64] >> UInt64($0 % 64) & 1 == 1 }
  }

  /// The number of threads that can run at once. A fractional quota is rounded up.
  package static var count: Int {
    let quota = quota(of: ControlGroup.all(of: "cpu"), shortText)
    return max(1, min(allowed.count, quota.map { Int($0.rounded(.up)) } ?? .max))
  }

  /// The smallest quota among the groups, in CPUs.
  static func quota(of groups: [ControlGroup], _ text: (String) -> String?) -> Double? {
    groups.compactMap { group in
      let words =
        group.isUnified
        ? text(group.folder + "/cpu.max")?.split(separator: " ").map(String.init) ?? []
        : [text(group.folder + "/cpu.cfs_quota_us"), text(group.folder + "/cpu.cfs_period_us")].compactMap { $0 }
      // "max" and -1 mean no quota.
      guard words.count == 2, let quota = Double(words[0]), let period = Double(words[1]), quota > 0, period > 0,
        quota / period < 1e6
      else { return nil }
      return quota / period
    }.min()
  }
}
