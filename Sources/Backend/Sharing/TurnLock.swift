// The lock between processes whose writers take turns.
//
// The turn is a lock on a byte of PATH-shm, so the kernel releases it when its process dies. Byte locks have no timed
// wait and no queue. Waiters therefore sleep on words of the shared memory, and retry at intervals. The next process in
// line holds a second lock, the gate, and sets `turnWanted`. The holder of the turn then gives the turn up.
//
// A change of writer costs a context switch and a reload of the free space. So a process may take a free turn ahead of
// the gate's holder, until that holder has waited for `patience_ns`. From then on, every process must pass the gate.

import CNeedletail
import Glibc
import NeedletailSystem
import Synchronization

struct TurnLock: Sendable {
  private static var turnByte: UInt64 { 1 << 20 }
  private static var gateByte: UInt64 { turnByte + 1 }
  /// How soon a waiter notices that the process before it has died, or was stopped at the gate.
  private static var look_ns: Int64 { 20_000_000 }
  /// A random part of `process`, because process IDs repeat between containers.
  private static let secret = UInt64.random(in: 0 ... .max)

  private static var patience_ns: UInt64 { 5_000_000 }
  /// Values of `turnWanted`, besides 0.
  private static var wanted: UInt64 { 1 }
  private static var overdue: UInt64 { 2 }

  /// A value of `synced`.
  private static var failed: UInt64 { .max }

  private let participant: Participant
  private let memory: SharedMemory
  private let process = secret ^ UInt64(getpid()) << 48

  init(_ participant: Participant) { (self.participant, memory) = (participant, participant.memory) }

  var isWanted: Bool { memory[.turnWanted].relaxed != 0 }

  /// Waits until the monotonic time `end_ns` at most. Throws `timedOut` then, and `insideUpdate` if the wait could never end.
  func acquire(until end_ns: UInt64, path: String, mayOvertake: Bool = false) throws(DatabaseError) {
    if memory[.turnWanted].relaxed <= (mayOvertake ? Self.wanted : 0), try take(Self.turnByte, path) { return }
    var gateSince_ns: UInt64?
    var hasGate: Bool { gateSince_ns != nil }
    defer { if hasGate { leaveGate() } }
    while true {
      let seen = (gate: memory[.gateOpenings].relaxed, turn: memory[.turnEndings].relaxed)
      if !hasGate, try take(Self.gateByte, path) { gateSince_ns = monotonicNanoseconds() }
      if let gateSince_ns {
        let urgency = monotonicNanoseconds() - gateSince_ns < Self.patience_ns ? Self.wanted : Self.overdue
        if memory[.turnWanted].pointee.exchange(urgency, ordering: .sequentiallyConsistent) == 0 { wakeHolder() }
        if try take(Self.turnByte, path) { return }
      }
      guard memory[.turnThread].relaxed != thisThread || !isTaken else { throw .insideUpdate }
      let begun_ns = monotonicNanoseconds()
      guard begun_ns < end_ns else { throw .timedOut }
      sleep(on: hasGate ? .turnEndings : .gateOpenings, while: hasGate ? seen.turn : seen.gate, Self.look_ns)
      let isGateStuck = !hasGate && monotonicNanoseconds() - begun_ns >= Self.look_ns
      if isGateStuck, try take(Self.turnByte, path) { return memory[.turnWanted].relaxed = 0 }
    }
  }

  func release() {
    memory[.turnUnsynced].relaxed = 0
    participant.sharedLock.unlock(byte: Self.turnByte)
    memory[.turnEndings].pointee.wrappingAdd(1, ordering: .sequentiallyConsistent)
    if memory[.turnWanted].pointee.load(ordering: .sequentiallyConsistent) != 0 { wake(.turnEndings) }
  }

  /// Records which thread has an update open. If that thread begins another update through a second open of the file,
  /// it then fails instead of waiting for itself.
  func noteUpdate(isOpen: Bool) { memory[.turnThread].relaxed = isOpen ? thisThread : 0 }

