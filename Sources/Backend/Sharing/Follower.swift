// What the readers of one process share when another process writes: their blocks of slots, and the mapping of a file
// that grows without their help. `SharedPin` has the protocol.

import NeedletailSystem
import Synchronization

/// Unchecked Sendable: `growth` guards the store, and the rest is atomic or immutable.
final class Follower: @unchecked Sendable {
  let participant: Participant
  private let store: FilePageStore
  private let path: String
  private let geometry: PageGeometry
  private let tables: ReadTables
  private let growth = Guarded(())
  private let blocks = Guarded<Set<Int>>([])
  private let lastClaimFailure = Guarded<DatabaseError?>(nil)
  /// The number of the file's pages that the mapping at `base` covers. `base` changes first.
  private let pages = Atomic<PageID>(0)
  private let base = Atomic<UInt>(0)
  /// On overlayfs, the only transaction that the mapping is known to show; otherwise 0. Any other transaction proves
  /// that a writer has copied the file up, which happens once.
  private let mappedTransaction = Atomic<UInt64>(0)

  /// The most pages that this process can follow. The writer may grow the file beyond this process's reservation, so
  /// only the address space limits them.
  static func pagesMax(_ geometry: PageGeometry) -> UInt64 {
    min((FileMapping.addressSpaceLimit ?? .max) >> geometry.shift, UInt64(dirtyBit))
  }

  init(_ participant: Participant, store: FilePageStore, path: String, geometry: PageGeometry, tables: ReadTables) {
    (self.participant, self.store, self.path, self.geometry, self.tables) = (participant, store, path, geometry, tables)
  }

  /// If overlayfs may yet copy the file up, records the transaction that the mapping shows. Called under the attach
  /// lock, once shared memory has a snapshot.
  func expectCopyUp() {
    if store.mayBeCopiedUp { mappedTransaction.store(participant.memory[.current].relaxed >> 1, ordering: .relaxed) }
  }

  var corruption: DatabaseError { .noValidMeta(path: path, detail: "the -shm file is corrupt; close all its users") }

  /// Prepares this process for a pinned snapshot, and sets its base. Takes a lock or makes a system call only after the
  /// file has grown or has been copied up.
  func adopt(_ snapshot: SnapshotPointer) -> DatabaseError? {
    let mapped = mappedTransaction.load(ordering: .acquiring)
    if _slowPath(mapped != 0), mapped != snapshot.pointee.transaction.load(ordering: .relaxed),
      let error = followGrowth(afterCopyUp: true)
    {
      return error
    }
    if _slowPath(snapshot.pointee.limit > pages.load(ordering: .acquiring)), let error = followGrowth() { return error }
    // Clamp the limit to the file's size, because the writer may truncate pages that the pinned snapshot does not use.
    snapshot.pointee.limit = min(snapshot.pointee.limit, pages.load(ordering: .acquiring))
    snapshot.pointee.base = UnsafeRawPointer(bitPattern: base.load(ordering: .relaxed))
    tables.verified?.raiseNewest(to: snapshot.pointee.transaction.load(ordering: .relaxed))
    return nil
  }

  /// Adopts the file's new size, and remaps the file if necessary. Old mappings stay until the database closes, because
  /// pinned snapshots use them.
  @inline(never) private func followGrowth(afterCopyUp: Bool = false) -> DatabaseError? {
    growth.withLock { _ in
      let remaps = afterCopyUp && mappedTransaction.load(ordering: .relaxed) != 0
      do throws(DatabaseError) {
        if remaps { try store.followCopyUp(path: path) }
        try store.followGrowth()
        try tables.cover(fileSize: store.size)
      } catch {
        return error
      }
      base.store(UInt(bitPattern: store.base), ordering: .relaxed)
      let pagesMax = tables.verified?.capacity ?? .max
      pages.store(PageID(min(store.size >> geometry.shift, pagesMax, UInt64(dirtyBit))), ordering: .releasing)
      if remaps { mappedTransaction.store(0, ordering: .releasing) }
      return nil
    }
  }

  /// Claims a block of slots for this process, and returns its first slot. On failure, returns nil and sets
  /// `claimFailure`.
  func claimBlock() -> SharedWord? {
    let memory = participant.memory
    return blocks.withLock { blocks in
      let block: Int
      do throws(DatabaseError) { block = try participant.acquireBlock(besides: blocks) } catch {
        lastClaimFailure.withLock { $0 = error }
        return nil
      }
      lastClaimFailure.withLock { $0 = nil }
      // A dead reader may have left pins.
      memory.clear(block: block)
      memory.process(ofBlock: block).recordThisProcess()
      memory.mark(block: block)
      blocks.insert(block)
      return memory.slot(block * SharedMemory.blockSlots)
    }
  }

  /// Why the last `claimBlock` failed, if it did.
  var claimFailure: DatabaseError? { lastClaimFailure.withLock { $0 } }

  /// Calls `body` with this process's blocks. The writer's sweep must skip them: it could take their locks, because
  /// they belong to the same process, and would treat their readers as dead.
  func withOwnBlocks(_ body: (Set<Int>) -> Void) { blocks.withLock { body($0) } }

  func closeStore() { store.close() }

  /// No snapshot may be open.
  func releaseBlocks() {
    blocks.withLock { blocks in
      for block in blocks { participant.memory.clear(block: block) }
      participant.detach()
    }
  }
}
