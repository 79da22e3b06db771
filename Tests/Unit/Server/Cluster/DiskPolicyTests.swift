// When a reactor checks that pages are in memory, and in which order its reads go to the disk.
import TestSupport
import Testing

@testable import NeedletailFrontend

struct DiskPolicyTests {
  private var policy = DiskPolicy()
  private var now_ns: UInt64 = 0

  @discardableResult private mutating func window(faults: Int = 0, checks: Int = 0, expects: Bool = false) -> Bool {
    now_ns += DiskPolicy.window_ns
    return policy.update(now_ns: now_ns, faults: faults, checks: checks, expectsMisses: expects)
  }

  @Test mutating func aFaultTurnsChecksOnUntilTheyHaveBeenNeedlessForLong() {
    window()
    #expect(!policy.checksGets && !policy.checksRanges)
    window(faults: 1)
    #expect(policy.checksGets && !policy.movesChunks)
    policy.noteMiss()
    for _ in 0..<1_000 { window() }
    policy.noteRead(cost: DiskPolicy.creditPerFault + DiskPolicy.creditPerMiss - 1)
    #expect(policy.checksGets && policy.checksRanges && policy.movesChunks)
    policy.noteRead(cost: 1)
    #expect(!policy.checksGets && !policy.checksRanges)
  }

  @Test mutating func inAnUncachedFileOnlyGetsStopBeingChecked() {
    window(expects: true)
    #expect(policy.checksGets)
    for _ in 0..<1_000 { policy.noteMiss() }
    window(checks: DiskPolicy.creditMax, expects: true)
    #expect(!policy.checksGets && policy.checksRanges)
  }

  @Test mutating func checksEndSoonAfterWarming() {
    window(expects: true)
    window(checks: DiskPolicy.creditPerFault)
    #expect(!policy.checksRanges)
  }

  @Test(arguments: [false, true]) mutating func manyChecksAreTrustedUntilPagesAreMissing(byFault: Bool) {
    var forgets = window(checks: 100_000)
    for _ in 0..<100 where window() { forgets = true }
    #expect(!forgets)
    for _ in 0..<100 where !byFault { policy.noteMiss() }
    forgets = window(faults: byFault ? 1 : 0)
    #expect(forgets)
  }
}

struct DiskQueueTests {
  private final class Read: DiskRequest {
    let client: UInt32
    let byteCount: Int
    let weight: Int

    init(_ client: Int, bytes: Int = 10, weight: Int = DiskLimits.threadWeight) {
      (self.client, byteCount, self.weight) = (UInt32(client), bytes, weight)
    }
  }

  @Test(arguments: [1, DiskLimits.threadWeight]) func oneFloodLeavesThreadsFree(weight: Int) {
    var queue = DiskQueue<Read>(threads: 16)
    for _ in 0..<1_000 { queue.add(Read(0, weight: weight)) }
    #expect(queue.start().count * weight == 12 * DiskLimits.threadWeight)
    queue.add(Read(1))
    #expect(queue.start().map(\.client) == [1])
  }

  @Test func aReadWaitsForOneTurnOfEachFlood() {
    var queue = DiskQueue<Read>(threads: 16)
    for i in 0..<4_000 { queue.add(Read(i / 1_000)) }
    let running = queue.start()
    queue.add(Read(9))
    for read in running.prefix(5) { queue.finish(read) }
    #expect(queue.start().map(\.client) == [0, 1, 2, 3, 9])
  }

  @Test(arguments: [10, 1 << 20]) func aFullQueueAdmitsOnlyASmallReadOfAnIdleConnection(bytes: Int) {
    var queue = DiskQueue<Read>(threads: 16)
    while case let read = Read(queue.count % 8, bytes: bytes), queue.hasRoom(for: read, isMemoryShort: false) {
      queue.add(read)
    }
    #expect(queue.count == min(DiskLimits.reads, DiskLimits.bytes / bytes))
    #expect(queue.hasRoom(for: Read(9), isMemoryShort: true))
    #expect(!queue.hasRoom(for: Read(9, bytes: DiskLimits.allowance + 1), isMemoryShort: false))
  }

  @Test(arguments: seeds(8)) func everyReadStartsOnceUnlessItIsWithdrawn(seed: UInt64) {
    var (queue, random) = (DiskQueue<Read>(threads: 4), SeededGenerator(seed))
    var (waiting, running) = ([Read](), [Read]())
    for step in 0..<4_000 {
      if step < 2_000, random.below(3) > 0 {
        waiting.append(Read(random.below(4), weight: 1 + random.below(32)))
        queue.add(waiting[waiting.count - 1], isFirst: random.below(4) == 0)
      }
      if !waiting.isEmpty, step < 2_000, random.below(6) == 0 {
        queue.withdraw(waiting.remove(at: random.below(waiting.count)))
      }
      if !running.isEmpty, random.below(2) == 0 { queue.finish(running.remove(at: random.below(running.count))) }
      for read in queue.start() {
        waiting.removeAll { $0 === read }
        running.append(read)
      }
      #expect(queue.count == waiting.count + running.count && (waiting.isEmpty || !running.isEmpty))
    }
    #expect(queue.all.isEmpty)
  }
}
