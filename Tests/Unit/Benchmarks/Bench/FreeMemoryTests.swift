// The checks that precede the benchmark's large allocations.
import Glibc
import NeedletailSystem
import Testing

@testable import BenchDrivers

private let mebibyte = 1 << 20

/// Runs `body` under a `ulimit -d` that leaves `bytes` besides the reserve, and returns its error.
private func failure(leaving bytes: Int, _ body: () throws -> Void) throws -> String? {
  let resource = __rlimit_resource_t(RLIMIT_DATA.rawValue)
  var original = rlimit()
  try #require(getrlimit(resource, &original) == 0)
  defer { setrlimit(resource, &original) }
  var limit = rlimit(rlim_cur: min(original.rlim_max, 1 << 46), rlim_max: original.rlim_max)
  // The reserve depends on the limit, so the steps converge.
  for _ in 0..<8 {
    try #require(setrlimit(resource, &limit) == 0)
    limit.rlim_cur = rlim_t(Int(limit.rlim_cur) - FreeMemory.virtual[0].bytes + bytes)
  }
  do { try body() } catch { return "\(error)" }
  return nil
}

struct FreeMemoryTests {
  @Test func theBenchmarkCountsAllProcessesOfEachCgroupButNotThePageCache() {
    let files = [
      "/proc/meminfo": "MemTotal:  2097152 kB\nMemFree:  1 kB\nMemAvailable:  1048576 kB",
      "/sys/fs/cgroup/a/b/memory.max": "max", "/sys/fs/cgroup/a/memory.max": "2000",
      "/sys/fs/cgroup/a/memory.high": "1000",
      "/sys/fs/cgroup/a/memory.stat": "anon_thp 9\nanon 300\nfile 600\nshmem 50",
      "/sys/fs/cgroup/memory/memory.limit_in_bytes": "500",
      "/sys/fs/cgroup/memory/memory.stat": "rss 1\ntotal_rss_huge 9\ntotal_rss 100\ntotal_shmem 20",
    ]
    let limits = FreeMemory.resident(in: ControlGroup.all(of: "memory", in: "0::/a/b\n4:memory:/")) { files[$0] }
    #expect(limits.map(\.bytes) == [960 * mebibyte, 450, 280])
    #expect(throws: Never.self) { try FreeMemory.require(280, for: "it", under: limits) }
    let error = #expect(throws: BenchError.self) { try FreeMemory.require(290, for: "it", under: limits) }
    #expect(error?.description.contains("10 bytes of memory more than the cgroup's limit leaves") == true)
  }

  @Test func theIndexAndTheSortOfTinyRecordsFailWithAnErrorIfMemoryIsShort() throws {
    let table = RecordTable()
    func add(_ count: Int) throws { for _ in 0..<count { try table.add([1]) } }
    try add(1 << 18)
    #expect(try failure(leaving: mebibyte) { try add(1) }?.contains("their index") == true)
    #expect(try failure(leaving: mebibyte / 2) { try table.finish() }?.contains("sorting them") == true)
  }

  @Test func aBatchOfRecordsOrKeysFailsWithAnErrorIfMemoryIsShort() throws {
    try Record.use(Dataset(keySize: Dataset.keySizeMax))
    defer { try? Record.use(Dataset()) }
    let block = RecordBlock()
    #expect(try failure(leaving: 16 * mebibyte) { try block.fill(10) { UInt64($0) } } == nil)
    #expect(try failure(leaving: 16 * mebibyte) { try block.fill(200) { UInt64($0) } }?.contains("a batch") == true)
    #expect(try failure(leaving: 16 * mebibyte) { _ = try KeyBlock(capacity: 1000) }?.contains("block of keys") == true)
  }

  @Test func noBenchmarkThreadRunsUnlessAllCanStart() throws {
    let hasRun = Signal()
    #expect(try failure(leaving: -mebibyte) { _ = try onThreads(4) { _ in hasRun.set() } }?.contains("thread") == true)
    #expect(!hasRun.isSet)
  }
}
