// backup, compact, restore: copies of a database file.

import Glibc
import NeedletailBackend
import NeedletailSystem
import NeedletailDumps
import NeedletailMVCC
import NeedletailMember
import NeedletailSnapshot

extension DatabaseCommand {
  static let backup = DatabaseCommand(
    name: "backup", usage: "PATH FILE [--allow-incomplete] [--skip-damaged]",
    summary: "Writes a snapshot file of a database",
    details: """
      FILE is compressed and checksummed (docs/internals/format-snapshot.md). It is written atomically and replaces an
      existing file, unless that is a Needletail or LMDB database. Inspect it with needletailctl snapshot status.
      Restore it with needletailctl snapshot restore for a server, or with needletail db restore for a database file.
      If FILE is -, the snapshot goes to standard output, and the summary to standard error.
      Back up a running server with needletailctl snapshot save. After a crash, a server's latest writes are only in
      its write-ahead log. The command then fails and keeps an earlier FILE, unless you give --allow-incomplete.
      A corrupt or unreadable page fails the command. With --skip-damaged, the command saves all other pages and lists
      the skipped ones. This temporarily needs disk space for a second copy next to FILE, unless PATH has an old format.
      """,
    flags: [.allowIncompleteBackup, .skipDamaged]
  ) { line throws(Failure) in
    try line.expect(2)
    let file = try file(in: line.arguments[0])
    do { try OfflineCopy(of: file)?.requireMember() } catch { throw .failed("\(error)") }
    let output = try BackupOutput(line.arguments[1])
    if line.isOn(.skipDamaged) { return try salvage(file, to: output) }
    let source = try entries(of: file)
    defer { source.close() }
    try requireData(in: source)
    let applied = source.header.words[StoreWord.appliedIndex]
    try checkComplete(file, applied: applied, acceptsLoss: line.isOn(.allowIncompleteBackup))
    output.report(try output.save(source).summary)
  }

  private struct BackupOutput {
    /// Nil for standard output.
    let path: String?

    init(_ argument: String) throws(Failure) {
      path = argument == "-" ? nil : argument
      guard path == nil else { return }
      if let objection = AtomicFile.objectionToStandardOutput { throw .usage(objection) }
      // The signal would leave the temporary database of --skip-damaged behind.
      signal(SIGPIPE, SIG_IGN)
    }

    typealias Saved = (header: SnapshotHeader, summary: String)

    func save(_ source: some EntrySource) throws(Failure) -> Saved {
      try save { (show) throws(SnapshotError) in
        try source.backup(to: path, prepare: StoreFields.prepare, progress: show)
      }
    }

    func save(_ salvage: Salvage) throws(Failure) -> Saved {
      try save { (show) throws(SnapshotError) in
        try salvage.backup(to: path, prepare: StoreFields.prepare, progress: show)
      }
    }

    private func save(
      with write: (_ progress: @escaping (SnapshotProgress) -> Bool) throws(SnapshotError) -> SnapshotHeader
    ) throws(Failure) -> Saved {
      let bar = ProgressLine("backed up")
      defer { bar.end() }
      var bytes: UInt64 = 0
      do {
        let header = try write {
          bytes = $0.bytes
          return bar.show($0)
        }
        return (header, "\(path ?? "standard output"): \(header.entries) entries, \(bytes) bytes")
      } catch { throw .failed(AtomicFile.message(for: error)) }
    }

    func report(_ line: String) { if path == nil { printError(line) } else { print(line) } }
  }

  private static func salvage(_ file: String, to output: BackupOutput) throws(Failure) {
    let options = reading(immutable: true)
    let old: OldEntries?
    do { old = try OldEntries(file, skipsDamage: true) } catch { throw failure(error, opening: file, options) }
    if let old {
      defer { old.close() }
      try requireData(in: old)
      return try report(output.save(old), of: file, losses: old.losses, to: output)
    }
    if let source = try? entries(of: file, immutable: true) {
      defer { source.close() }
      try requireData(in: source)
    }
    let salvage: Salvage
    do { salvage = try Salvage(file) } catch { throw failure(error, opening: file, options) }
    let saved = try output.save(salvage)
    try report(saved, of: file, losses: salvage.losses, to: output)
  }

  private static func report(
    _ saved: BackupOutput.Saved, of file: String, losses: [Salvage.Loss], to output: BackupOutput
  ) throws(Failure) {
    try checkComplete(file, applied: saved.header.store.index, acceptsLoss: true)
    for loss in losses {
      let entries = loss.entries == 1 ? "1 entry" : "\(loss.entries) entries"
      let page = loss.page == 0 ? "" : " page \(loss.page):"
      output.report("skipped\(page) \(entries) of tree \(title(ofStored: loss.tree)): \(loss.why.escapingControls)")
    }
    let missing = losses.reduce(0) { $0 &+ $1.entries }
    output.report("\(saved.summary); \(missing) entries skipped")
  }

