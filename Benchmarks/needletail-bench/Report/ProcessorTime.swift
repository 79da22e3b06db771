// Who used the processors: this program, and all of them together.
import Foundation

enum ProcessorTime {
  /// Of this program so far, in ns.
  static func own() -> UInt64 { read(CLOCK_PROCESS_CPUTIME_ID) }

  /// Of the calling thread so far, in ns.
  static func ofThread() -> UInt64 { read(CLOCK_THREAD_CPUTIME_ID) }

  /// Of the child processes that have exited, in ns.
  static func ofChildren() -> UInt64 {
    var usage = rusage()
    getrusage(RUSAGE_CHILDREN.rawValue, &usage)
    return [usage.ru_utime, usage.ru_stime].reduce(0) { $0 + UInt64($1.tv_sec * 1_000_000 + $1.tv_usec) * 1_000 }
  }

  /// Of another process so far, in ns. Its clock is exact, whereas /proc counts in ticks of 10 ms.
  static func of(process: Int32) -> UInt64? {
    var clock = clockid_t()
    return clock_getcpuclockid(process, &clock) == 0 ? read(clock) : nil
  }

  private static func read(_ clock: clockid_t) -> UInt64 {
    var used = timespec()
    clock_gettime(clock, &used)
    return UInt64(used.tv_sec) * 1_000_000_000 + UInt64(used.tv_nsec)
  }

  /// Of everything that runs here so far, the host's share in a virtual machine included, in ns; nil where it can't be read.
  static func everybody() -> UInt64? {
    let text = (try? String(contentsOfFile: "/proc/stat", encoding: .utf8)) ?? ""
    // cpu, user, nice, system, idle, iowait, irq, softirq, steal
    let fields = text.prefix { $0 != "\n" }.split(separator: " ").dropFirst().map { UInt64($0) ?? 0 }
    guard fields.count >= 8 else { return nil }
    let ticks = fields[0...2].reduce(0, +) + fields[5...7].reduce(0, +)
    let all = ticks * 1_000_000_000 / UInt64(sysconf(Int32(_SC_CLK_TCK)))
    return all - min(all, ofKernelThreads())
  }

  /// They complete the measured system's writes, so they are no other program. A container sees none of them.
  private static func ofKernelThreads() -> UInt64 {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
    return names.compactMap { Int32($0) }.reduce(0) { sum, process in
      // Only a kernel thread has no executable.
      var byte: CChar = 0
      let isKernel = readlink("/proc/\(process)/exe", &byte, 1) < 0 && errno == ENOENT
      return sum + (isKernel ? of(process: process) ?? 0 : 0)
    }
  }
}

/// Who used the processors meanwhile, in ns.
struct Usage {
  var time: UInt64 = 0
  /// Nil where the server's can't be known: then nobody knows either what others took.
  var server: UInt64? = 0
  var client: UInt64 = 0
  var everybody: UInt64?

  init() {}

  /// Until now.
  init(server: UInt64?) {
    time = nanoseconds()
    self.server = server
    client = ProcessorTime.own()
    everybody = ProcessorTime.everybody()
  }

  func since(_ before: Usage) -> Usage {
    var used = self
    used.time -= before.time
    used.server = server.flatMap { now in before.server.map { now - min(now, $0) } }
    used.client -= before.client
    used.everybody = everybody.flatMap { now in before.everybody.map { now - min(now, $0) } }
    return used
  }

  /// Processors that the server kept busy.
  var serverShare: Double { server.map { Double($0) / Double(max(1, time)) } ?? .nan }
  var clientShare: Double { Double(client) / Double(max(1, time)) }

  /// Other programs took so much that the measurement says something about them, too.
  var isDisturbed: Bool { foreign > 0.1 }

  /// The part of all processors that other programs took.
  var foreign: Double {
    guard let everybody, let server, time > 0 else { return .nan }
    let others = Double(everybody) - Double(server) - Double(client)
    // The kernel counts in ticks: in a short time there may be more of them than fit.
    return min(1, max(0, others) / Double(time) / Double(ProcessInfo.processInfo.activeProcessorCount))
  }
}
