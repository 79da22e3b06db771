// Reads the user's records with the product's parsers: JSON lines, an LMDB dump, a snapshot of etcd or Needletail, or a
// database file. The first bytes decide the format. No message contains a key or a value.
import Foundation
import NeedletailBackend
import NeedletailDumps
import NeedletailLocal
import NeedletailMVCC
import NeedletailMember
import NeedletailSnapshot
import NeedletailSnapshotTools
import NeedletailSystem

final class DataFile {
  private static let recordMax = 1 << 30

  private let path: String
  private let file: File<DumpError>
  /// Nil for a pipe.
  private let size: Int?
  private let prefix: [UInt8]
  private let table: RecordTable
  private let progress: ProgressLine
  private var position = 0
  /// The position at the end of the last line or dump entry. The parser buffers what it has read since.
  private var recordStart = 0
  /// Why a snapshot's reader was denied memory.
  private var shortage: BenchError?
  /// The prefix of the first database or tree that has records, and whether another has records too.
  private var namespace: [UInt8]?
  private var hasSeveralNamespaces = false

  /// `-` is standard input.
  static func read(_ path: String, prefix: String = "", keyLengthMax: Int = .max) throws -> RecordTable {
    let file = try DataFile(path, prefix: prefix)
    do { try file.parse() } catch let failure {
      let error = file.shortage ?? failure
      throw BenchError("\(path)\("\(error)".hasPrefix("line ") ? "," : ":") \(error)".sanitized)
    }
    let table = file.table
    if let only = file.namespace, !file.hasSeveralNamespaces { table.removeFromKeys(file.prefix.count..<only.count) }
    if file.progress.isShown {
      file.progress.end()
      printError("sorting the records of \(path)")
    }
    try table.finish(keyLengthMax: keyLengthMax)
    guard table.entries.isEmpty else { return table }
    let limit = table.skipped > 0 ? " whose keys have at most \(keyLengthMax) bytes, which all engines can store" : ""
    throw BenchError("the data file \(path) has no records" + limit)
  }

  private init(_ path: String, prefix: String) throws {
    guard !isDirectory(path) else {
      let files = ["member/db", "data.ntdb"].map { "\(path)/\($0)" }
      if let file = files.first(where: { access($0, F_OK) == 0 }) {
        throw BenchError("\(path) is a directory: name its database file, \(file)")
      }
      throw BenchError(
        access(path + "/data.mdb", F_OK) == 0
          ? "\(path) is a directory: pipe the output of `mdb_dump DIR` with --data-file -, or name its data.mdb if that is Needletail's"
          : "\(path) is a directory, not a data file: save a server's records with `needletailctl snapshot save FILE`")
    }
    do { file = path == "-" ? .standardInput : try File(path) } catch { throw BenchError("the data file: \(error)") }
    (self.path, self.prefix, size) = (path == "-" ? "/dev/stdin" : path, Array(prefix.utf8), file.size)
    (table, progress) = (RecordTable(prefix: prefix), ProgressLine("reading \(path)", logging_s: 1))
  }

  private func parse() throws {
    let reader = RecordReader(ignoresUnknown: true, lineMax: Self.recordMax, read: nextChunk)
    let start = try reader.start().map(Array.init) ?? []
    let (isBolt, isSnapshot, isDatabase) = (
      start.dropFirst(16).starts(with: [0xED, 0xDA, 0x0C, 0xED]), start.starts(with: "NTSNAPSH".utf8),
      start.starts(with: "NEEDLETL".utf8)
    )
    if isBolt || isSnapshot || isDatabase {
      guard size != nil else {
        throw BenchError("a \(isDatabase ? "database" : "snapshot") cannot be read from a pipe: save it to a file")
      }
      return try isBolt ? parseEtcdSnapshot() : isSnapshot ? parseSnapshot() : parseDatabase(path)
    }
    try parseText(reader)
  }

  // MARK: Input and output

  private func nextChunk() throws(DumpError) -> [UInt8] {
    let chunk = try file.readChunk()
    let count = chunk.count
    let (pending, step) = (position - recordStart, FreeMemory.checkedBytes)
    if pending / step < (pending + count) / step {
      do { try requireMemory(forParsing: pending + count) } catch { throw DumpError("\(error)") }
    }
    advance(to: position + count)
    return chunk
  }

  /// A parser's buffers double as they grow, and hold the old bytes until they are copied.
  private func requireMemory(forParsing bytes: Int) throws(BenchError) {
    guard bytes >= FreeMemory.checkedBytes else { return }
    try FreeMemory.require(3 * bytes, for: "parsing a record of at least \(readable(bytes: bytes))")
  }

  private func canAllocate(_ bytes: Int) -> Bool {
    do { try requireMemory(forParsing: bytes) } catch { shortage = error }
    return shortage == nil
  }

