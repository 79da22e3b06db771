// Converts a Needletail snapshot to an etcd snapshot. EtcdSnapshot.swift describes the buckets.
//
// The snapshot is read once, without restoring it. It has versions in key order and etcd has them in revision order, so
// they pass through an external sort. No file is mapped, so resident memory does not grow with the snapshot.
import Glibc
import NeedletailBolt
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSnapshot

/// Used by one thread, once.
package final class EtcdExport {
  package enum Stage {
    case reading, writing, hashing
  }

  package struct Summary {
    package var revision: UInt64 = 0
    /// Of the file, in bytes.
    package var size: UInt64 = 0
    package var isAuthEnabled = false
    /// Keys and directories of the v2 API, which are not exported.
    package var v2Nodes: UInt64 = 0
  }

  /// Returns false to cancel the export.
  package typealias Progress = (Stage, SnapshotProgress) -> Bool

  /// The number of bytes between progress reports.
  private static let stepSize = 1 << 20

  private let reader: SnapshotReader
  private let compacted: UInt64
  private let output: ExportFile
  private let writer: BoltWriter
  private let progress: Progress
  private var users = UserTable()
  private var summary = Summary()
  private var unreportedBytes = 0

  /// Creates `path`, which must not exist. An error leaves no file behind.
  package static func run(_ snapshot: String, to path: String, progress: @escaping Progress) throws(SnapshotError)
    -> Summary
  {
    let reader = try open(snapshot)
    var status = stat()
    guard lstat(path, &status) != 0 else { throw .exists(path: path) }
    guard errno == ENOENT else { throw .io(operation: "create", path: path, errno: errno) }
    do {
      return try EtcdExport(reader, try ExportFile(for: path), progress).run()
    } catch let error as SnapshotError {
      throw error
    } catch BoltError.io(let operation, let code) {
      throw SnapshotError(SystemError(operation, path, code: code))
    } catch MVCCError.corrupt(let what) {
      throw .library("the snapshot has invalid content: \(what)")
    } catch {
      throw .library("the snapshot has invalid content: \(error)")
    }
  }

  private static func open(_ snapshot: String) throws(SnapshotError) -> SnapshotReader {
    var status = stat()
    guard stat(snapshot, &status) == 0 else { throw .io(operation: "open", path: snapshot, errno: errno) }
    guard status.st_mode & S_IFMT == S_IFREG else { throw .library("\(snapshot) is not a regular file") }
    guard !EtcdSnapshot.isOne(snapshot) else {
      throw .library("\(snapshot) is already in etcd's format: pass it to `etcdutl snapshot restore`")
    }
    let reader = try SnapshotReader(snapshot)
    let format = reader.header.words[StoreWord.format]
    guard StoreFormat(rawValue: format) != nil else {
      throw .library("not a snapshot of a server (store format \(format))")
    }
    return reader
  }

  private init(_ reader: SnapshotReader, _ output: ExportFile, _ progress: @escaping Progress) {
    self.reader = reader
    self.output = output
    self.progress = progress
    writer = BoltWriter(descriptor: output.file.descriptor)
    compacted = reader.header.words[StoreWord.compactedRevision]
    summary.revision = reader.header.words[StoreWord.revision]
  }

  private func run() throws -> Summary {
    try writeKeys(try readSnapshot())
    try writer.begin(bucket: "meta")
    if compacted > 0 {
      let revision = EtcdRevision.name(Revision(main: compacted, sub: 0))
      for name in ["finishedCompactRev", "scheduledCompactRev"] { try writer.add(Array(name.utf8), revision) }
    }
    try users.export(to: writer)
    summary.isAuthEnabled = users.isEnabled
    // etcd's restore writes the membership.
    for name in ["alarm", "cluster", "members", "members_removed"] { try writer.begin(bucket: name) }
    try appendDigest(after: Int(try writer.finish()))
    try output.file.sync()
    guard progress(.hashing, SnapshotProgress(entries: 1, entriesInAll: 1, bytes: summary.size)) else {
      throw SnapshotError.cancelled
    }
    try output.publish()
    return summary
  }

  /// Writes the leases, which are already in etcd's order, and collects the users and the versions.
  private func readSnapshot() throws -> RowSorter {
    let check = try StoreValidator.entryCheck(reader.header)
    let trees = reader.header.trees.map(\.name)
    let sorter = RowSorter(try RowFile(beside: output.file.path))
    try writer.begin(bucket: "lease")
    var failure: (any Error)?
    while try reader.next({ (tree, name, value) throws(SnapshotError) in
      try check(tree, name, value)
      unreportedBytes += name.count + value.count
      do {
        if trees[tree] == UserTable.treeName { try users.take([UInt8](name), value) }
        try ExportedItem.forEach(tree: trees[tree], name, value, compacted: compacted) { try take($0, sorter) }
      } catch { failure = error }
    }) {
      if let failure { throw failure }
      try report(.reading, reader.progress)
    }
    return sorter
  }

  private func take(_ item: ExportedItem, _ sorter: RowSorter) throws {
    func keyField(_ key: UnsafeRawBufferPointer) -> [UInt8] {
      ProtoWriter.bytes(ProtoWriter.size(bytes: key.count)) { $0.field(1, key) }
    }
    switch item {
    case .put(let key, let revision, let fields):
      try sorter.add(key: EtcdRevision.name(revision), prefix: keyField(key), value: fields)
    case .deletion(let key, let revision):
      let name = EtcdRevision.name(revision, isDeletion: true)
      try sorter.add(key: name, prefix: keyField(key), value: UnsafeRawBufferPointer(start: nil, count: 0))
    case .lease(let id, let lease):
      // Omit the remaining TTL. Without lease checkpoints, etcd never clears it, and would renew the lease only to that
      // time.
      let fields = [id, lease.ttl]
      let message = ProtoWriter.bytes(fields.reduce(0) { $0 + ProtoWriter.size(field: $1) }) { message in
        for (index, field) in fields.enumerated() { message.field(index + 1, field) }
      }
      try writer.add(withUnsafeBytes(of: id.bigEndian) { Array($0) }, message)
    case .v2Node: summary.v2Nodes += 1
    }
  }

  private func writeKeys(_ sorter: RowSorter) throws {
    try writer.begin(bucket: "key")
    var last = (main: Store.firstRevision, sub: UInt64(0))
    var done = SnapshotProgress(entriesInAll: sorter.count)
    let rows = try sorter.sorted()
    while let (name, value) = try rows.next() {
      let row = try name.withUnsafeBytes { try EtcdRevision($0, output.file.path) }
      guard last < (row.main, row.sub) else {
        throw MVCCError.corrupt("two changes have revision \(row.main).\(row.sub)")
      }
      last = (row.main, row.sub)
      try writer.add(name, value)
      done.entries += 1
      done.bytes += UInt64(value.count)
      unreportedBytes += value.count
      try report(.writing, done)
    }
    // etcdutl takes the revision from the last row, so add a row without a key at the current revision. etcdutl's
    // --bump-revision does the same.
    if last.main < summary.revision {
      try writer.add(EtcdRevision.name(Revision(main: summary.revision, sub: 0)), [])
    }
  }

  /// The digest begins with the meta pages, which are written last, so it needs a pass of its own.
  private func appendDigest(after size: Int) throws(SnapshotError) {
    let digest = try Digest()
    var buffer = [UInt8](repeating: 0, count: EtcdExport.stepSize)
    for offset in stride(from: 0, to: size, by: EtcdExport.stepSize) {
      buffer.removeLast(max(0, buffer.count - (size - offset)))
      try output.read(into: &buffer, at: offset)
      try digest.update(buffer)
      unreportedBytes += buffer.count
      try report(.hashing, SnapshotProgress(entries: UInt64(offset), entriesInAll: UInt64(size), bytes: UInt64(offset)))
    }
    try output.file.write(try digest.value(), at: size)
    summary.size = UInt64(size + Digest.size)
  }

  private func report(_ stage: Stage, _ done: @autoclosure () -> SnapshotProgress) throws(SnapshotError) {
    guard unreportedBytes >= EtcdExport.stepSize else { return }
    unreportedBytes = 0
    guard progress(stage, done()) else { throw .cancelled }
  }
}
