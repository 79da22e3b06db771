// import, export: data from and to LMDB, in mdb_dump's text format.

import Glibc
import NeedletailBackend
import NeedletailDumps

extension DatabaseCommand {
  static let importDump = DatabaseCommand(
    name: "import", usage: "FILE [--allow-incomplete] < DUMP",
    summary: "Loads the output of LMDB's mdb_dump into a database file",
    details: """
      Reads standard input. Each named database becomes a tree, and the unnamed database becomes the tree "default".

        mdb_dump DIR | needletail db import FILE                       the unnamed database
        mdb_dump -a DIR | needletail db import FILE                    all named databases
        (mdb_dump DIR; mdb_dump -a DIR) | needletail db import FILE    both

      A missing FILE is created, with its directory. Otherwise the entries are added, and replace those with the same key.
      The import is atomic: if it fails, nothing changes. FILE must not be a server's database.
      A FILE of an earlier release is converted first, and stays converted if the import fails.
      Named databases may have dupsort, integerkey and integerdup. Databases with reversekey or reversedup are rejected.
      Avoid mdb_dump -p: some versions do not escape backslashes, which makes the dump ambiguous.
      The import fails if the dump is ambiguous, or has only the names of its databases.
      """,
    flags: [.allowIncompleteImport]
  ) { line throws(Failure) in
    try line.expect(1)
    guard isatty(STDIN_FILENO) == 0 else { throw .usage("standard input is a terminal: pipe mdb_dump's output to it") }
    let path = line.arguments[0]
    try requireFile(path)
    let bar = ProgressLine("imported")
    var job = DumpImport(DumpReader(read: readInput)) { bar.show(entries: $0) }
    let acceptsLoss = line.isOn(.allowIncompleteImport)
    try reportingErrors(bar) { try ImportTarget.with(path) { try job.run(into: $0, acceptsLoss: acceptsLoss) } }
    for loss in job.losses { printError("warning: " + loss) }
    print("\(path): \(job.entries) entries imported")
  }

  static let exportDump = DatabaseCommand(
    name: "export", usage: "PATH [--tree NAME] [--print]", summary: "Prints a database as input for LMDB's mdb_load",
    details: """
      Each tree becomes a named database, and the tree "default" becomes the unnamed database.

        mkdir DIR && needletail db export FILE | mdb_load DIR

      The dump sets a map size that is large enough for its data. Nothing is printed if LMDB cannot store the data:
      its keys, names and duplicates have at most 511 bytes.
      To move a server's data to etcd, use needletailctl snapshot export.
      """,
    flags: [.tree, .print]
  ) { line throws(Failure) in
    try line.expect(1)
    guard line.all(.tree).count <= 1 else { throw .usage("--tree selects one tree: run the command once for each") }
    let file = try file(in: line.arguments[0])
    try reportingErrors {
      if let old = try OldDatabase(path: file) {
        defer { old.close() }
        guard old.hasPackedTrees else { return try export(old, line) }
      }
      let database = try open(file: file, reading())
      defer { database.close() }
      var reader = try Reader(database: database, checks: .entries)
      try export(reader.begin(), line)
    }
  }

  private static func export(_ trees: borrowing some NamedTrees & ~Copyable & ~Escapable, _ line: Line) throws {
    let (checking, bar) = (ProgressLine("checked"), ProgressLine("exported"))
    defer { for line in [checking, bar] { line.end() } }
    let job = try DumpExport(trees, only: line[.tree]) { checking.show(entries: $0) }
    checking.end()
    var writer = DumpWriter(encoding: line.isOn(.print) ? .print : .bytevalue, mapSize: job.mapSize, write: writeOutput)
    try job.write(trees, to: &writer) { bar.show(entries: $0, of: job.entries) }
  }

  /// Ends the progress lines first, so that an error starts on a line of its own.
  private static func reportingErrors(_ bars: ProgressLine..., body: () throws -> Void) throws(Failure) {
    defer { for bar in bars { bar.end() } }
    do { try body() } catch { throw error as? Failure ?? .failed("\(error)") }
  }

  private static func readInput() throws(DumpError) -> [UInt8] {
    var chunk = [UInt8](repeating: 0, count: 1 << 16)
    while true {
      let count = read(STDIN_FILENO, &chunk, chunk.count)
      if count >= 0 {
        chunk.removeLast(chunk.count - count)
        return chunk
      }
      guard errno == EINTR else { throw DumpError("read standard input: \(String(cString: strerror(errno)))") }
    }
  }

  private static func writeOutput(_ bytes: [UInt8]) throws(DumpError) {
    var rest = bytes[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes { write(STDOUT_FILENO, $0.baseAddress, $0.count) }
      if count >= 0 {
        rest = rest.dropFirst(count)
      } else if errno == EPIPE {
        // SIGPIPE is ignored. Exit as quietly as the signal would.
        exit(128 + SIGPIPE)
      } else if errno != EINTR {
        throw DumpError("write standard output: \(String(cString: strerror(errno)))")
      }
    }
  }
}

extension Flag {
  fileprivate static let allowIncompleteImport = Flag(
    "allow-incomplete", isSwitch: true, "import the dump even if data seems to be missing or altered")
  fileprivate static let tree = Flag("tree", "export only this tree")
  fileprivate static let print = Flag(
    "print", isSwitch: true, "write printable characters as text instead of hexadecimal, like mdb_dump -p")
}
