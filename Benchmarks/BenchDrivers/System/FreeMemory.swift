// The memory that this process can still allocate. Swift aborts if an allocation fails, and the kernel kills a process
// that exceeds its cgroup's limit. So memory whose size depends on the records is checked before it is allocated.
import Glibc
import NeedletailSystem

/// What one limit leaves.
package struct FreeMemory: Equatable {
  /// Each check reads several files. The reserve covers allocations below this size.
  static let checkedBytes = 1 << 20

  /// Names the limit in messages.
  package let source: String
  /// Excludes a reserve for the stacks of threads and for small allocations.
  let bytes: Int

  init(_ source: String, limit: Int, used: Int) {
    (self.source, bytes) = (source, limit - used - min(limit / 5, 64 << 20))
  }

  package static var all: [FreeMemory] { virtual + resident(in: ControlGroup.all(of: "memory"), shortText) }

  /// The limits that also count memory that is never touched. Reads no file if there are none.
  package static var virtual: [FreeMemory] {
    [(RLIMIT_DATA, "`ulimit -d`", "VmData:"), (RLIMIT_AS, "`ulimit -v`", "VmSize:")].compactMap {
      resource, source, field in
      var limit = rlimit()
      guard getrlimit(__rlimit_resource_t(resource.rawValue), &limit) == 0, let bytes = Int(exactly: limit.rlim_cur)
      else { return nil }
      return FreeMemory(
        source, limit: bytes, used: (number(field, in: shortText(at: "/proc/self/status")) ?? 0) << 10)
    }
  }

  /// The limits on touched memory, which other processes share. The page cache counts as free. `text` reads a file.
  static func resident(in groups: [ControlGroup], _ text: (String) -> String?) -> [FreeMemory] {
    var found: [FreeMemory] = []
    let machine = text("/proc/meminfo")
    if let total = number("MemTotal:", in: machine), let available = number("MemAvailable:", in: machine) {
      found.append(FreeMemory("the machine", limit: total << 10, used: (total - available) << 10))
    }
    for group in groups {
      let files = group.isUnified ? ["/memory.max", "/memory.high"] : ["/memory.limit_in_bytes"]
      guard let limit = files.compactMap({ text(group.folder + $0).flatMap { Int($0) } }).min() else { continue }
      let statistics = text(group.folder + "/memory.stat")
      let fields = group.isUnified ? ["anon", "shmem"] : ["total_rss", "total_shmem"]
      let used = fields.reduce(0) { $0 + (number($1, in: statistics) ?? 0) }
      found.append(FreeMemory("the cgroup's limit", limit: limit, used: used))
    }
    return found
  }

  /// The number that follows a line's first word.
  private static func number(_ field: String, in text: String?) -> Int? {
    for line in Array((text ?? "").utf8).split(separator: UInt8(ascii: "\n")) where line.starts(with: field.utf8) {
      let words = line.split { $0 <= UInt8(ascii: " ") }
      if words.count > 1, words[0].count == field.utf8.count { return Int(String(decoding: words[1], as: UTF8.self)) }
    }
    return nil
  }

  /// Throws unless every limit leaves `bytes`.
  package static func require(_ bytes: Int, for purpose: String, under limits: [FreeMemory] = all) throws(BenchError) {
    guard let least = limits.min(by: { $0.bytes < $1.bytes }), bytes > least.bytes else { return }
    throw .noMemory(
      "\(purpose) would take \(readable(bytes: bytes - least.bytes)) of memory more than \(least.source) leaves")
  }

  /// Memory for `free`. `copies` includes those that an engine creates of it.
  static func allocate(_ bytes: Int, copies: Int = 1, for purpose: String) throws(BenchError) -> UnsafeMutableRawPointer
  {
    if bytes >= checkedBytes { try require(copies * bytes, for: purpose) }
    // Another thread may have taken the memory since the check.
    var memory: UnsafeMutableRawPointer?
    guard posix_memalign(&memory, 64, max(1, bytes)) == 0, let memory else {
      throw .noMemory("cannot allocate \(readable(bytes: bytes)) for \(purpose)")
    }
    return memory
  }
}

extension BenchError {
  static func noMemory(_ cause: String) -> BenchError {
    BenchError("the records do not fit in memory: \(cause); use fewer records or smaller values, or allow more memory")
  }
}
