// Deciding whether an open participates in sharing, and what it starts from if it does.

import Glibc
import Synchronization

extension Database {
  /// A participant is returned with the attach lock held.
  static func openFile(_ path: String, _ options: DatabaseOptions) throws(DatabaseError) -> (
    FilePageStore, Participant?
  ) {
    guard options.readOnly, !options.immutable else {
      return try openFile(path, options, participates: options.shared && !options.immutable)
    }
    if !options.shared, !isShared(path) {
      do { return try openFile(path, options, participates: false) } catch {
        // A writer may have begun to share the file meanwhile.
        guard case .inUse = error, isShared(path) else { throw error }
      }
    }
    do { return try openFile(path, options, participates: true) } catch {
      switch error {
      case .io(_, EACCES, _), .io(_, EPERM, _), .io(_, EROFS, _), .noSpace: break
      case .io(_, ENOTSUP, _) where !options.shared: break
      default: throw error
      }
      // A reader that cannot announce its snapshots must exclude writers: a read-only mount may be writable elsewhere.
      return try openFile(path, options, participates: false)
    }
  }

  private static func openFile(
    _ path: String, _ options: DatabaseOptions, participates: Bool
  ) throws(DatabaseError) -> (FilePageStore, Participant?) {
    var participant: Participant?
    func attach(descriptor: Int32, lock: FileLock) throws(DatabaseError) -> Bool {
      participant = try Participant.attach(path, descriptor: descriptor, lock: lock, isWriter: !options.readOnly)
      return participant != nil
    }
    do throws(DatabaseError) {
      let store = try FilePageStore.open(
        path, create: options.create && !options.mustExist, readOnly: options.readOnly,
        reservation: options.reservation, hugePages: options.hugePages, locking: participates ? attach : nil)
      if !participates { SharedFile.noteReplacement(of: path) }
      return (store, participant)
    } catch {
      participant?.abandon()
      throw error
    }
  }

  /// Whether the file has the shared format, or participants that have not converted it.
  private static func isShared(_ path: String) -> Bool {
    guard !path.utf8.contains(0), let probe = try? FileLock.open(path, access: O_RDONLY) else { return false }
    defer { probe.release() }
    return Meta.isShared(start: probe.read(count: 16)) || probe.isLocked(Participant.bytes)
  }

  /// The state to open at. A reader that joins others parses no meta or bitmap page, because the writer may be writing it.
  static func recover(
    _ store: any PageStore, path: String, as participant: Participant, readOnly: Bool
  ) throws(DatabaseError) -> Recovered {
    let memory = participant.memory
    if participant.isFirst {
      let opened = try recover(store, path: path)
      // Then a read-only open that does not participate holds the `flock`.
      guard readOnly || participant.isExclusive || opened.sharedSlots == [true, true] else { throw .inUse(path: path) }
      return opened
    }
    let exported = memory.exported
    guard readOnly else {
      let opened = try recover(store, path: path, exported: mutant(.exportedLayoutIgnored) ? nil : exported)
      // The file was overwritten in place. A corrupt newest meta page loses at most one range of transactions.
      guard opened.meta.storeID == memory[.storeID].relaxed,
        exported.transaction < opened.meta.transaction + 2 * transactionsPerLife
      else { throw .sharing(path, ESTALE) }
      return opened
    }
    let geometry = try PageGeometry(pageSize: Int(truncatingIfNeeded: memory[.pageSize].relaxed))
    var meta = Meta(checkpoint: 0, transaction: exported.transaction, pages: 0, storeID: memory[.storeID].relaxed)
    meta.words = exported.words
    return Recovered(meta: meta, slot: 0, geometry: geometry, free: FreeSpace(geometry: geometry, pages: 0))
  }

  /// Completes the blank shared memory of the first participant.
  func exportCheckpoint(to participant: Participant) {
    participant.memory[.pageSize].relaxed = UInt64(geometry.pageSize)
    // Nothing records which pages the snapshot of an earlier release's reader uses.
    if writer.heldForEarlierReleases != nil { writer.free.raiseUsedEnd(to: writer.free.pages) }
    let exporter = Exporter(participant)
    exporter.export(readers.current, of: &writer)
    exporter.report(livePages: writer.free.livePages, writer.reclaimer)
    // Last, because it shows that the rest is complete.
    participant.memory[.storeID].pointee.store(storeID, ordering: .releasing)
  }
}

extension Descriptor.Summary {
  /// The layout for a writer that restarts at `checkpoint`. Beyond the checkpoint's end it must be the exported one, or
  /// bitmap pages would overwrite values that readers see.
  func firstWide(after checkpoint: Meta, pageSize: Int, fileSize: UInt64) -> Int? {
    let starts = [checkpoint.firstWide, firstWide].map { $0.map { $0 * FileLayout.groupPages(pageSize: pageSize) } }
    let keepsCheckpoint = starts.allSatisfy { Int(checkpoint.pages) <= $0 ?? .max }
    let isInFile = starts[1] ?? 0 < Int(fileSize) / pageSize
    return keepsCheckpoint && isInFile ? firstWide : checkpoint.firstWide
  }
}