  static let compact = DatabaseCommand(
    name: "compact", usage: "PATH OUTPUT [--page-size N] [--compress | --decompress] [--tree NAME]…",
    summary: "Writes a compacted copy without free pages",
    details: """
      OUTPUT is a new database file with the contents of PATH. It must not exist, and is written atomically.
      To use it for a stopped server, move it to member/db in the data directory and leave the WAL as it is.
      OUTPUT always has the current format, so this also converts a file of an earlier release. Only OUTPUT needs space.

      --compress makes every tree that has values a compressed tree, and trains a new dictionary for one that already is.
      Python and typed tables read such a tree as before. C programs must pass NT_COMPRESSED, and Swift's Tree cannot read it.
      --decompress makes the trees plain again. Neither works on a server's database. With either, a PATH of an earlier
      release also needs space for a temporary copy.
      """,
    flags: [pageSizeFlag, .compress, .decompress, .onlyTree]
  ) { line throws(Failure) in
    try line.expect(2)
    try requireFile(line.arguments[1])
    let pageSize = try line.pageSize(pageSizeFlag)
    let recodes = line.isOn(.compress) || line.isOn(.decompress)
    if line.isOn(.compress), line.isOn(.decompress) { throw .usage("give either --compress or --decompress") }
    if line[.onlyTree] != nil, !recodes { throw .usage("--tree needs --compress or --decompress") }
    let (file, output, bar) = (try file(in: line.arguments[0]), line.arguments[1], ProgressLine("compacted"))
    let pinned = recodes ? try embeddedEntries(of: file) : nil
    let source: any EntrySource = if let pinned { pinned } else { try entries(of: file) }
    defer { source.close() }
    var only: Set<[UInt8]> = []
    if let pinned {
      for name in line.all(.onlyTree) { only.insert(Array(try tree(named: name, line, in: pinned).utf8)) }
    }
    defer { bar.end() }
    do throws(SnapshotError) {
      if let pinned {
        let compresses = { (tree: String) in
          only.isEmpty || only.contains(Array(tree.utf8)) ? line.isOn(.compress) : nil
        }
        try pinned.recode(to: output, pageSize: pageSize, compresses: compresses, progress: { bar.show($0) })
      } else {
        try source.compact(to: output, pageSize: pageSize) { bar.show($0) }
      }
    } catch {
      throw failure(error, compactingTo: output)
    }
    bar.end()
    print("\(output): \(size(output)) bytes, was \(size(file))")
  }

  /// Unlike `entries`, this can find trees by their names.
  private static func embeddedEntries(of file: String) throws(Failure) -> PinnedEntries {
    let database = try open(file: file, reading())
    let source: PinnedEntries
    do { source = try PinnedEntries(database, closesDatabase: true) } catch { throw .failed("\(error)") }
    // The public API cannot set user words.
    guard source.header.words.allSatisfy({ $0 == 0 }) else {
      throw .failed("\(file) is a server's database, and the server does not use compressed trees")
    }
    return source
  }

  /// The tree that `--tree` names.
  private static func tree(named name: String, _ line: Line, in source: PinnedEntries) throws(Failure) -> String {
    do throws(SnapshotError) {
      guard let tree = UserTree.all(named: name, among: try source.treeNames()).first?.tree else {
        throw .database(.noSuchTree(name))
      }
      if line.isOn(.decompress) { return tree }
      if try source.canCompress(tree) { return tree }
    } catch { throw .failed("\(error)") }
    throw .failed("the tree '\(name)' has no values to compress: it is empty, an index, or a database with duplicates")
  }

  private static func failure(_ error: SnapshotError, compactingTo output: String) -> Failure {
    guard case .database(.corrupt) = error else { return .failed("cannot write \(output): \(error)") }
    return .failed("\(error). Save the intact pages with needletail db backup --skip-damaged, and restore them")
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
    try requireFile(line.arguments[1])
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
  static func requireData(in source: some EntrySource) throws(Failure) {
    do { try OfflineCopy(of: source.path)?.requireData(in: source) } catch { throw .failed("\(error)") }
  }

  static func requireFile(_ output: String) throws(Failure) {
    if output == "-" { throw .usage("a database cannot be written to standard output: name a file") }
  }

  /// Fails if a copy of a server's database lacks entries of its log, unless `acceptsLoss`.
  static func checkComplete(_ file: String, applied: UInt64, acceptsLoss: Bool) throws(Failure) {
    guard let copy = OfflineCopy(of: file) else { return }
    let shortfall = copy.shortfall(applied: applied)
    if let shortfall, !acceptsLoss { throw .failed("\(shortfall) To save it as it is, add --allow-incomplete") }
    guard shortfall != nil || copy.hasPeers else { return }
    let peers = " Other members may have acknowledged later writes that this member has not received."
    printError("warning: \(shortfall ?? "the copy ends with log entry \(applied).")\(copy.hasPeers ? peers : "")")
  }
}

extension Flag {
  fileprivate static let compress = Flag("compress", isSwitch: true, "compress the values of the trees")
  fileprivate static let decompress = Flag("decompress", isSwitch: true, "store the values of the trees uncompressed")
  fileprivate static let onlyTree = Flag("tree", "compress or decompress only this tree; may be repeated")
  fileprivate static let skipDamaged = Flag(
    "skip-damaged", isSwitch: true, "skip corrupt or unreadable pages, and list them; implies --allow-incomplete")
  fileprivate static let allowIncompleteBackup = Flag(
    "allow-incomplete", isSwitch: true, "save the database even if it lacks writes that are in the write-ahead log")
}
