// The state for moving connections away from a reactor: its load, the target, and the connections that are ready to go.
import Glibc
import NeedletailSystem

struct Migration {
  private var meter = LoadMeter()
  private var balancer = Balancer()
  /// The reactor to which connections move.
  private(set) var target = 0
  /// The connections that leave after this batch.
  private var leaving: SlotStack

  init(capacity: Int) { leaving = SlotStack(capacity: capacity) }

  func free() { leaving.free() }

  @inline(__always)
  mutating func countPolling(_ polled_ns: UInt64) { meter.polled_ns &+= polled_ns }

  /// Publishes the load of reactor `index` and chooses the target. Returns that load, and the gap to close now, or 0.
  mutating func chooseTarget(in group: ReactorGroup, from index: Int, _ balancing: Balancing) -> (load: Int, gap: Int) {
    let load = meter.takeLoad()
    group.publish(load: load, of: index)
    let least = group.leastLoaded(besides: index)
    target = balancing == .always ? (index + 1) % group.count : least.reactor
    return (load, balancer.gap(own: load, least: least.load) ?? 0)
  }

  mutating func addLeaving(_ connection: ConnectionPointer) {
    assert(connection.pointee.backlog == 0)
    leaving.push(connection.pointee.slot)
  }

  @inline(__always)
  mutating func takeLeaving(_ slots: borrowing ConnectionSlots) -> ConnectionPointer? {
    guard let slot = leaving.pop() else { return nil }
    return slots[slot]
  }
}

/// What a reactor measures between two sweeps.
private struct LoadMeter {
  /// Time spent polling, which is CPU time but not load.
  var polled_ns: UInt64 = 0
  private var cpu_ns = LoadMeter.threadCPU_ns
  private var since_ns = monotonicNanoseconds()

  /// The load since the last call, in thousandths.
  mutating func takeLoad() -> Int {
    let (cpu, now) = (LoadMeter.threadCPU_ns, monotonicNanoseconds())
    let busy = cpu - cpu_ns - min(polled_ns, cpu - cpu_ns)
    defer { (cpu_ns, since_ns, polled_ns) = (cpu, now, 0) }
    return Int(min(1_000, busy * 1_000 / max(1, now - since_ns)))
  }

  private static var threadCPU_ns: UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
  }
}
