// get, import, export: keys and values as JSON lines, or in the text format of LMDB's mdb_dump.

import Glibc
import NeedletailBackend
import NeedletailDumps
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension DatabaseCommand {
  static let get = DatabaseCommand(
    name: "get", usage: "PATH KEY [--tree NAME] [--hex] [--json]", summary: "Prints the value of a key",
    details: """
        needletail db get app.ntdb anna --tree users

      The value is printed exactly, and a newline follows it only on a terminal. With duplicates, a newline follows each
      of the key's values. If the key does not exist, the exit status is 3.
      In a tree with integer keys, KEY is a decimal number. Without KEY, all of standard input is the key.
      For a stopped server, the command prints the key's current value.
      """,
    flags: [.treeToRead, .hexKey, .jsonEntry]
  ) { line throws(Failure) in
    let readsKey = line.arguments.count == 1 && isatty(STDIN_FILENO) == 0
    if !readsKey { try line.expect(2) }
    let text = readsKey ? try reportingErrors(body: keyFromInput) : Array(line.arguments[1].utf8)
    guard !text.isEmpty else { throw .usage(readsKey ? "arguments are missing" : "the key is empty") }
    let query = RecordQuery(
      tree: try tree(in: line), keys: .key(try bytes(of: text, line)), mayBeNumber: !line.isOn(.hexKey),
      form: line.isOn(.jsonEntry) ? .json : .values)
    guard try run(query, on: line.arguments[0]) > 0 else { throw .missing("the key does not exist") }
  }

  static let importDump = DatabaseCommand(
    name: "import", usage: "FILE [--tree NAME] [--allow-incomplete] < INPUT",
    summary: "Loads JSON lines or the output of LMDB's mdb_dump into a database file",
    details: """
      Reads standard input. Each JSON line is {"key": "...", "value": "..."}, or {"key64": "...", "value64": "..."} with
      base64. The lines may be in any order, and the last value of a key counts, unless the tree has duplicates.

        needletail db import FILE < records.jsonl                      into the tree "default"
        needletailctl dump | needletail db import FILE --tree NAME     a server's keys

      In a dump, each named database becomes a tree, and the unnamed database becomes the tree "default".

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
    flags: [.treeToWrite, .allowIncompleteImport]
  ) { line throws(Failure) in
    try line.expect(1)
    guard isatty(STDIN_FILENO) == 0 else {
      throw .usage("standard input is a terminal: pipe JSON lines or a dump to it")
    }
    let path = line.arguments[0]
    try requireFile(path)
    let bar = ProgressLine("imported")
    var job = DumpImport(RecordReader(read: readInput), into: try tree(in: line)) { bar.show(entries: $0) }
    let acceptsLoss = line.isOn(.allowIncompleteImport)
    try reportingErrors(bar) { try ImportTarget.with(path) { try job.run(into: $0, acceptsLoss: acceptsLoss) } }
    for loss in job.losses { printError("warning: " + loss) }
    print("\(path): \(job.entries) entries imported")
  }

  static let exportDump = DatabaseCommand(
    name: "export", usage: "PATH [--tree NAME] [--prefix P [--hex]] [--json | --print]",
    summary: "Prints a database as JSON lines, or as input for LMDB's mdb_load",
    details: """
        needletail db export FILE --json --prefix users/ | needletailctl load -
        mkdir DIR && needletail db export FILE | mdb_load DIR

      JSON lines hold one tree, so --json needs --tree if several have entries. For a stopped server, they hold the
      current keys and values. To move a server's data to etcd, use needletailctl snapshot export.

      In a dump, each tree becomes a named database, and the tree "default" becomes the unnamed database.
      The dump sets a map size that is large enough for its data. Nothing is printed if LMDB cannot store the data:
      its keys, names and duplicates have at most 511 bytes.
      """,
    flags: [.treeToExport, .prefix, .hexPrefix, .json, .print]
  ) { line throws(Failure) in
    try line.expect(1)
    if line.isOn(.json), line.isOn(.print) { throw .usage("give either --json or --print") }
    if line.isOn(.hexPrefix), line[.prefix] == nil { throw .usage("--hex needs --prefix") }
    guard line.all(.prefix).count <= 1 else {
      throw .usage("--prefix selects one prefix: run the command once for each")
    }
    let query = RecordQuery(
      tree: try tree(in: line), keys: .prefix(try bytes(of: Array((line[.prefix] ?? "").utf8), line)),
      form: line.isOn(.json) ? .json : .dump(line.isOn(.print) ? .print : .bytevalue))
    _ = try run(query, on: line.arguments[0])
  }

  private static func tree(in line: Line) throws(Failure) -> String? {
    guard line.all(.treeToRead).count <= 1 else {
      throw .usage("--tree selects one tree: run the command once for each")
    }
    return line[.treeToRead]
  }

  /// An argument cannot contain a zero byte or invalid UTF-8, so such keys need `--hex`.
  private static func bytes(of text: [UInt8], _ line: Line) throws(Failure) -> [UInt8] {
    guard line.isOn(.hexKey) else { return text }
    var digits = text
    guard let bytes = digits.withMutableBytes({ Hex.decode(inPlace: $0).map(Array.init) }) else {
      throw .usage("--hex expects pairs of hexadecimal digits")
    }
    return bytes
  }

  private static func keyFromInput() throws -> [UInt8] {
    try File<DumpError>.standardInput.readAll(mebibytes: 2 * DumpFormat.keyMax >> 20)
  }

  /// Returns the number of entries that the query has printed.
  private static func run(_ query: RecordQuery, on path: String) throws(Failure) -> UInt64 {
    let file = try file(in: path)
    func run(_ snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable, words: [UInt64]) throws -> UInt64 {
      guard words[StoreWord.format] != 0, query.readsServerKeys else {
        return try query.print(from: snapshot, asServer: false)
      }
      // A replica has no log that could be ahead of its database.
      if (try? OfflineCopy(of: file)?.requireMember()) != nil {
        try checkComplete(file, applied: words[StoreWord.appliedIndex], acceptsLoss: true)
      }
      return try query.print(from: snapshot, asServer: true)
    }
    return try reportingErrors {
      if let old = try OldDatabase(path: file) {
        defer { old.close() }
        guard old.hasPackedTrees else { return try run(old, words: old.words) }
      }
      let database = try open(file: file, reading())
      defer { database.close() }
      var reader = try Reader(database: database, checks: .entries)
      let snapshot = reader.begin()
      return try run(snapshot, words: snapshot.view().words)
    }
  }

  /// Ends the progress lines first, so that an error starts on a line of its own.
  private static func reportingErrors<Result>(_ bars: ProgressLine..., body: () throws -> Result) throws(Failure)
    -> Result
  {
    defer { for bar in bars { bar.end() } }
    do { return try body() } catch { throw error as? Failure ?? .failed("\(error)") }
  }

  private static func readInput() throws(DumpError) -> [UInt8] { try File<DumpError>.standardInput.readChunk() }
}

/// A line finds a flag by its name, so flags that differ only in their help are the same to it.
extension Flag {
  fileprivate static let treeToRead = Flag(
    "tree", standard: #""default", or the only tree with entries"#, "read this tree")
  fileprivate static let treeToWrite = Flag("tree", "put the entries into this tree; a dump must have one database")
  fileprivate static let treeToExport = Flag("tree", "export only this tree")
  fileprivate static let hexKey = Flag("hex", isSwitch: true, "KEY is in hexadecimal")
  fileprivate static let hexPrefix = Flag("hex", isSwitch: true, "the prefix is in hexadecimal")
  fileprivate static let jsonEntry = Flag("json", isSwitch: true, "print the key and each value as a JSON line")
  fileprivate static let json = Flag("json", isSwitch: true, "write JSON lines, as needletailctl dump does")
  fileprivate static let prefix = Flag("prefix", "export only the keys that begin with this")
  fileprivate static let allowIncompleteImport = Flag(
    "allow-incomplete", isSwitch: true, "import the dump even if data seems to be missing or altered")
  fileprivate static let print = Flag(
    "print", isSwitch: true, "write printable characters as text instead of hexadecimal, like mdb_dump -p")
}