  private func advance(to position: Int) {
    self.position = position
    progress.show(
      state: readable(bytes: position) + (size.map { " (\(percent(Double(position) / Double($0))))" } ?? ""))
  }

  /// Keeps the keys of several databases apart, as `name/key`.
  private func enter(namespace: String) { table.prefix = prefix + namespace.utf8 + "/".utf8 }

  private func add(_ key: Bytes, _ value: Bytes?) throws {
    guard !key.isEmpty else { throw BenchError("the key is empty") }
    let length = table.prefix.count + key.count + (value?.count ?? 0)
    guard length <= Self.recordMax else { throw BenchError("a record is longer than 1 GiB") }
    if namespace == nil { namespace = table.prefix }
    if namespace != table.prefix { hasSeveralNamespaces = true }
    try table.add(key, value)
  }

  // MARK: Formats

  private func parseText(_ reader: RecordReader) throws {
    reader.dump.acceptsReversedKeys = true
    var (names, described) = (0, 0)
    while let section = try reader.nextSection() {
      if !reader.isJSON { enter(namespace: section.name ?? "") }
      if section.name != nil { names += 1 }
      recordStart = position
      while try reader.nextEntry() {
        recordStart = position
        if section.name == nil, DumpFormat.isDatabaseRecord(reader.dump.value) {
          described += 1
          continue
        }
        do {
          try reader.withEntry { key, value in
            guard section.hasReversedKeys else { return try add(key, value) }
            // Reversing the bytes gives every engine LMDB's order.
            try Array(key.reversed()).withUnsafeBytes { try add($0, value) }
          }
        } catch { throw DumpError(line: reader.line, "\(error)") }
      }
    }
    if described > names { printError("warning: \(path) lacks named databases: dump them with mdb_dump -a") }
    if let line = reader.dump.ambiguousLine ?? reader.dump.trimmedLine {
      printError("warning: \(path), line \(line): backslashes or trailing spaces may be lost: dump without -p")
    }
  }

  private func parseEtcdSnapshot() throws {
    if !EtcdSnapshot.isDatabaseCopy(path) { try EtcdSnapshot.checkDigest(path) }
    try EtcdSnapshot(path, canAllocate: canAllocate).forEachVersion { key, value, bytesRead in
      try add(key, value)
      advance(to: bytesRead)
    }
  }

  private func parseSnapshot() throws {
    let reader = try SnapshotReader(path)
    guard !reader.header.hasCompressedTrees else { return try parseRestored() }
    reader.canAllocate = canAllocate
    let (names, isServer) = (reader.header.trees.map(\.name), reader.header.words[StoreWord.format] != 0)
    var (lastTree, isWanted) = (-1, false)
    func take(_ tree: Int, _ key: Bytes, _ value: Bytes) throws(SnapshotError) {
      if exchange(&lastTree, with: tree) != tree { isWanted = enter(tree: names[tree], isServer: isServer) }
      do { if isWanted { try addStored(key, value, isServer: isServer) } } catch { throw .library("\(error)") }
    }
    while try reader.next(take) { advance(to: Int(reader.position)) }
  }

  /// Decoding a value takes a lookup of its dictionary, which a snapshot cannot do.
  private func parseRestored() throws {
    let directory = try TemporaryDirectory(in: nil)
    defer { directory.remove() }
    try Database.restore(path, to: directory.path + "/db")
    try parseDatabase(directory.path + "/db")
  }

  private func parseDatabase(_ file: String) throws {
    var options = DatabaseOptions()
    (options.readOnly, options.create) = (true, false)
    let database: Database
    do { database = try Database.open(file, options) } catch {
      guard case .inUse = error else { throw error }
      throw BenchError("another process has locked the database: stop it, or use a snapshot")
    }
    defer { database.close() }
    var reader = try Reader(database: database, checks: .entries)
    let snapshot = reader.begin()
    let view = try snapshot.view()
    let isServer = view.words[StoreWord.format] != 0
    for tree in try snapshot.treeNames() where enter(tree: tree, isServer: isServer) {
      try view.forEachEntry(of: tree) { key, value in
        try addStored(key, value, isServer: isServer)
        progress.show(state: counted("\(table.count)", "record"))
      }
    }
    withExtendedLifetime(snapshot) {}
  }

  /// Returns whether the tree has records: a server's live keys, or any data of an embedded database.
  private func enter(tree: String, isServer: Bool) -> Bool {
    enter(namespace: tree)
    return isServer ? tree == "current" : tree != keyTypesTree
  }

  private func addStored(_ key: Bytes, _ value: Bytes, isServer: Bool) throws {
    guard let value = isServer ? StoredRecord(value)?.value : value else { throw BenchError("a record is malformed") }
    try add(key, value)
  }
}
