// backup, compact, restore: copies of a database file.

import Glibc
import NeedletailBackend
import NeedletailDumps
import NeedletailMember
import NeedletailSnapshot

extension DatabaseCommand {
  static let backup = DatabaseCommand(
    name: "backup", usage: "PATH FILE [--skip-damaged]", summary: "Writes a snapshot file of a database",
    details: """
      FILE is compressed and checksummed (docs/internals/format-snapshot.md). It is written atomically and replaces an
      existing file, unless that is a Needletail or LMDB database. Inspect it with needletailctl snapshot status.
      Restore it with needletailctl snapshot restore for a server, or with needletail db restore for a database file.
      Back up a running server with needletailctl snapshot save. For a data directory, the command reports the log
      entries that the file lacks.
      A corrupt or unreadable page fails the command. With --skip-damaged, the command saves all other pages and lists
      the skipped ones. This temporarily needs disk space for a second copy next to FILE.
      """,
    flags: [.skipDamaged]
  ) { line throws(Failure) in
    try line.expect(2)
    let file = try file(in: line.arguments[0])
    do { try OfflineCopy(of: file)?.requireMember() } catch { throw .failed("\(error)") }
    if line.isOn(.skipDamaged) { return try salvage(line.arguments[0], to: line.arguments[1]) }
    let database = try open(line.arguments[0])
    defer { database.close() }
    try requireData(in: database, line.arguments[0])
    let bar = ProgressLine("backed up")
    let stream: SnapshotStream
    let header: SnapshotHeader
    do throws(SnapshotError) {
      stream = try SnapshotStream(database, prepare: StoreFields.prepare)
      header = try stream.save(to: line.arguments[1]) { bar.show($0) }
    } catch { throw .failed(AtomicFile.message(for: error)) }
    bar.end()
    warnOfMissingWrites(line.arguments[0], applied: header.store.index)
    print("\(line.arguments[1]): \(header.entries) entries, \(stream.progress.bytes) bytes")
  }

  private static func salvage(_ path: String, to output: String) throws(Failure) {
    let bar = ProgressLine("backed up")
    if let database = try? open(path, immutable: true) {
      defer { database.close() }
      try requireData(in: database, path)
    }
    let salvage: Salvage
    let header: SnapshotHeader
    let file = try file(in: path)
    var options = DatabaseOptions()
    (options.readOnly, options.immutable) = (true, true)
    do { salvage = try Salvage(file) } catch { throw failure(error, opening: file, options) }
    do {
      header = try salvage.backup(to: output, prepare: StoreFields.prepare) { bar.show($0) }
    } catch { throw .failed(AtomicFile.message(for: error)) }
    bar.end()
    warnOfMissingWrites(path, applied: header.store.index)
    for loss in salvage.losses {
      let entries = loss.entries == 1 ? "1 entry" : "\(loss.entries) entries"
      print("skipped page \(loss.page): \(entries) of tree \(DatabaseKind.title(of: loss.tree)): \(loss.why)")
    }
    let missing = salvage.losses.reduce(0) { $0 &+ $1.entries }
    print("\(output): \(header.entries) entries, \(size(output)) bytes; \(missing) entries skipped")
  }

  static let compact = DatabaseCommand(
    name: "compact", usage: "PATH OUTPUT [--page-size N]", summary: "Writes a compacted copy without free pages",
    details: """
      OUTPUT is a new database file with the contents of PATH. It must not exist, and is written atomically.
      To use it for a stopped server, move it to member/db in the data directory and leave the WAL as it is.
      """,
    flags: [pageSizeFlag]
  ) { line throws(Failure) in
    try line.expect(2)
    let pageSize = try line.pageSize(pageSizeFlag)
    let database = try open(line.arguments[0])
    defer { database.close() }
    let bar = ProgressLine("compacted")
    do { try database.compact(to: line.arguments[1], pageSize: pageSize) { bar.show($0) } } catch {
      throw .failed("\(error)")
    }
    bar.end()
    print("\(line.arguments[1]): \(size(line.arguments[1])) bytes, was \(database.statistics.fileBytes)")
  }

  static let restore = DatabaseCommand(
    name: "restore", usage: "SNAPSHOT OUTPUT [--page-size N]", summary: "Creates a database file from a snapshot file",
    details: """
      OUTPUT must not exist. It is created only if the whole snapshot passes verification. To create a data directory
      for a server, use needletailctl snapshot restore.
      """,
    flags: [pageSizeFlag]
  ) { line throws(Failure) in
    try line.expect(2)
    let pageSize = try line.pageSize(pageSizeFlag)
    let bar = ProgressLine("restored")
    let header: SnapshotHeader
    do {
      header = try Database.restore(
        line.arguments[0], to: line.arguments[1], pageSize: pageSize, progress: { bar.show($0) },
        check: StoreValidator.entryCheck
      ) { $0.words }
    } catch { throw .failed("\(error)") }
    bar.end()
    print("\(line.arguments[1]): \(header.entries) entries, \(size(line.arguments[1])) bytes")
  }

  private static func size(_ path: String) -> UInt64 {
    var status = stat()
    return stat(path, &status) == 0 ? UInt64(status.st_size) : 0
  }

  /// Rejects the placeholder database of an unfinished rescue, which would look like an intact, empty store.
  static func requireData(in database: Database, _ path: String) throws(Failure) {
    let file = try file(in: path)
    do { try OfflineCopy(of: file)?.requireData(in: database) } catch { throw .failed("\(error)") }
  }

  private static func warnOfMissingWrites(_ path: String, applied: UInt64) {
    guard let file = try? file(in: path), let warning = OfflineCopy(of: file)?.warning(applied: applied) else { return }
    printError("warning: " + warning)
  }
}

extension Flag {
  fileprivate static let skipDamaged = Flag(
    "skip-damaged", isSwitch: true, "skip corrupt or unreadable pages, and list them")
}
