// What the readers of one process share when another process writes: their blocks of slots, and the mapping of a file
// that grows without their help. `SharedPin` has the protocol.

import NeedletailThreads
import Synchronization

/// Unchecked Sendable: `growth` guards the store, and the rest is atomic or immutable.
final class Follower: @unchecked Sendable {
  let participant: Participant
  private let store: FilePageStore
  private let path: String
  private let geometry: PageGeometry
  private let verified: VerifiedPages?
  private let growth = Guarded(())
  private let blocks = Guarded<[Int]>([])
  /// The mapping at `base` covers so many pages of the file. `base` changes first.
  private let pages = Atomic<PageID>(0)
  private let base = Atomic<UInt>(0)
  private let holdsFlock = Atomic(true)
  private let newestVersion = Atomic(FormatVersion.first)

  /// The writer may let the file grow beyond this process's reservation, but not beyond its address space.
  static func pagesMax(_ geometry: PageGeometry) -> UInt64 {
    min((FileMapping.addressSpaceLimit ?? .max) >> geometry.shift, UInt64(dirtyBit))
  }

  init(_ participant: Participant, store: FilePageStore, path: String, geometry: PageGeometry, verified: VerifiedPages?)
  {
    (self.participant, self.store, self.path, self.geometry, self.verified) = (
      participant, store, path, geometry, verified
    )
  }

  /// The highest format version that a snapshot of this process has needed.
  var version: UInt32 { newestVersion.load(ordering: .relaxed) }

  var corruption: DatabaseError { .noValidMeta(path: path, detail: "the -shm file is corrupt; close all its users") }

  /// Prepares this process for a pinned snapshot, and sets its base. Takes a lock or makes a system call only after the
  /// file has grown.
  func adopt(_ snapshot: SnapshotPointer, version: UInt32) -> DatabaseError? {
    if _slowPath(snapshot.pointee.limit > pages.load(ordering: .acquiring)), let error = followGrowth() { return error }
    // A pin does not keep the writer from truncating pages that the snapshot does not use.
    snapshot.pointee.limit = min(snapshot.pointee.limit, pages.load(ordering: .acquiring))
    snapshot.pointee.base = UnsafeRawPointer(bitPattern: base.load(ordering: .relaxed))
    verified?.raiseNewest(to: snapshot.pointee.transaction.load(ordering: .relaxed))
    if version > self.version { newestVersion.max(version, ordering: .relaxed) }
    if _slowPath(participant.memory[.releasesFlock].relaxed != 0), holdsFlock.exchange(false, ordering: .relaxed) {
      participant.databaseLock.releaseFlock()
    }
    return nil
  }

  /// Old mappings stay until the database closes: pinned snapshots use them.
  @inline(never) private func followGrowth() -> DatabaseError? {
    growth.withLock { _ in
      do throws(DatabaseError) { try store.followGrowth() } catch { return error }
      base.store(UInt(bitPattern: store.base), ordering: .relaxed)
      pages.store(
        PageID(min(store.size >> geometry.shift, verified?.capacity ?? .max, UInt64(dirtyBit))), ordering: .releasing)
      return nil
    }
  }

  /// The first slot of a block that now belongs to this process. Nil if all blocks are taken.
  func claimBlock() -> SharedWord? {
    let memory = participant.memory
    return blocks.withLock { blocks in
      guard let block = (0..<SharedMemory.blocks).first(where: { !blocks.contains($0) && participant.lock(block: $0) })
      else { return nil }
      // A dead reader may have left pins.
      memory.clear(block: block)
      memory.process(ofBlock: block).recordThisProcess()
      memory.mark(block: block)
      blocks.append(block)
      return memory.slot(block * SharedMemory.blockSlots)
    }
  }

  /// No snapshot may be open.
  func releaseBlocks() {
    blocks.withLock { blocks in
      for block in blocks { participant.memory.clear(block: block) }
      participant.detach()
    }
  }
}
