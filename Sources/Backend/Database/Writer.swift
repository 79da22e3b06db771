// The state of a database that the writer lock guards.

extension Database {
  /// Functions take a `Writer` as `inout` even to read it, because borrowing it from `Database` would copy it.
  struct Writer {
    enum BatchPhase {
      case closed, open, spilled
    }

    /// The snapshot that the next update and the next checkpoint build on. See `Database+Visibility`.
    var newest: SnapshotPointer
    var hidden: HiddenSnapshot?
    var published: PublishedPages
    var batchPhase = BatchPhase.closed
    /// Whether a checkpoint has begun since pages were last allocated.
    var hasCheckpointBegun = false
    /// See `markAppendOnly`.
    var appendOnlyTree: TreeID?
    var reclaimer = Reclaimer()
    var snapshots: SnapshotPool
    /// The pinned transactions as of the last `findPinnedEpochs`.
    var epochs = PinnedEpochs()
    /// What that call found in each slot of the reader table, in the writer's own pins and in shared memory.
    var readerPins: [UInt64] = []
    var ownPins = InlineArray<4, UInt64>(repeating: ReaderTable.idle)
    var sharedPins: [SlotPin] = []
    /// Whether a snapshot has been published since that call.
    var needsBarrier = true
    var names: TreeNames
    var checkpoints: CheckpointState
    var unsynced: UnsyncedState
    /// The checkpoint that was found on opening, until `settle` has made it safe to write.
    var unsettled: Meta?
    /// Why writes are rejected, if they are.
    var latch: DatabaseError?
    var isClosed = false
    /// The last transaction whose snapshot refers to a previous mapping of the file.
    var lastWithOldMapping: UInt64 = 0
    var statistics = DatabaseStatistics()
    /// Set when the writer of a shared database has completed `settle`.
    var exporter: Exporter?
    var turn = TurnState()
    /// Whether the thread of `BackgroundSync` is going to look at the published snapshot again.
    var hasSyncThread = false

    var newestTransaction: UInt64 { mutating get { newest.pointee.transaction.load(ordering: .relaxed) } }

    @inline(__always) mutating func checkWritable() throws(DatabaseError) {
      if isClosed { throw .closed }
      if let latch { throw latch }
    }

    /// Rejects all further writes. After an I/O error the disk's state is unknown until the file is reopened.
    mutating func fail(_ error: DatabaseError) { latch = latch ?? .latched(cause: error.description) }
  }
}
