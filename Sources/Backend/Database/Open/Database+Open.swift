// Opening a database: lock and map the file (`openFile`), find its last checkpoint (`init`), and `start`.

extension Database {
  /// Opens the database file at `path`. By default, a missing file is created.
  ///
  /// The file is locked: a conflicting open, from this process or another, throws `inUse`. `DatabaseOptions.shared`
  /// admits readers beside a writer. After a crash, the database opens at its last checkpoint, which is the state saved
  /// by the last `sync`, durable update or `close`.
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
    let (store, participant) = try openFile(path, options, inherited)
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
    if participant == nil, inherited == nil { SharedFile.noteReplacement(of: path) }
    return database
  }

  /// The last step of opening: a writer completes recovery, and other processes are admitted.
  func start(from opened: Recovered) throws(DatabaseError) {
    if opened.isOtherMetaInvalid, mode.isSoleWriter, !mutant(.olderCheckpointTrusted) {
      try verifyFallbackCheckpoint()
    }
    if let participant = readers.participant, participant.isFirst { exportCheckpoint(to: participant) }
    readers.follower?.expectCopyUp()
    if mode.isReadOnly { writer.latch = .readOnly }
    // Claims a block of slots, which makes this process visible to `SharingReport`.
    if mode.follows { try makeReader().free() }
    if mode.isSoleWriter {
      writer.unsettled = opened.meta
      // On a full disk reads still work, and the first write tries again.
      do throws(DatabaseError) { try settle() } catch {
        guard case .noSpace = error else { throw error }
      }
    }
    readers.participant?.admitOthers()
    publishStatistics(&writer)
  }
}
