// The CPU time of this process, of other processes, and of the whole machine.
import Foundation
import NeedletailSystem

package enum CPUTime {
  /// The CPU time of this process, in ns.
  package static func own() -> UInt64 { read(CLOCK_PROCESS_CPUTIME_ID) }

  /// The CPU time of the calling thread, in ns.
  static func ofThread() -> UInt64 { read(CLOCK_THREAD_CPUTIME_ID) }

  /// The CPU time of the child processes that have exited, in ns.
  package static func ofChildren() -> UInt64 {
    var usage = rusage()
    getrusage(RUSAGE_CHILDREN.rawValue, &usage)
    return [usage.ru_utime, usage.ru_stime].reduce(0) { $0 + UInt64($1.tv_sec * 1_000_000 + $1.tv_usec) * 1_000 }
  }

  /// The CPU time of another process, in ns. Its clock is exact, whereas /proc counts in ticks of 10 ms.
  static func of(process: Int32) -> UInt64? {
    var clock = clockid_t()
    return clock_getcpuclockid(process, &clock) == 0 ? read(clock) : nil
  }

  private static func read(_ clock: clockid_t) -> UInt64 {
    var used = timespec()
    clock_gettime(clock, &used)
    return UInt64(used.tv_sec) * 1_000_000_000 + UInt64(used.tv_nsec)
  }

  /// The machine's CPU time in ns, with steal time and without kernel threads. Nil if it cannot be read.
  static func wholeMachine() -> UInt64? {
    let text = (try? String(contentsOfFile: "/proc/stat", encoding: .utf8)) ?? ""
    // cpu, user, nice, system, idle, iowait, irq, softirq, steal
    let fields = text.prefix { $0 != "\n" }.split(separator: " ").dropFirst().map { UInt64($0) ?? 0 }
    guard fields.count >= 8 else { return nil }
    let ticks = fields[0...2].reduce(0, +) + fields[5...7].reduce(0, +)
    let all = ticks * 1_000_000_000 / UInt64(sysconf(Int32(_SC_CLK_TCK)))
    return all - min(all, ofKernelThreads())
  }

  /// The CPU time of all kernel threads, in ns. They complete the measured system's writes, so they do not count as a
  /// disturbance. The result is 0 in a container, which sees none of them.
  private static func ofKernelThreads() -> UInt64 {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
    return names.compactMap { Int32($0) }.reduce(0) { sum, process in
      let isKernel = shortText(at: "/proc/\(process)/stat").map(isKernelThread) ?? false
      return sum + (isKernel ? of(process: process) ?? 0 : 0)
    }
  }

  /// Looks for PF_KTHREAD in the text of /proc/PID/stat, which every user can read. The name in it may contain ")".
  static func isKernelThread(stat: String) -> Bool {
    guard let nameEnd = stat.utf8.lastIndex(of: UInt8(ascii: ")")) else { return false }
    let fields = stat.utf8[nameEnd...].split(separator: UInt8(ascii: " "), maxSplits: 8)
    return fields.count > 7 && (UInt32(Substring(fields[7])) ?? 0) & 0x20_0000 != 0
  }
}

/// The CPU time of the server, the client and the whole machine over a period, in ns.
package struct Usage {
  package var time: UInt64 = 0
  /// Nil if the server's CPU time is unknown. The CPU time of other processes is then unknown too.
  package var server: UInt64? = 0
  package var client: UInt64 = 0
  var wholeMachine: UInt64?

  package init() {}

  /// The totals at this moment.
  package init(server: UInt64?) {
    time = nanoseconds()
    self.server = server
    client = CPUTime.own()
    wholeMachine = CPUTime.wholeMachine()
  }

  /// The totals at the start of a period. Reading the machine's takes milliseconds, which are not the client's work.
  package static func start(server: UInt64?) -> Usage {
    var usage = Usage(server: server)
    (usage.time, usage.client) = (nanoseconds(), CPUTime.own())
    return usage
  }

  package func since(_ before: Usage) -> Usage {
    var used = self
    used.time -= before.time
    used.server = server.flatMap { now in before.server.map { now - min(now, $0) } }
    used.client -= before.client
    used.wholeMachine = wholeMachine.flatMap { now in before.wholeMachine.map { now - min(now, $0) } }
    return used
  }

  /// The average number of CPUs that the server used.
  package var serverShare: Double { server.map { Double($0) / Double(max(1, time)) } ?? .nan }
  package var clientShare: Double { Double(client) / Double(max(1, time)) }

  /// `foreign`, if that is enough to affect the measurement.
  package var disturbance: Double? { foreign > 0.1 ? foreign : nil }

  /// The fraction of all CPUs that other processes used.
  package var foreign: Double {
    guard let wholeMachine, let server, time > 0 else { return .nan }
    let others = Double(wholeMachine) - Double(server) - Double(client)
    // The kernel counts in ticks, so over a short period the fraction can exceed 1.
    return min(1, max(0, others) / Double(time) / Double(ProcessInfo.processInfo.activeProcessorCount))
  }
}
