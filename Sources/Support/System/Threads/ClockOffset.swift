// How far tests have advanced this process's clocks. Only debug builds and the Makefile's test builds have an offset. In
// all others it is the constant 0, and nothing can change it.

#if DEBUG || TEST_CLOCK
  import Glibc
  import Synchronization

  @usableFromInline
  package enum ClockOffset {
    /// Whether another process advances the clocks. NEEDLETAIL_CLOCK then names a file that holds the offset.
    package static let isInFile = getenv("NEEDLETAIL_CLOCK") != nil

    nonisolated(unsafe) private static let offset_ns: UnsafeMutablePointer<Atomic<UInt64>> = {
      let file = isInFile ? open(getenv("NEEDLETAIL_CLOCK"), O_RDWR | O_CLOEXEC) : -1
      defer { if file >= 0 { close(file) } }
      let memory = mmap(nil, 8, PROT_READ | PROT_WRITE, isInFile ? MAP_SHARED : MAP_PRIVATE | MAP_ANONYMOUS, file, 0)
      guard let memory, memory != MAP_FAILED else { fatalError("cannot map the file that NEEDLETAIL_CLOCK names") }
      return memory.assumingMemoryBound(to: Atomic<UInt64>.self)
    }()
    private static let users = Atomic(isInFile ? 1 : 0)

    @usableFromInline package static var ns: UInt64 { offset_ns.pointee.load(ordering: .acquiring) }

    /// Whether the clocks may jump. The kernel's timers do not follow a jump, so a thread that waits for a deadline must
    /// then wake every `poll_ms` to read the clock.
    @usableFromInline package static var mayChange: Bool { users.load(ordering: .acquiring) > 0 }

    /// Call before the threads start that must notice a jump, and balance with `endChanges`.
    package static func beginChanges() { users.add(1, ordering: .releasing) }

    package static func endChanges() { users.subtract(1, ordering: .releasing) }

    package static func add(ms: UInt64) {
      precondition(mayChange, "sleeping threads would miss the jump: give the test the trait .testClock")
      offset_ns.pointee.add(ms * 1_000_000, ordering: .releasing)
    }
  }
#else
  @usableFromInline
  package enum ClockOffset {
    @inlinable @inline(__always) package static var ns: UInt64 { 0 }
    @inlinable @inline(__always) package static var mayChange: Bool { false }
  }
#endif

extension ClockOffset {
  @inlinable @inline(__always) static var poll_ms: Int32 { 2 }

  /// The timeout for the kernel when a deadline is `ms` away.
  @inlinable @inline(__always)
  package static func timeout(ms: Int32) -> Int32 { mayChange ? min(ms, poll_ms) : ms }

  /// When to wake for a deadline, on the same clock.
  static func wakeTime(for deadline_ns: UInt64) -> UInt64 {
    mayChange ? min(deadline_ns, monotonicNanoseconds() + UInt64(poll_ms) * 1_000_000) : deadline_ns
  }
}
