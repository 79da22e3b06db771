// The status that a read replica gives the reader processes of its database: whether it serves, and how recent the
// exported snapshot is.
//
//   reader                                   writer
//   1 load available                         start   clear available, clear confirmedAt, export the checkpoint
//   2 load confirmedAt                       probe   export its revision, then store confirmedAt
//   3 pin                                    serve   set available
//   4 available unchanged? otherwise retry   denial  clear available
//
// The pinned snapshot is then at least as new as the probe, and no restart has rolled it back. Availability cannot be a
// value of `current`, because a restarting writer needs the last export to protect the readers' snapshots.
// A start whose checkpoint is the exported snapshot rolls nothing back, and may keep both words.
// Tests/Unit/Backend/Sharing checks a model of this protocol.

import Synchronization

/// The readers' half. Trivial, and valid as long as its database.
package struct SharedStatus: Sendable {
  let memory: SharedMemory

  /// 0 unless the writer serves. Any other value differs after every restart that rolls back.
  @inline(__always) package var available: UInt64 { memory[.available].pointee.load(ordering: .acquiring) }

  /// A time of CLOCK_BOOTTIME at which the exported snapshot lacked nothing, or 0 if none is known.
  @inline(__always) package var confirmedAt_ns: UInt64 { memory[.confirmedAt].pointee.load(ordering: .acquiring) }

  /// Must precede a writer's first export, if that rolls back to the checkpoint.
  func clear() {
    memory[.available].pointee.store(0, ordering: .releasing)
    memory[.confirmedAt].pointee.store(0, ordering: .releasing)
  }
}

extension Database {
  /// Nil unless the database is shared.
  package var sharedStatus: SharedStatus? { readers.participant.map { SharedStatus(memory: $0.memory) } }

  /// The writer's half. One thread calls it, and it does not wait for an update. A nil time stays as it is.
  package func setSharedStatus(isAvailable: Bool, confirmedAt_ns: UInt64?) {
    guard let participant = readers.participant else { return }
    let memory = participant.memory
    guard isAvailable else { return memory[.available].pointee.store(0, ordering: .releasing) }
    // On a full disk the first export is delayed. Until then the snapshot and the status are those of the last writer.
    guard participant.isExporting.load(ordering: .acquiring) else { return }
    // The time comes first, so that the first readers do not find the snapshot stale.
    if let confirmedAt_ns { memory[.confirmedAt].pointee.store(confirmedAt_ns, ordering: .releasing) }
    guard memory[.available].relaxed == 0 else { return }
    memory[.available].pointee.store(memory[.current].relaxed >> 1, ordering: .releasing)
  }
}
