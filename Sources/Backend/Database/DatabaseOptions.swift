// How to open a database. The defaults are right for a server on a local file system.

import Glibc

/// How to open a database. The defaults suit a file on a local file system.
public struct DatabaseOptions: Sendable {
  /// Bytes per page, a power of two from 512 to 65,536. Counts only when the file is created.
  public var pageSize = 4096
  /// At most this many readers at once. Each takes 128 bytes while it is open, and every update looks at all of them.
  public var readersMax = 1 << 20
  /// What the file can grow to, bytes. Address space is reserved for it, all at once while the process has plenty.
  public var reservation: UInt64 = 1 << 40
  /// Create the file where there is none.
  public var create = true
  /// The file is known to hold a database: one that is missing or empty was lost, and is not made anew.
  package var mustExist = false
  /// Look without touching: nothing is written, not even what opening after a crash would, and `write` and `checkpoint`
  /// throw `latched`. Several programs may look at a file at once, none while it is open for writing.
  public var readOnly = false
  /// Compare a page's checksum when it is first read after opening. Off: only `check` and edits do.
  public var verifiesReads = true
  /// Let the writer order memory for all readers (`membarrier`). Off: each pin pays for a fence. For comparison.
  public var membarrier = true
  /// Keep the file in the page cache in pieces of 2 MiB, which the kernel maps as huge pages: random gets take 15–30 % less
  /// time. On ext4 a durable commit of few pages pays for it: each call walks all 512 blocks of the piece it writes to.
  public var hugePages = true
  /// Free space that the file may grow by for speed, as a part of the data. Only large updates all over a large database, with syncs
  /// between them, make it grow so: they become about twice as fast. With 0 it grows only when it has no free page.
  public var slack = 1.0

  /// Guess where records lie (`RecordHints`). Off: for comparison.
  package var guessesRecords = true

  /// Told what kept `close`, or letting go of the database, from making the last updates durable: they are lost. Also told
  /// `inUse` where `close` was called inside an update: that did nothing. Prints to standard error where nothing else is set.
  public var closeFailed: @Sendable (DatabaseError) -> Void = { error in
    let what = if case .inUse = error { "still open" } else { "updates since the last sync are lost" }
    var line = "needletail: \(what): \(error)\n"
    _ = line.withUTF8 { write(STDERR_FILENO, $0.baseAddress, $0.count) }
  }
  /// Changed pages that a batch keeps in memory: the rest of a large one goes to the file before it is published.
  package var batchBytes = 32 << 20
  /// Off for owners that have a log of their own, and must not write after an error of it.
  package var savesAtClose = true

  /// The defaults.
  public init() {}
}
