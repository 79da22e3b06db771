// Process metrics from the operating system.
import Glibc
import NeedletailSystem

enum ProcessMetrics {
  static var residentBytes: UInt64 { memory(1) }
  static var virtualBytes: UInt64 { memory(0) }

  /// A field of /proc/self/statm, converted from pages to bytes.
  private static func memory(_ field: Int) -> UInt64 {
    let fields = text("/proc/self/statm").split(separator: " ")
    guard fields.count > field, let pages = UInt64(fields[field]) else { return 0 }
    return pages * UInt64(sysconf(Int32(_SC_PAGESIZE)))
  }

  private static func text(_ path: String) -> String { shortText(at: path) ?? "" }

  /// The start in Unix time: the boot time plus field 22 of /proc/self/stat, which is in ticks since boot.
  static let startTime: Double = {
    let fields = text("/proc/self/stat").split(separator: ")").last?.split(separator: " ") ?? []
    var (now, sinceStart) = (timespec(), timespec())
    clock_gettime(CLOCK_REALTIME, &now)
    clock_gettime(CLOCK_BOOTTIME, &sinceStart)
    guard fields.count > 19, let ticks = Double(fields[19]) else { return 0 }
    return Double(now.tv_sec - sinceStart.tv_sec) + ticks / Double(sysconf(Int32(_SC_CLK_TCK)))
  }()

  /// Without the one that lists them.
  static var descriptors: UInt64 {
    UInt64(clamping: ((try? File<SystemError>.names(in: "/proc/self/fd").count) ?? 0) - 1)
  }

  static var cpuSeconds: Double {
    var usage = rusage()
    guard getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage) == 0 else { return 0 }
    return Double(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec)
      + Double(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6
  }

  static var majorFaults: UInt64 {
    var usage = rusage()
    return getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage) == 0 ? UInt64(usage.ru_majflt) : 0
  }

  static var descriptorsMax: UInt64 {
    var limit = rlimit()
    return getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 ? UInt64(limit.rlim_cur) : 0
  }
}