  /// For the holder: returns when another process wants the turn, after `wakeHolder`, or after `limit_ns`.
  func awaitRequest(limit_ns: Int64) { sleep(on: .turnWanted, while: 0, limit_ns) }

  func wakeHolder() { wake(.turnWanted) }

  // MARK: Syncs

  /// For the holder, before it exports an update that it does not sync at once.
  func noteUnsynced() { memory[.turnUnsynced].relaxed = 1 }

  /// For a new holder, which reports its checkpoints from now on. A killed holder may have left `turnUnsynced` set.
  func noteBegun(synced transaction: UInt64) {
    (memory[.synced].relaxed, memory[.turnUnsynced].relaxed) = (transaction, 0)
    memory[.syncingTurn].pointee.store(memory[.turnsTaken].relaxed, ordering: .releasing)
  }

  func noteSynced(_ transaction: UInt64) {
    memory[.synced].pointee.store(transaction, ordering: .releasing)
    if isUnsynced { wake(.synced) }
  }

  /// For a holder whose exported updates can never become durable. The next turn undoes them.
  func noteSyncFailed() { noteSynced(Self.failed) }

  var exportedTransaction: UInt64 { memory[.current].pointee.load(ordering: .acquiring) >> 1 }

  /// Returns true when the updates that another process has exported so far, up to the transaction `newest`, are durable,
  /// or false if no holder of the turn is going to sync them. Throws `io` if that process has failed to save them, and
  /// `timedOut` after the monotonic time `end_ns`.
  func awaitHoldersSync(upTo newest: UInt64, until end_ns: UInt64, path: String) throws(DatabaseError) -> Bool {
    let wanted = min(newest, exportedTransaction)
    let turn = memory[.turnsTaken].relaxed
    while true {
      // Load this first, because the holder reports a failure before it ends its turn.
      let isPending = isUnsynced && memory[.turnsTaken].relaxed == turn && isTaken
      let reportsSyncs = memory[.syncingTurn].pointee.load(ordering: .acquiring) == turn
      let synced = memory[.synced].pointee.load(ordering: .acquiring)
      if reportsSyncs, synced == Self.failed {
        throw .io(operation: "another process's sync of \(path)", errno: EIO, offset: 0)
      }
      if !isPending || (reportsSyncs && synced >= wanted) { return synced >= wanted }
      guard monotonicNanoseconds() < end_ns else { throw .timedOut }
      wakeHolder()
      sleep(on: .synced, while: synced, Self.look_ns)
    }
  }

  // MARK: Locks and words

  private var isUnsynced: Bool { memory[.turnUnsynced].relaxed != 0 }
  private var thisThread: UInt64 { (process ^ UInt64(pthread_self())) | 1 }
  private var isTaken: Bool { participant.sharedLock.isLocked(Self.turnByte..<Self.turnByte + 1) }

  private func leaveGate() {
    memory[.turnWanted].relaxed = 0
    participant.sharedLock.unlock(byte: Self.gateByte)
    memory[.gateOpenings].pointee.wrappingAdd(1, ordering: .sequentiallyConsistent)
    wake(.gateOpenings)
  }

  private func take(_ byte: UInt64, _ path: String) throws(DatabaseError) -> Bool {
    do { try participant.sharedLock.lock(byte: byte, .exclusive) } catch {
      switch error {
      case .busy: return false
      case .system(_, EBADF): throw .closed
      case .system: throw DatabaseError(error, path: path)
      }
    }
    return true
  }

  // A futex is the low half of a little-endian word.

  private func sleep(on word: SharedMemory.Word, while value: UInt64, _ limit_ns: Int64) {
    nt_shared_futex_wait(memory[word], UInt32(truncatingIfNeeded: value), limit_ns)
  }

  private func wake(_ word: SharedMemory.Word) { nt_shared_futex_wake(memory[word]) }
}
