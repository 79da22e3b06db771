// snapshot save and status: download a snapshot of the store, and verify a snapshot file.

import Glibc
import NeedletailClient
import NeedletailMember
import NeedletailMessages
import NeedletailSnapshot
import NeedletailSnapshotTools

extension Command {
  static let snapshotSave = Command(
    words: ["snapshot", "save"], usage: "FILE", summary: "Stores a snapshot of the whole store to a file",
    details: """
      Downloads a compressed snapshot from the one server in --endpoints, which continues to serve requests. The data
      is written to FILE.part, and renamed to FILE once it is complete, verified and durable. If you repeat an
      interrupted command within a minute and the server still has the snapshot, the download resumes. Otherwise it
      restarts. An existing FILE is replaced, unless it is a Needletail or LMDB database.

      The snapshot has every write that was acknowledged before the command. If the server cannot confirm that, as
      without a quorum, the command fails and keeps an earlier FILE.

      If FILE is -, the snapshot goes to standard output. It is then neither verified nor resumed.
      """,
    flags: [Flag(.allowIncomplete, "save the server's data even if it may lack acknowledged writes")]
  ) { line throws(Failure) in try SnapshotCommand.save(line) }

  static let snapshotStatus = Command(
    words: ["snapshot", "status"], usage: "FILE", summary: "Verifies a snapshot file and prints its status",
    details: """
      Verifies the checksums, key order, totals and SHA-256 of the whole file. The simple format prints the hash (the
      first 32 bits of the SHA-256), revision, total keys and total size. As in etcd, total keys counts every retained
      version, including deletions. For an etcd snapshot, the output is the same as etcdctl's.
      """
  ) { line throws(Failure) in try SnapshotCommand.status(line) }
}

enum SnapshotCommand {
  static func file(_ line: ParsedLine, _ name: String) throws(Failure) -> String {
    guard line.arguments.count == 1, let path = line.arguments.first, !path.isEmpty else {
      throw .arguments("snapshot \(name) expects one argument, the file")
    }
    return String(decoding: path, as: UTF8.self)
  }

  // MARK: Saving

  static func save(_ line: ParsedLine) throws(Failure) {
    let path = try file(line, "save")
    let options = try GlobalOptions(line)
    guard options.endpoints.count == 1 else {
      throw .arguments("snapshot must be requested to one selected node, not multiple \(options.endpoints)")
    }
    if path == "-" {
      if let objection = AtomicFile.objectionToStandardOutput { throw .arguments(objection) }
    } else {
      // The server would keep the snapshot of a failed download for a minute.
      do { try AtomicFile.checkDestination(path) } catch {
        guard case .exists(let name) = error, AtomicFile.isSpecial(name) else { throw .unsaved(error) }
        throw .arguments(AtomicFile.message(for: error))
      }
      guard access(parentDirectory(of: path), W_OK) == 0 else {
        throw .unsaved(.io(operation: "create", path: path + ".part", errno: errno))
      }
    }
    let client = options.makeClient()
    if !line.isOn(.allowIncomplete) { try confirmCurrent(client) }
    if path == "-" { return try sendToStandardOutput(client) }
    if try StreamedSnapshot(path).save(from: client) { return }
    if let part = PartialSnapshot.sound(path + ".part") {
      do throws(Failure) {
        try receive(client, path, resuming: (part.header.snapshotID, part.bytes))
        return
      } catch {
        guard case .reported = error else { throw error }
        printError("cannot resume \(path).part: the server no longer has that snapshot; restarting")
      }
    }
    try receive(client, path, resuming: nil)
  }

  /// After a linearizable read, the member has every acknowledged write. The Snapshot RPC itself needs no quorum, so that it
  /// works in a disaster.
  private static func confirmCurrent(_ client: BlockingClient) throws(Failure) {
    var request = RangeRequest(.key([0]))
    request.countOnly = true
    do { _ = try client.range(request) } catch {
      switch error {
      // The snapshot's own authorization decides.
      case .server(.permissionDenied), .server(.emptyUserName): return
      case .unreachable, .invalidEndpoint, .server(.authenticationFailed): throw .client(error)
      default:
        throw .message(
          "the member cannot confirm that it has every acknowledged write: \(error). Use a voter that has a quorum, or "
            + "add --allow-incomplete to save this member's data as it is")
      }
    }
  }

  private static func sendToStandardOutput(_ client: BlockingClient) throws(Failure) {
    var (failure, bytes) = (SnapshotError?.none, 0)
    func send(_ piece: UnsafeRawBufferPointer) -> Bool {
      do { try File<SnapshotError>.standardOutput.write(piece) } catch { failure = error }
      bytes += piece.count
      return failure == nil
    }
    do throws(ClientError) {
      if try !client.streamSnapshot({ send($0.blob) }) { try client.readSnapshot { $0.bytes.withUnsafeBytes(send) } }
    } catch { throw .client(error) }
    if let failure { throw .unsaved(failure) }
    printError("Snapshot of \(bytes) bytes written to standard output")
  }

