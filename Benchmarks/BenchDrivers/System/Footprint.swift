// The memory that a process occupies, and what it has read from disk.
import Foundation

package struct Footprint {
  /// Includes mapped file pages, which the kernel can reclaim.
  var resident = 0
  var anonymous = 0
  /// The part of `resident` that maps files with huge pages. Only `init(withHugePagesOf:)` measures it.
  var hugePages = 0
  /// The highest `resident` since `resetPeak`.
  var peak = 0
  /// Since the process started.
  package var diskBytesRead = 0

  package init() {}

  package init(of process: Int32) {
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

  /// The kernel walks the process's page tables for this, so it must not run during a measurement.
  package init(withHugePagesOf process: Int32, below folder: String = "") {
    self.init(of: process)
    let maps = (try? FileHandle(forReadingAtPath: "/proc/\(process)/smaps")?.readToEnd()) ?? Data()
    hugePages = Self.hugePageBytes(in: String(decoding: maps, as: UTF8.self), below: folder)
  }

  /// Sums `FilePmdMapped` of the shared mappings of files below `folder`. A file that is mapped once for reads and once
  /// for writes counts once.
  package static func hugePageBytes(in maps: String, below folder: String) -> Int {
    var bytesByAccess: [Substring: Int] = [:]
    var access: Substring?
    for line in maps.utf8.split(separator: UInt8(ascii: "\n")) {
      let words = line.split(separator: UInt8(ascii: " "), maxSplits: 2).map { Substring($0) }
      guard words.count == 3 else { continue }
      if !words[0].hasSuffix(":") {
        access = words[1].hasSuffix("s") && words[2].contains(" \(folder)/") ? words[1] : nil
      } else if let access, words[0] == "FilePmdMapped:" {
        bytesByAccess[access, default: 0] += (Int(words[1]) ?? 0) << 10
      }
    }
    return bytesByAccess.values.max() ?? 0
  }

  /// Resets the kernel's record of peak resident memory. If the reset fails, `peak` covers the process's whole
  /// lifetime.
  static func resetPeak(of process: Int32) {
    try? "5".write(toFile: "/proc/\(process)/clear_refs", atomically: false, encoding: .utf8)
  }

  package mutating func add(_ other: Footprint) {
    resident += other.resident
    anonymous += other.anonymous
    hugePages += other.hugePages
    diskBytesRead += other.diskBytesRead
  }
}

extension JSONLine {
  package mutating func add(memory: Footprint) {
    add("rss_anonymous_bytes", memory.anonymous)
    add("rss_bytes", memory.resident)
    add("file_pmd_mapped_bytes", memory.hugePages)
  }
}
