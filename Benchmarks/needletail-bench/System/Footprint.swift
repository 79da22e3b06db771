// The memory that a process occupies, and what it has read from disk.
import Foundation

struct Footprint {
  /// Includes mapped file pages, which the kernel can reclaim.
  var resident = 0
  var anonymous = 0
  /// The highest `resident` since `resetPeak`.
  var peak = 0
  /// Since the process started.
  var diskBytesRead = 0

  init() {}

  init(of process: Int32) {
    let lines = ["status", "io"].flatMap {
      ((try? String(contentsOfFile: "/proc/\(process)/\($0)", encoding: .utf8)) ?? "").split(separator: "\n")
    }
    func number(_ field: String) -> Int {
      lines.first { $0.hasPrefix(field + ":") }?.split(whereSeparator: \.isWhitespace).lazy.compactMap { Int($0) }.first
        ?? 0
    }
    (resident, anonymous, diskBytesRead) = (number("VmRSS") << 10, number("RssAnon") << 10, number("read_bytes"))
    peak = number("VmHWM") << 10
  }

  /// Resets the kernel's record of peak resident memory. If the reset fails, `peak` covers the process's whole
  /// lifetime.
  static func resetPeak(of process: Int32) {
    try? "5".write(toFile: "/proc/\(process)/clear_refs", atomically: false, encoding: .utf8)
  }

  mutating func add(_ other: Footprint) {
    resident += other.resident
    anonymous += other.anonymous
    diskBytesRead += other.diskBytesRead
  }
}

extension JSONLine {
  mutating func add(memory: Footprint) {
    add("rss_anonymous_bytes", memory.anonymous)
    add("rss_bytes", memory.resident)
  }
}