  /// Throws `reported` if the server no longer has the snapshot to resume.
  private static func receive(
    _ client: BlockingClient, _ path: String, resuming: (id: UInt64, bytes: UInt64)?
  ) throws(Failure) {
    var file: AtomicFile?
    var failure: SnapshotError?
    let bar = ProgressLine(verb: "saved")
    var revision: Int64 = 0
    do throws(ClientError) {
      try client.readSnapshot(resuming?.id ?? 0, from: resuming?.bytes ?? 0) { piece in
        do throws(SnapshotError) {
          // Open the file only now, so that an earlier partial file survives until new data arrives.
          if file == nil { file = try open(path, at: resuming?.bytes) }
          guard let target = file else { return false }
          try piece.bytes.withBytes { (bytes) throws(SnapshotError) in try target.write(bytes) }
        } catch {
          failure = error
          return false
        }
        revision = piece.revision
        bar.show(
          SnapshotProgress(
            entries: piece.entries, entriesInAll: piece.entriesInAll,
            bytes: piece.offset.addingClamped(UInt64(piece.bytes.count))))
        return true
      }
    } catch {
      bar.end()
      if resuming != nil, file == nil, case .server(let status) = error, status.code == .notFound { throw .reported() }
      file?.keepPartialFile()
      throw .client(error)
    }
    bar.end()
    if let failure { throw .unsaved(failure) }
    guard let file else { throw .message("the server sent nothing", status: ExitStatus.interrupted) }
    try finish(file, path, revision)
  }

  /// Reads the file back and verifies it before it gets its final name.
  private static func finish(_ file: AtomicFile, _ path: String, _ revision: Int64) throws(Failure) {
    do throws(SnapshotError) {
      try SnapshotReader(file.temporaryPath).verify()
      try file.commit()
    } catch { throw .message(AtomicFile.message(for: error)) }
    printError("snapshot of revision \(revision), verified")
    StandardOutput.write("Snapshot saved at \(path)\n")
  }

  private static func open(_ path: String, at offset: UInt64?) throws(SnapshotError) -> AtomicFile {
    let file = try AtomicFile(path, resuming: offset != nil)
    guard let offset else { return file }
    guard ftruncate(file.descriptor, off_t(offset)) == 0, lseek(file.descriptor, off_t(offset), SEEK_SET) >= 0 else {
      throw .io(operation: "truncate", path: file.temporaryPath, errno: errno)
    }
    return file
  }

  // MARK: Status

  static func status(_ line: ParsedLine) throws(Failure) {
    let path = try file(line, "status")
    let options = try GlobalOptions(line, connects: false)
    do throws(SnapshotError) {
      let isEtcdFormat = EtcdSnapshot.isOne(path)
      let status = isEtcdFormat ? try SnapshotStatus(EtcdSnapshot(path)) : try SnapshotStatus(SnapshotReader(path))
      status.write(options.format)
    } catch {
      throw .message("\(error)")
    }
  }
}

extension Failure {
  static func unsaved(_ error: SnapshotError) -> Failure {
    .message(AtomicFile.message(for: error), status: ExitStatus.interrupted)
  }
}

/// The result of `snapshot status`, in etcdctl's formats.
struct SnapshotStatus {
  let hash: UInt32
  let revision: UInt64
  let totalKeys: UInt64
  let totalSize: UInt64

  /// Reads and validates the whole file.
  init(_ reader: SnapshotReader) throws(SnapshotError) {
    let check = try StoreValidator.entryCheck(reader.header)
    let current = reader.header.trees.firstIndex { $0.name == "current" }
    let log = reader.header.trees.firstIndex { $0.name == "log" }
    var versions: UInt64 = 0
    while try reader.next({ (tree, key, value) throws(SnapshotError) in
      try check(tree, key, value)
      if tree == current { versions += 1 } else if tree == log { versions += SnapshotStatus.versions(in: value) }
    }) {}
    hash = reader.digest.prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
    revision = reader.header.store.revision
    // A snapshot of an embedded database has no MVCC versions.
    totalKeys = current == nil ? reader.header.entries : versions
    totalSize = reader.position
  }

  /// The same numbers as etcdctl's.
  init(_ snapshot: EtcdSnapshot) throws(SnapshotError) {
    let status = try snapshot.status()
    (hash, revision, totalKeys, totalSize) = (status.hash, status.revision, status.entries, status.size)
  }

  /// The number of versions that a log row adds to those in the key trees: its deletion, and the record that its change
  /// replaced (docs/internals/format-mvcc.md).
  private static func versions(in row: UnsafeRawBufferPointer) -> UInt64 {
    guard let kind = row.first else { return 0 }
    return (kind & 0b11 == 2 ? 1 : 0) + (kind >> 4 & 0b11 == 1 ? 1 : 0)
  }

  private var items: [String] {
    [String(hash, radix: 16), "\(revision)", "\(totalKeys)", SizeText.format(Int64(clamping: totalSize))]
  }

  func write(_ format: OutputFormat) {
    switch format {
    case .simple: StandardOutput.write(items.joined(separator: ", ") + "\n")
    case .json:
      StandardOutput.write(
        "{\"hash\":\(hash),\"revision\":\(revision),\"totalKey\":\(totalKeys),\"totalSize\":\(totalSize)}\n")
    case .fields:
      StandardOutput.write(
        "\"Hash\" : \(hash)\n\"Revision\" : \(revision)\n\"Keys\" : \(totalKeys)\n\"Size\" : \(totalSize)\n")
    case .table:
      StandardOutput.write(Table(headings: ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE"], rows: [items]).text)
    }
  }
}
