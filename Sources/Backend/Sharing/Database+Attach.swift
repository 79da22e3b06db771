// Deciding whether an open participates in sharing, and what it starts from if it does.

import Glibc
import Synchronization

extension Database {
  /// Opens the file, and joins its participants if it is to be shared. A returned participant holds the attach lock.
  static func openFile(
    _ path: String, _ options: DatabaseOptions, _ inherited: InheritedFiles?
  ) throws(DatabaseError) -> (FilePageStore, Participant?) {
    let requested = options.requestedMode
    guard requested == .reader || requested == .sharedReader else {
      return try openFile(path, as: requested, options, inherited)
    }
    if requested == .reader, !FileLock.requiresSharing(path) {
      do { return try openFile(path, as: .reader, options, inherited) } catch {
        // A writer may have begun to share the file meanwhile.
        guard case .inUse = error, FileLock.requiresSharing(path) else { throw error }
      }
    }
    do { return try openFile(path, as: .sharedReader, options, inherited) } catch {
      if options.mustParticipate { throw error }
      switch error {
      case .io(_, EACCES, _), .io(_, EPERM, _), .io(_, EROFS, _), .noSpace: break
      case .sharingUnsupported where requested == .reader: break
      default: throw error
      }
      // This reader cannot pin through PATH-shm, so open the file unshared, which excludes writers. That is necessary
      // even on a read-only mount, because the file may be writable through another mount.
      let opened = try openFile(path, as: .reader, options, inherited)
      if case .io(_, EROFS, _) = error { return opened }
      if requested == .sharedReader {
        options.warn(
          "no process can write to \(path) until this reader closes it, because the reader cannot use the -shm file "
            + "(\(error)). To read beside writers, give this user write access to that file")
      }
      return opened
    }
  }

  private static func openFile(
    _ path: String, as mode: AccessMode, _ options: DatabaseOptions, _ inherited: InheritedFiles?
  ) throws(DatabaseError) -> (FilePageStore, Participant?) {
    var participant: Participant?
    var hugePages = options.hugePages ? HugePages.processSetting : .never
    func attach(descriptor: Int32, lock: FileLock) throws(DatabaseError) -> Bool {
      participant = try Participant.attach(
        path, descriptor: descriptor, lock: lock, isWriter: mode.isSoleWriter,
        mayFormat: !mode.isReadOnly && !options.mustExist,
        inherited: inherited)
      guard let shared = participant?.memory[.hugePages] else { return false }
      // Readers follow the writer, because it has to write into the folios that they create.
      if mode.isSoleWriter { shared.relaxed = hugePages.word }
      if hugePages == .auto { hugePages = HugePages.Setting(word: shared.relaxed) }
      return true
    }
    do throws(DatabaseError) {
      let store = try FilePageStore.open(
        path, as: mode, options, hugePages: hugePages, inherited: inherited, locking: mode.isShared ? attach : nil)
      return (store, participant)
    } catch {
      participant?.abandon()
      throw error
    }
  }

  /// Returns the state at which a participant opens. A reader that joins other participants takes it from shared
  /// memory, because the writer may be rewriting the meta and bitmap pages.
  static func recover(
    _ store: any PageStore, path: String, as participant: Participant, follows: Bool
  ) throws(DatabaseError) -> Recovered {
    let memory = participant.memory
    if participant.isFirst { return try recover(store, path: path) }
    guard follows else { return try recover(store, path: path, beside: memory) }
    let exported = memory.exported
    let geometry = try PageGeometry(pageSize: Int(truncatingIfNeeded: memory[.pageSize].relaxed))
    var meta = Meta(checkpoint: 0, transaction: exported.transaction, pages: 0, storeID: memory[.storeID].relaxed)
    meta.words = UserWords { exported.words[$0] }
    return Recovered(checkpoint: meta, slot: 0, geometry: geometry, free: FreeSpace(geometry: geometry, pages: 0))
  }

  /// For a writer that starts while other participants have the file open.
  static func recover(_ store: any PageStore, path: String, beside memory: SharedMemory) throws(DatabaseError)
    -> Recovered
  {
    let exported = memory.exported
    let opened = try recover(store, path: path, exported: mutant(.exportedLayoutIgnored) ? nil : exported)
    // Another store ID, or a checkpoint far behind the export, means that the file was overwritten in place. The margin
    // allows for a corrupt newest meta page, which loses at most one range of transactions.
    guard opened.meta.storeID == memory[.storeID].relaxed,
      exported.transaction < opened.meta.transaction + 2 * transactionsPerOpen
    else { throw .overwritten(path: path) }
    return opened
  }

  /// Completes the blank shared memory of the first participant.
  func exportCheckpoint(to participant: Participant) {
    participant.memory[.pageSize].relaxed = UInt64(geometry.pageSize)
    participant.memory[.synced].relaxed = writer.checkpoints.durable
    let exporter = Exporter(participant)
    exporter.export(Export(readers.current, &space))
    exporter.report(livePages: space.livePages, writer.reclaimer, pins: writer.sharedPins)
    // Store the ID last, because a nonzero ID shows that the shared memory is complete.
    participant.memory[.storeID].pointee.store(storeID, ordering: .releasing)
  }
}

extension Descriptor.Summary {
  /// The first wide group for a writer that restarts at `checkpoint`. Beyond the checkpoint's end, the file must keep
  /// the exported layout. Otherwise bitmap pages would overwrite values that readers still see.
  func firstWide(after checkpoint: Meta, pageSize: Int, fileSize: UInt64) -> Int? {
    let starts = [checkpoint.firstWide, firstWide].map { $0.map { $0 * FileLayout.groupPages(pageSize: pageSize) } }
    let keepsCheckpoint = starts.allSatisfy { Int(checkpoint.pages) <= $0 ?? .max }
    let isInFile = starts[1] ?? 0 < Int(fileSize) / pageSize
    return keepsCheckpoint && isInFile ? firstWide : checkpoint.firstWide
  }
}
