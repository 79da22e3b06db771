// Reads the user's records with the product's parsers: JSON lines, an LMDB dump, or a snapshot of etcd or Needletail.
// The first bytes decide the format. No message contains a key or a value.
import Foundation
import NeedletailBackend
import NeedletailDumps
import NeedletailLocal
import NeedletailMVCC
import NeedletailMember
import NeedletailSnapshot
import NeedletailSnapshotTools

final class DataFile {
  private static let lineMax = 1 << 30
  static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

  private let path: String
  private let descriptor: Int32
  /// Nil for a pipe.
  private let size: Int?
  private let prefix: [UInt8]
  private let table: RecordTable
  private var progress: ProgressLine
  /// Bytes that have been read and not yet parsed.
  private var ahead: [UInt8] = []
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
    if file.progress.hasShown { printToStderr("sorting the records of \(path)") }
    try table.finish(keyLengthMax: keyLengthMax)
    guard table.entries.isEmpty else { return table }
    let limit = table.skipped > 0 ? " whose keys have at most \(keyLengthMax) bytes, which all engines can store" : ""
    throw BenchError("the data file \(path) has no records" + limit)
  }

  private init(_ path: String, prefix: String) throws {
    let descriptor = path == "-" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
    var status = stat()
    guard descriptor >= 0, fstat(descriptor, &status) == 0 else {
      throw BenchError("cannot read the data file \(path): \(String(cString: strerror(errno)))")
    }
    guard status.st_mode & S_IFMT != S_IFDIR else {
      close(descriptor)
      throw BenchError(
        access(path + "/data.mdb", F_OK) == 0
          ? "\(path) is an LMDB database, not a dump: pipe the output of `mdb_dump DIR`, with --data-file -"
          : "\(path) is a directory, not a data file: save a server's records with `needletailctl snapshot save FILE`")
    }
    (self.path, self.descriptor, self.prefix) = (path == "-" ? "/dev/stdin" : path, descriptor, Array(prefix.utf8))
    size = status.st_mode & S_IFMT == S_IFREG ? status.st_size : nil
    (table, progress) = (RecordTable(prefix: prefix), ProgressLine("reading \(path)"))
  }

  deinit { close(descriptor) }

  private func parse() throws {
    while ahead.count < 4096, Self.firstByte(of: ahead[...]) != UInt8(ascii: "["), case let more = try readChunk(),
      !more.isEmpty
    { ahead += more }
    let (isBolt, isOwn) = (
      ahead.dropFirst(16).starts(with: [0xED, 0xDA, 0x0C, 0xED]), ahead.starts(with: "NTSNAPSH".utf8)
    )
    if isBolt || isOwn {
      guard size != nil else { throw BenchError("a snapshot cannot be read from a pipe: save it to a file") }
      return try isBolt ? parseEtcdSnapshot() : parseSnapshot()
    }
    if let explanation = ForeignFormat.explanation(start: ahead) {
      throw BenchError(explanation + (explanation.contains("pipe") ? ", with --data-file -" : ""))
    }
    let text = ahead.trimmingPrefix(Self.byteOrderMark).drop { " \t\r\n".utf8.contains($0) }
    if text.starts(with: "VERSION=".utf8) { return try parseDump() }
    guard !text.prefix(32).contains(0) else {
      throw BenchError(
        "unknown format: expected JSON lines in UTF-8, the output of mdb_dump or `needletail db export`, or a snapshot")
    }
    try parseLines()
  }

  /// The first byte that is neither white space nor part of a byte order mark.
  private static func firstByte(of text: ArraySlice<UInt8>) -> UInt8? {
    text.first { $0 == 0 || $0 > 32 && !byteOrderMark.contains($0) }
  }

  // MARK: Input and output

  /// Empty at the end.
  private func nextChunk() throws(DumpError) -> [UInt8] {
    if ahead.isEmpty { try readChunk() } else { exchange(&ahead, with: []) }
  }

  private func readChunk() throws(DumpError) -> [UInt8] {
    var count = -1
    let chunk = [UInt8](unsafeUninitializedCapacity: 1 << 16) { buffer, filled in
      repeat { count = Glibc.read(descriptor, buffer.baseAddress, buffer.count) } while count < 0 && errno == EINTR
      filled = max(0, count)
    }
    guard count >= 0 else { throw DumpError("cannot read the data file: " + String(cString: strerror(errno))) }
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
    progress.show(readable(bytes: position) + (size.map { " (\(percent(Double(position) / Double($0))))" } ?? ""))
  }

  /// Keeps the keys of several databases apart, as `name/key`.
  private func enter(namespace: String) { table.prefix = prefix + namespace.utf8 + "/".utf8 }

  private func add(_ key: Bytes, _ value: Bytes?) throws {
    guard !key.isEmpty else { throw BenchError("the key is empty") }
    let length = table.prefix.count + key.count + (value?.count ?? 0)
    guard length <= Self.lineMax else { throw BenchError("a record is longer than 1 GiB") }
    if namespace == nil { namespace = table.prefix }
    if namespace != table.prefix { hasSeveralNamespaces = true }
    try table.add(key, value)
  }

  // MARK: Formats

  private func parseLines() throws {
    var (line, number, isBlank) = ([UInt8](), 1, true)
    var reader = PairLineReader(isLenient: true)
    func append(_ text: ArraySlice<UInt8>) throws {
      // An array is often a single line with the whole file, so it is rejected before that is read.
      if isBlank, let first = Self.firstByte(of: text) {
        guard first != UInt8(ascii: "[") else {
          throw DumpError(line: number, "expected one object per line, not an array: convert it with `jq -c '.[]'`")
        }
        isBlank = false
      }
      line += text
      guard line.count <= Self.lineMax else { throw DumpError(line: number, "the line is longer than 1 GiB") }
    }
    func endLine() throws {
      try requireMemory(forParsing: line.count)
      // Concatenated files may each have a byte order mark.
      if line.starts(with: Self.byteOrderMark) { line.removeFirst(3) }
      if line.contains(where: { $0 > 32 }) {
        do {
          try line.withUnsafeBytes { try reader.read($0) }
          try add(reader.key, reader.value)
        } catch {
          let form =
            error is PairLineError ? #"; expected {"key": "…", "value": "…"}, as `needletailctl dump` writes it"# : ""
          throw DumpError(line: number, "\(error)" + form)
        }
      }
      line.removeAll(keepingCapacity: line.count < FreeMemory.checkedBytes)
      (number, isBlank, recordStart) = (number + 1, true, position)
    }
    while case var rest = try nextChunk()[...], !rest.isEmpty {
      while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
        try append(rest[..<end])
        try endLine()
        rest = rest[(end + 1)...]
      }
      try append(rest)
    }
    try endLine()
  }

  private func parseDump() throws {
    var reader = DumpReader(read: nextChunk)
    reader.acceptsReversedKeys = true
    var (names, described) = (0, 0)
    while let section = try reader.nextSection() {
      enter(namespace: section.name ?? "")
      if section.name != nil { names += 1 }
      recordStart = position
      while try reader.nextEntry() {
        recordStart = position
        if section.name == nil, DumpFormat.isDatabaseRecord(reader.value) {
          described += 1
        } else {
          // Reversing the bytes gives every engine LMDB's order.
          let key = section.hasReversedKeys ? reader.key.reversed() : reader.key
          try key.withUnsafeBytes { key in try reader.value.withUnsafeBytes { try add(key, $0) } }
        }
      }
    }
    if described > names { printToStderr("warning: \(path) lacks named databases: dump them with mdb_dump -a") }
    if let line = reader.ambiguousLine ?? reader.trimmedLine {
      printToStderr("warning: \(path), line \(line): backslashes or trailing spaces may be lost: dump without -p")
    }
  }

  private func parseEtcdSnapshot() throws {
    if !EtcdSnapshot.isDatabaseCopy(path) { try EtcdSnapshot.checkDigest(path) }
    try EtcdSnapshot(path, canAllocate: canAllocate).forEachVersion { key, value, bytesRead in
      try add(key, value)
      advance(to: bytesRead)
    }
  }

  /// A server's snapshot gives its live keys, and the backup of an embedded database all of its trees.
  private func parseSnapshot() throws {
    let reader = try SnapshotReader(path)
    guard !reader.header.hasCompressedTrees else {
      throw SnapshotError.library(
        "the snapshot has compressed trees: back up a copy that needletail db compact --decompress has made")
    }
    reader.canAllocate = canAllocate
    let (names, isServer) = (reader.header.trees.map(\.name), reader.header.words[StoreWord.format] != 0)
    var (lastTree, isWanted) = (-1, false)
    func take(_ tree: Int, _ key: Bytes, _ value: Bytes) throws(SnapshotError) {
      if exchange(&lastTree, with: tree) != tree {
        enter(namespace: names[tree])
        isWanted = !isServer || names[tree] == "current"
      }
      guard isWanted else { return }
      guard let value = isServer ? StoredRecord(value)?.value : value else { throw .library("a record is malformed") }
      do { try add(key, value) } catch { throw .library("\(error)") }
    }
    while try reader.next(take) { advance(to: Int(reader.position)) }
  }
}
