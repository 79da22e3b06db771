// Opening a database: lock and map the file (`openFile`), find its last commit (`init`), and `start`.

extension Database {
  /// Opens the database file at `path`. By default, a missing file is created.
  ///
  /// The file is locked: a conflicting open, from this process or another, throws `inUse`. `DatabaseOptions.shared`
  /// admits readers beside a writer. After its process has died, the database has every update that returned. After
  /// a power failure, it has at least the state saved by the last `sync`, durable update or `close`.
  ///
  /// A file in the format of an earlier release is converted, which takes time and space for a copy. A writer replaces the
  /// file, and other opens wait for that. A read-only open leaves it unchanged, and reads a temporary copy.
  public static func open(
    _ path: String, _ options: DatabaseOptions = DatabaseOptions()
  ) throws(DatabaseError) -> Database {
    try open(path, options, nil)
  }

  static func open(
    _ path: String, _ options: DatabaseOptions, _ inherited: InheritedFiles?
  ) throws(DatabaseError) -> Database {
    if let interval = options.syncInterval, interval <= .zero { throw .invalidSyncInterval(interval) }
    Forks.delay()
    defer { Forks.allow() }
    var conversion: ConversionReport?
    let (store, participant) = try openOrConvert(path, options, inherited, &conversion)
    let watch = PathWatch(path, store, participant, options, parents: inherited?.pathWatch)
    let database: Database
    do throws(DatabaseError) {
      database = try Database(
        store, participant, watch, path: path, mode: store.mode, options: options, savesAtClose: options.savesAtClose)
    } catch {
      participant?.abandon()
      store.close()
      throw error
    }
    database.conversion = conversion
    if participant == nil, inherited == nil, store.original == nil { SharedFile.noteReplacement(of: path) }
    return database
  }

  private static func openOrConvert(
    _ path: String, _ options: DatabaseOptions, _ inherited: InheritedFiles?, _ conversion: inout ConversionReport?
  ) throws(DatabaseError) -> (FilePageStore, Participant?) {
    if let copy = try inherited?.openCopy(path: path, options) { return (copy, nil) }
    for _ in 0..<FilePageStore.openAttemptsMax {
      do { return try openFile(path, options, inherited) } catch {
        guard case .oldFormat = error, options.converts, !options.mustParticipate else { throw error }
      }
      // After a wait for another conversion, the path names the new file.
      guard let old = try OldDatabase(path: path, as: options.requestedMode) else { continue }
      defer { old.close() }
      guard options.requestedMode.isReadOnly else {
        conversion = try Conversion.replace(old, options)
        continue
      }
      let copy = try CopiedFile.copy(old, options)
      options.warn(
        "\(path) has format version \(old.version), so each read-only open reads a temporary copy. To convert the file "
          + "for good, open it once for writing")
      return (copy, nil)
    }
    // Another process keeps replacing the file.
    throw .inUse(path: path)
  }

  /// The last step of opening: a writer completes recovery, and other processes are admitted.
  func start(from opened: Recovered) throws(DatabaseError) {
    if opened.isOtherMetaInvalid, mode.isSoleWriter, !mutant(.olderCheckpointTrusted) {
      try verifyFallbackCheckpoint()
    }
    opened.warning.map(options.warn)
    if let participant = readers.participant, participant.isFirst { exportCheckpoint(to: participant) }
    readers.follower?.expectCopyUp()
    if mode.isReadOnly { writer.latch = .readOnly }
    // Claims a block of slots, which makes this process visible to `SharingReport`.
    if mode.follows { try makeReader().free() }
    if mode.isSoleWriter, !options.isCopy {
      writer.unsettled = opened.checkpoint
      // On a full disk reads still work, and the first write tries again.
      do throws(DatabaseError) { try settle() } catch {
        guard case .noSpace = error else { throw error }
      }
    }
    readers.participant?.admitOthers()
    publishStatistics(&writer)
  }
}
