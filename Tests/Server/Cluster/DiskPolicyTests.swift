// How a reactor serves gets after it has read from the disk.
import Testing

@testable import NeedletailFrontend

struct DiskPolicyTests {
  private let window_ns: UInt64 = 50_000_000

  @Test func aReactorSamplesItsDiskReadRateAtMostOncePerInterval() {
    var policy = DiskPolicy()
    policy.update(now_ns: 3 * window_ns, pages: 0, connections: 1)
    #expect(!policy.isDue(4 * window_ns - 1))
    #expect(policy.isDue(4 * window_ns))
  }

  @Test func getsThatMissThePageCacheMoveOffTheReactorOnlyIfItServesOtherConnections() {
    var policy = DiskPolicy()
    #expect(!policy.waits)
    policy.update(now_ns: window_ns, pages: 10, connections: 1)
    #expect(!policy.waits)
    policy.update(now_ns: 2 * window_ns, pages: 20, connections: 2)
    #expect(policy.waits)
  }

  @Test func getsMoveBackToTheReactorOnceASamplingIntervalHasFewPageReadsFromDisk() {
    var policy = DiskPolicy()
    policy.update(now_ns: window_ns, pages: 1_000, connections: 2)
    #expect(policy.waits)
    policy.update(now_ns: 2 * window_ns, pages: 1_009, connections: 2)
    #expect(!policy.waits)
  }

  /// An idle reactor updates late, and must not take the pages of that long time for a burst.
  @Test func theRateOfDiskReadsNotTheirCountDecidesWhetherGetsMoveOffTheReactor() {
    var policy = DiskPolicy()
    policy.update(now_ns: 10 * window_ns, pages: 99, connections: 2)
    #expect(!policy.waits)
    policy.update(now_ns: 20 * window_ns, pages: 199, connections: 2)
    #expect(policy.waits)
  }
}
