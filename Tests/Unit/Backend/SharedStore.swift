import Glibc
import NeedletailSystem
import Synchronization

@testable import NeedletailBackend
@testable import NeedletailSimulator

/// A simulated disk for several threads. The hook runs after a sync has written its data and before it returns, so the
/// sync does not cover writes during the hook.
final class SharedStore: PageStore, @unchecked Sendable {
  let disk = SimulatedPageStore()
  private let lock = Lock()
  private let hook = Guarded<(@Sendable () -> Void)?>(nil)
  /// The number of syncs that will still succeed.
  let syncsLeft = Atomic(Int.max)

  var base: UnsafeRawPointer { disk.base }
  var capacity: UInt64 { disk.capacity }
  var size: UInt64 { withDisk { $0.size } }

  func withDisk<R, E: Error>(_ body: (SimulatedPageStore) throws(E) -> R) throws(E) -> R {
    lock.lock()
    defer { lock.unlock() }
    return try body(disk)
  }

  func afterNextSync(_ body: @escaping @Sendable () -> Void) { hook.withLock { $0 = body } }

  func write(_ runs: [PageRun]) throws(DatabaseError) {
    try withDisk { (disk) throws(DatabaseError) in try disk.write(runs) }
  }
  func sync() throws(DatabaseError) {
    guard syncsLeft.subtract(1, ordering: .relaxed).oldValue > 0 else {
      throw .io(operation: "fdatasync", errno: EIO, offset: 0)
    }
    try withDisk { (disk) throws(DatabaseError) in try disk.sync() }
    let hook = hook.withLock { hook in
      defer { hook = nil }
      return hook
    }
    hook?()
  }
  func grow(to size: UInt64) throws(DatabaseError) {
    try withDisk { (disk) throws(DatabaseError) in try disk.grow(to: size) }
  }
  func truncate(to size: UInt64) throws(DatabaseError) {
    try withDisk { (disk) throws(DatabaseError) in try disk.truncate(to: size) }
  }
  func release(offset: UInt64, count: UInt64) { withDisk { $0.release(offset: offset, count: count) } }
  func close() {}

  /// The disk after a power cut now, which loses all unsynced writes.
  func afterPowerCut() -> SimulatedPageStore {
    var random = SeededGenerator(1)
    return withDisk { $0.powerCut(.none, using: &random) }
  }
}
