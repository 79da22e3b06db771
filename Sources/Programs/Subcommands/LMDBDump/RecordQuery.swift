// What `get` and `export` print of one state of a database.

import Glibc
import NeedletailBackend
import NeedletailDumps
import NeedletailMessages

struct RecordQuery {
  private static let bufferBytes = 1 << 16

  enum Form {
    case dump(DumpEncoding)
    case json
    /// The values alone.
    case values
  }

  /// The argument of `--tree`.
  let tree: String?
  let keys: KeySelection
  /// The key is text that an integer key reads as a decimal number.
  var mayBeNumber = false
  let form: Form

  /// Whether a server's database is read as its clients see it. A dump and `--tree` show the stored trees.
  var readsServerKeys: Bool {
    if case .dump = form { false } else { tree == nil }
  }

  /// Returns the number of entries that it has printed.
  func print(from snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable, asServer: Bool) throws -> UInt64 {
    if case .dump(let encoding) = form { return try printDump(of: snapshot, encoding) }
    let trees = try snapshot.treeNames().filter { $0 != DumpFormat.separateDefaultMark }
    let databases = UserTree.databases(among: trees)
    guard let source = asServer ? .server : try source(among: trees, databases, snapshot) else {
      return 0
    }
    let keys = try keys(of: source, databases, snapshot)
    if case .prefix = keys, source.kind.hasDuplicates {
      printError(
        "warning: tree \(DatabaseKind.title(of: source.tree)): a load into a plain tree or a server keeps only the last value of each key"
      )
    }
    // Anything after a single value would change it for a program.
    let endsLines = source.kind.hasDuplicates || isatty(STDOUT_FILENO) == 1
    let bar = ProgressLine("exported")
    var (out, count) = (OutBuffer(), UInt64(0))
    defer {
      out.free()
      bar.end()
    }
    try source.forEachEntry(in: snapshot, keys, databases: databases) { key, value in
      if case .json = form {
        key.withUnsafeBytes { key in value.withUnsafeBytes { PairLineReader.append(key, $0, to: &out) } }
      } else {
        value.withUnsafeBytes { out.append($0) }
        if endsLines { out.append(byte: UInt8(ascii: "\n")) }
      }
      count += 1
      bar.show(entries: count)
      guard out.count >= Self.bufferBytes else { return }
      try Self.writeOutput(out.bytes)
      out.removeAll()
    }
    try Self.writeOutput(out.bytes)
    return count
  }

  private func printDump(of snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable, _ encoding: DumpEncoding)
    throws -> UInt64
  {
    let (checking, bar) = (ProgressLine("checked"), ProgressLine("exported"))
    defer { for line in [checking, bar] { line.end() } }
    let job = try DumpExport(snapshot, only: tree, keys: keys) { checking.show(entries: $0) }
    checking.end()
    var writer = DumpWriter(encoding: encoding, mapSize: job.mapSize, write: Self.writeOutput)
    try job.write(snapshot, to: &writer) { bar.show(entries: $0, of: job.entries) }
    return job.entries
  }

  /// Without `--tree`, this is the only tree that has entries, or nil if none has. Among several, a get reads the
  /// unnamed database, but an export would lose the others.
  private func source(
    among trees: [String], _ databases: Set<[UInt8]>, _ snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable
  ) throws -> UserTree? {
    if let tree {
      guard let found = try UserTree.one(named: tree, among: trees) else { throw DatabaseError.noSuchTree(tree) }
      return found
    }
    func hasEntries(_ tree: UserTree) throws -> Bool { try Self.firstKeySize(of: tree, databases, snapshot) != nil }
    if case .key = keys, let unnamed = try UserTree.one(named: "", among: trees), try hasEntries(unnamed) {
      return unnamed
    }
    let filled = try trees.map(UserTree.init).filter(hasEntries)
    guard filled.count > 1 else { return filled.first }
    let names = filled.prefix(10).map(\.name).joined(separator: ", ") + (filled.count > 10 ? ", …" : "")
    throw DumpError("several trees have entries (\(names)): select one with --tree")
  }

  private func keys(
    of source: UserTree, _ databases: Set<[UInt8]>, _ snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable
  ) throws -> KeySelection {
    guard mayBeNumber, source.kind.hasIntegerKeys, case .key(let text) = keys else { return keys }
    guard let number = UInt64(String(decoding: text, as: UTF8.self)) else {
      throw DatabaseCommand.Failure.usage(
        "tree '\(source.name.escapingControls)' has integer keys: give a decimal number, or its bytes with --hex")
    }
    // A number that is too large for the tree's keys keeps its 8 bytes, and matches none.
    let isShort = try number <= UInt32.max && Self.firstKeySize(of: source, databases, snapshot) == 4
    return .key(withUnsafeBytes(of: number.littleEndian) { Array($0.prefix(isShort ? 4 : 8)) })
  }

  /// Ends a walk at its first entry.
  private struct Found: Error { let size: Int }

  /// Nil if the tree is empty.
  private static func firstKeySize(
    of tree: UserTree, _ databases: Set<[UInt8]>, _ snapshot: borrowing some NamedTrees & ~Copyable & ~Escapable
  ) throws -> Int? {
    do {
      try tree.forEachEntry(in: snapshot, .all, databases: databases) { key, _ in throw Found(size: key.byteCount) }
    } catch let found as Found { return found.size }
    return nil
  }

  private static func writeOutput(_ bytes: UnsafeRawBufferPointer) throws(DumpError) {
    do { try File<SystemError>.standardOutput.write(bytes) } catch {
      // SIGPIPE is ignored. Exit as quietly as the signal would.
      if error.code == EPIPE { exit(128 + SIGPIPE) }
      throw DumpError(error.description)
    }
  }
}
