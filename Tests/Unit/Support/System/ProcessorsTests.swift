import CNeedletail
import Testing

@testable import NeedletailSystem

struct ProcessorsTests {
  private func quota(_ list: String, _ files: [String: String]) -> Double? {
    Processors.quota(of: ControlGroup.all(of: "cpu", in: list)) { files[$0] }
  }

  /// The quota is the smallest of the process's cgroup and its ancestors, in cgroup v1 and v2.
  @Test func theCPUQuotaIsTheSmallestCgroupQuota() {
    let root = "/sys/fs/cgroup"
    #expect(quota("0::/a/b", [root + "/a/b/cpu.max": "150000 100000"]) == 1.5)
    #expect(quota("0::/a/b", [root + "/a/cpu.max": "50000 100000", root + "/a/b/cpu.max": "max 100000"]) == 0.5)
    #expect(quota("0::/", [root + "/cpu.max": "max 100000"]) == nil)
    #expect(quota("0::/a", [:]) == nil)
    #expect(quota("0::/a", [root + "/a/cpu.max": "garbage"]) == nil)
    #expect(quota("0::/a", [root + "/a/cpu.max": "1 0"]) == nil)
    let old = "12:cpu,cpuacct:/x\n4:memory:/c\n"
    let files = [root + "/cpu/x/cpu.cfs_quota_us": "300000", root + "/cpu/x/cpu.cfs_period_us": "100000"]
    #expect(quota(old, files) == 3)
    #expect(quota(old, [root + "/cpu/cpu.cfs_quota_us": "-1", root + "/cpu/cpu.cfs_period_us": "100000"]) == nil)
  }

  /// A thread that is pinned to one CPU counts one CPU.
  @Test func cpuAffinityLimitsTheProcessorCount() throws {
    let before = Processors.allowed
    #expect(!before.isEmpty && Processors.count <= before.count)
    let one = try #require(before.last)
    #expect(pin([one]) == 0)
    defer { _ = pin(before) }
    #expect(Processors.allowed == [one])
    #expect(Processors.count == 1)
  }

  private func pin(_ processors: [Int]) -> Int {
    var mask = [UInt64](repeating: 0, count: 128)
    for processor in processors { mask[processor / 64] |= 1 << UInt64(processor % 64) }
    return mask.withUnsafeBytes { bytes in bytes.baseAddress.map { nt_set_affinity($0, bytes.count) } ?? -1 }
  }
}
