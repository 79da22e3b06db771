// The options of `Database.open`.

import Glibc
import NeedletailSystem

/// Options for opening a database. The defaults suit a local file system.
public struct DatabaseOptions: Sendable {
  /// The page size in bytes, a power of two from 512 to 65,536. Applies only when the file is created.
  public var pageSize = 4096
  /// The maximum number of readers. Each open reader uses about 4 KiB, and every update scans all open readers.
  public var readersMax = 1 << 20
  /// The maximum file size in bytes. This much address space is reserved on open, unless the process is short of it.
  public var reservation: UInt64 = 1 << 40
  /// Whether to create the file if it does not exist.
  public var create = true
  /// The file is known to hold a database. A missing or empty file is then an error, and is not created.
  package var mustExist = false
  /// Opens the file without ever writing to it, not even for crash recovery. `update` and `sync` throw `readOnly`.
  /// Several processes can open a file read-only at once. They exclude writers, unless the file is `shared`.
  public var readOnly = false
  /// Whether other processes on this host may read the file while one process writes it.
  ///
  /// The writer must set this option. A `readOnly` open joins a file that is already shared even without the option. If
  /// a `readOnly` open sets it, a writer can also start later. The processes coordinate through a second file, whose
  /// name ends in `-shm`. On a network file system, opening throws `sharingUnsupported`.
  public var shared = false
  /// A reader that cannot use the `-shm` file fails, instead of opening the file unshared and excluding writers.
  package var mustParticipate = false
  /// Whether a reader keeps its file until the one that has taken the path opens. A trial open can delay a server's start.
  package var triesReplacement = true
  /// A writer keeps the last writer's `SharedStatus`, unless it rolls back the snapshot that readers see.
  package var keepsSharedStatus = false
  /// Whether other opens of the file, in any process on this host, may also write. Implies `shared`.
  ///
  /// An update waits while another process has an update open. Updates that are not durable are synced in the
  /// background within a second, and at once when another process waits. Opening and reading do not change the file. An
  /// update throws `inUse` while the file is open `immutable`, or is open for writing without this option.
  public var takesTurns = false
  /// Opens the file read-only and excludes all writers, even if the file is `shared`. Unlike other opens, it keeps
  /// its file when another one takes the path.
  public var immutable = false
  /// How long a published update may wait before a background thread starts to sync it. This bounds what a failure
  /// of the machine can lose.
  ///
  /// The default is one second. With nil, a sole writer's published updates become durable only at a `sync`, a durable
  /// update or `close`. A writer that takes turns never waits for more than a second. If the interval is not positive,
  /// opening throws `invalidSyncInterval`.
  public var syncInterval: Duration? = .seconds(1)
  /// Whether to verify a page on its first read after opening. If false, only `check` and edits verify it, so a read
  /// can return corrupt data, or old data after the disk has lost a write.
  public var verifiesReads = true
  /// Whether the writer issues the `membarrier` system call on behalf of all readers. If false, each read transaction
  /// executes a memory fence instead. Intended for benchmarks.
  public var membarrier = true
  /// Whether to cache the file in huge pages of 2 MiB where they suit the kernel and the file system: on XFS from Linux
  /// 6.6, and on ext4 from 6.16. They speed up random gets. On ext4 they slow down small durable commits, because each
  /// write visits all 512 blocks of its huge page. Later readers follow a writer that does not take turns.
  public var hugePages = true
  /// Whether reads that keep missing the page cache make the engine read the rest of the file in the background, if it fits
  /// in memory. If false, only scans read ahead, and a file that gets load page by page has no huge pages.
  public var warmsCache = true
  /// The free space that the file may add to speed up writes, as a fraction of the live data. Only large, scattered
  /// updates to a large database, with syncs between them, cause this growth. With 0, the file grows only when it has
  /// no free page.
  public var slack = 1.0
  /// The most memory in bytes that an update uses for its changes. A larger update writes some of them to the file
  /// early, and stays atomic. More memory speeds up a large update with scattered keys.
  ///
  /// Nil means 200 MiB, or an eighth of the process's memory limit if that is less. Less than 1 MiB counts as 1 MiB.
  public var updateMemory: Int?

  /// Called with the error when closing or releasing the database fails to make the last updates durable. Those updates
  /// may be lost. Also called with `insideUpdate` when `close` is called inside an update, which leaves the database
  /// open. The default prints to standard error.
  public var closeFailed: @Sendable (DatabaseError) -> Void = { error in
    let what = error == .insideUpdate ? "still open" : "updates since the last sync may be lost"
    printWarning("\(what): \(error)")
  }
  /// Called if a shared read-only open cannot use the `-shm` file, and so excludes writers. Also called, once, if the path
  /// comes to name a file that does not open, if a read-only open has to copy a file of an earlier release, or if an open
  /// ignores unsynced commits that are incomplete. The default prints to standard error.
  public var warn: @Sendable (String) -> Void = { printWarning($0) }
  /// Whether a file of an older version is converted, or copied for a reader. If false, opening it throws `oldFormat`.
  package var converts = true
  /// Called on the opening thread while an old file is converted or copied: first with 0, then after about each MiB, and
  /// last with `total`. The new file is synced after that.
  package var conversionProgress: (@Sendable (_ entries: UInt64, _ total: UInt64) -> Void)?
  var conversionSystem = ConversionSystem()
  /// For a conversion's new file, which no other open sees until the conversion has synced it. So its writer syncs nothing,
  /// and begins no new range of transactions.
  var isCopy = false
  /// Replaces `updateMemory` with a fixed limit on the bytes of dirty pages.
  package var batchBytes: Int?
  /// The size of a step of a paced checkpoint. The kernel writes back whole folios, so only tests use a smaller one.
  package var regionBytes = 2 << 20
  /// Whether closing and process exit run a final checkpoint. A program with a write-ahead log turns this off, because
  /// it must not write after its log has failed.
  package var savesAtClose = true
  /// For the one large database of a server: even a small file grows by whole huge pages, under `ulimit -v` it
  /// reserves half of the limit, and a `StoreWindow` bounds its resident size.
  package var reservesAhead = false

  /// Creates the default options.
  public init() {}

  var requestedMode: AccessMode {
    if immutable { return .immutable }
    if readOnly { return shared || takesTurns ? .sharedReader : .reader }
    return takesTurns ? .turnWriter : shared ? .sharedWriter : .writer
  }
}

private func printWarning(_ message: String) {
  let line = "needletail: \(message)\n".systemBytes
  _ = write(STDERR_FILENO, line, line.count - 1)
}
