// Converts an etcd snapshot to a server's database. It imports keys with their revisions, versions, leases and retained
// history, and users and roles. Members and alarms are not imported.
import Glibc
import NeedletailBackend
import NeedletailBolt
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSnapshot

/// Used by one thread, once. It holds one batch in memory, whatever the file's size.
final class EtcdImport {
  private static let batchBytes = 4 << 20
  private static let batchRows = 16384

  private let snapshot: EtcdSnapshot
  private let path: String
  private let database: Database
  private let writer: StoreWriter
  private let progress: ((SnapshotProgress) -> Bool)?
  /// The newest revision in the file.
  private(set) var revision = Store.firstRevision
  private var hasLeasedKeys = false

  /// Creates the database at `path`. The caller removes it after an error.
  init(
    _ snapshot: EtcdSnapshot, to path: String, _ identity: StoreIdentity,
    _ progress: ((SnapshotProgress) -> Bool)?
  ) throws(RecoveryError) {
    self.snapshot = snapshot
    self.progress = progress
    var options = DatabaseOptions()
    options.readersMax = 1
    options.savesAtClose = false
    self.path = path
    do { database = try Database.open(path, options) } catch { throw .database(error) }
    do { writer = StoreWriter(try Store.open(database, identity: identity)) } catch {
      database.close()
      throw .store(error)
    }
  }

  deinit { database.close() }

  func run(_ options: RestoreOptions) throws(RecoveryError) {
    let compacted = try compactedRevision()
    revision = max(revision, compacted)
    try write { (batch) throws in self.writer.beginImport(batch, from: compacted) }
    try addLeases()
    try addRows()
    if hasLeasedKeys { try attachKeys() }
    try addUsers()
    revision = options.revision(after: revision)
    try write { (batch) throws in
      let isNew = options.revisionBump > 0
      self.writer.finishImport(batch, at: self.revision, compacted: isNew ? self.revision : compacted)
    }
    do {
      try database.checkpoint()
      try File<SnapshotError>(path).sync()
    } catch { throw EtcdImport.error(error) }
  }

  /// The revision of the last compaction. A scheduled compaction counts, because etcd resumes it at startup.
  private func compactedRevision() throws(RecoveryError) -> UInt64 {
    var compacted: UInt64 = 0
    do throws(SnapshotError) {
      try snapshot.forEach("meta") { (name, value) throws(SnapshotError) in
        guard name.elementsEqual("finishedCompactRev".utf8) || name.elementsEqual("scheduledCompactRev".utf8) else {
          return
        }
        compacted = max(compacted, try EtcdRevision(value, self.snapshot.path).main)
      }
    } catch { throw .snapshot(error) }
    guard compacted <= StoreCheck.numberMax else {
      throw .store(.corrupt("compaction revision \(compacted) is out of range"))
    }
    return compacted
  }

  private func addLeases() throws(RecoveryError) {
    try addAll(of: "lease") { (batch, item) throws in
      guard item.key.count == 8 else { throw MVCCError.corrupt("invalid lease ID of \(item.key.count) bytes") }
      let id = Int64(bigEndian: item.key.loadUnaligned(as: Int64.self))
      var lease = LeaseRecord(ttl: 0)
      var reader = ProtoReader(item.value)
      while let tag = try reader.nextTag() {
        switch tag.field {
        case 2: lease.ttl = try reader.int64(tag)
        case 3: lease.remaining = try reader.int64(tag)
        default: try reader.skip(tag)
        }
      }
      lease.remaining = max(0, min(lease.remaining, lease.ttl))
      try self.writer.adopt(batch, lease: id, lease)
    }
  }

  private func addRows() throws(RecoveryError) {
    try addAll(of: "key") { (batch, item) throws in
      let at = try EtcdRevision(item.key, self.snapshot.path)
      guard at.main <= StoreCheck.numberMax else { throw MVCCError.corrupt("revision \(at.main) is out of range") }
      self.revision = max(self.revision, at.main)
      // A restore with --bump-revision leaves a row without a key.
      guard !item.value.isEmpty else { return }
      let (key, pair) = try EtcdImport.pair(item.value)
      if pair.lease != 0 { self.hasLeasedKeys = true }
      try self.writer.adopt(
        batch, key, at: Revision(main: at.main, sub: UInt32(clamping: at.sub)), at.isDeletion ? nil : pair)
    }
  }

  static func pair(_ message: UnsafeRawBufferPointer) throws(ProtoError) -> (
    UnsafeRawBufferPointer, RecordFields
  ) {
    let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
    var key = nothing
    var pair = RecordFields(createRevision: 0, modRevision: 0, version: 0, value: nothing, lease: 0)
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: key = try reader.bytes(tag)
      case 2: pair.createRevision = try reader.uint64(tag)
      case 3: pair.modRevision = try reader.uint64(tag)
      case 4: pair.version = try reader.uint64(tag)
      case 5: pair.value = try reader.bytes(tag)
      case 6: pair.lease = try reader.uint64(tag)
      default: try reader.skip(tag)
      }
    }
    return (key, pair)
  }

  private func addUsers() throws(RecoveryError) {
    let users: UserTable
    do throws(SnapshotError) { users = try UserTable(snapshot) } catch { throw .snapshot(error) }
    guard users != UserTable() else { return }
    try write { (batch) throws in try users.save(users.allRows, batch) }
  }

  private func attachKeys() throws(RecoveryError) {
    var last: [UInt8]?
    repeat {
      try write { (batch) throws in last = try self.writer.attachImportedKeys(batch, after: last) }
    } while last != nil
  }

  /// Calls `body` with each key-value pair of a bucket, many pairs per write batch.
  private func addAll(of bucket: String, _ body: (WriteBatch, BoltItem) throws -> Void) throws(RecoveryError) {
    var rows: BoltCursor
    do throws(SnapshotError) {
      guard let found = try snapshot.rows(bucket) else { return }
      rows = found
    } catch { throw .snapshot(error) }
    var isDone = false
    while !isDone {
      try write { (batch) throws in
        try self.writer.begin(batch)
        var (count, bytes) = (0, 0)
        while count < EtcdImport.batchRows, bytes < EtcdImport.batchBytes {
          guard let item = try self.snapshot.next(&rows) else {
            isDone = true
            return
          }
          try body(batch, item)
          count += 1
          bytes += item.value.count
        }
      }
      let file = snapshot.file
      let done = SnapshotProgress(
        entries: file.pagesRead, entriesInAll: file.pages, bytes: file.pagesRead * UInt64(file.pageSize))
      if let progress, !progress(done) { throw .snapshot(.cancelled) }
    }
  }

  private func write(_ body: (WriteBatch) throws -> Void) throws(RecoveryError) {
    do { try database.write(body) } catch { throw EtcdImport.error(error) }
  }

  private static func error(_ error: any Error) -> RecoveryError {
    switch error {
    case let error as RecoveryError: error
    case let error as SnapshotError: .snapshot(error)
    case let error as DatabaseError: .database(error)
    case MVCCError.corrupt(let what): .snapshot(.library("the etcd snapshot has invalid content: \(what)"))
    case let error as MVCCError: .store(error)
    default: .snapshot(.library("the etcd snapshot is corrupt: \(error)"))
    }
  }
}
