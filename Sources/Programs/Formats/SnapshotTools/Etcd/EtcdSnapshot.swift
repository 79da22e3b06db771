// Reads a snapshot file of etcd 3.4 to 3.6, or a copy of its database: bbolt pages, usually followed by their SHA-256.
//
//   bucket  name                                              value
//   key     revision i64, "_", sub i64, and "t" where deleted  mvccpb.KeyValue
//   lease   id i64                                             leasepb.Lease
//   meta    finishedCompactRev, scheduledCompactRev            a revision as above
//   auth    authEnabled                                        1: it is on
//   auth    authRevision                                       u64
//   authUsers, authRoles    name                               authpb.User, authpb.Role
//
// Numbers in names are big-endian.
import CNeedletail
import Glibc
import NeedletailBolt
import NeedletailMVCC
import NeedletailMember
import NeedletailSnapshot

/// Read once, by one thread.
package struct EtcdSnapshot {
  let path: String
  let file: BoltFile
  private let buckets: [BoltBucket]

  /// Whether the file is in bbolt's format, even if it is corrupt.
  package static func isOne(_ path: String) -> Bool {
    do throws(BoltError) { _ = try BoltFile(path) } catch {
      guard case .damaged = error else { return false }
    }
    return true
  }

  /// See `BoltFile` for `canAllocate`.
  package init(_ path: String, canAllocate: @escaping (Int) -> Bool = { _ in true }) throws(SnapshotError) {
    self.path = path
    do throws(BoltError) {
      file = try BoltFile(path, canAllocate: canAllocate)
      buckets = try file.buckets()
    } catch { throw EtcdSnapshot.error(error, path) }
  }

  /// Whether the file is an etcd database without a digest, as member/snap/db is.
  package static func isDatabaseCopy(_ path: String) -> Bool {
    var status = stat()
    return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG && status.st_size % 512 != Digest.size
      && isOne(path)
  }

  /// `etcdctl snapshot save` appends a digest to the pages. A copy of etcd's database has none, and may have been taken
  /// during a write.
  package static func checkDigest(_ path: String) throws(SnapshotError) {
    var status = stat()
    guard stat(path, &status) == 0 else { throw .io(operation: "read", path: path, errno: errno) }
    guard status.st_size % 512 == Digest.size, let digest = try FileDigest(path) else {
      throw .library(
        "\(path) ends without a sha256: it is a truncated snapshot or a copy of etcd's member/snap/db. "
          + "Start etcd and create a snapshot with `etcdctl snapshot save`. "
          + "--skip-hash-check accepts member/snap/db, but loses acknowledged writes if etcd was killed or is running")
    }
    guard digest.expected == digest.found else { throw .library(digest.difference) }
  }

  static func error(_ error: BoltError, _ path: String) -> SnapshotError {
    switch error {
    case .io(let operation, let code): .io(operation: operation, path: path, errno: code)
    case .notBolt: .notASnapshot(path: path)
    case .damaged, .rejected: .library("the etcd snapshot is corrupt: \(error)")
    }
  }

  /// Calls `body` with each key-value pair of a bucket, in order. A missing bucket counts as empty.
  func forEach(
    _ bucket: String, _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(SnapshotError) -> Void
  ) throws(SnapshotError) {
    guard var rows = try rows(bucket) else { return }
    while let item = try next(&rows) { try body(item.key, item.value) }
  }

  /// Calls `body` with each retained version of each key, the oldest first. A deletion has no value.
  package func forEachVersion(
    _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer?, _ bytesRead: Int) throws -> Void
  ) throws {
    guard var rows = try rows("key") else {
      throw SnapshotError.library("this is a bbolt file without etcd's bucket 'key'")
    }
    while let item = try next(&rows) {
      let revision = try EtcdRevision(item.key, path)
      // A restore with --bump-revision leaves a row without a key.
      if item.value.isEmpty { continue }
      let (key, pair) = try EtcdImport.pair(item.value)
      try body(key, revision.isDeletion ? nil : pair.value, Int(file.pagesRead) * file.pageSize)
    }
  }

  /// Each bucket can be read once.
  func rows(_ bucket: String) throws(SnapshotError) -> BoltCursor? {
    guard let found = buckets.first(where: { $0.name.elementsEqual(bucket.utf8) }) else { return nil }
    do { return try file.cursor(found) } catch { throw EtcdSnapshot.error(error, path) }
  }

  func next(_ rows: inout BoltCursor) throws(SnapshotError) -> BoltItem? {
    do { return try rows.next() } catch { throw EtcdSnapshot.error(error, path) }
  }
}

// The values that `etcdctl snapshot status` prints.
extension EtcdSnapshot {
  package struct Status {
    package var hash: UInt32 = 0
    package var revision: UInt64 = 0
    /// The total of all buckets.
    package var entries: UInt64 = 0
    package var size: UInt64 = 0
  }

  /// Reads the whole file.
  package func status() throws(SnapshotError) -> Status {
    var status = Status(size: file.size)
    func add(_ bytes: UnsafeRawBufferPointer) {
      if let start = bytes.baseAddress, bytes.count > 0 { status.hash = nt_crc32c(status.hash, start, bytes.count) }
    }
    for bucket in buckets {
      bucket.name.withUnsafeBytes(add)
      let isKey = bucket.name.elementsEqual("key".utf8)
      try forEach(String(decoding: bucket.name, as: UTF8.self)) { (key, value) throws(SnapshotError) in
        add(key)
        add(value)
        status.entries += 1
        if isKey { status.revision = try EtcdRevision(key, path).main }
      }
    }
    return status
  }
}

/// The key of a row in the bucket `key`.
struct EtcdRevision {
  let main: UInt64
  let sub: UInt64
  let isDeletion: Bool

  init(_ name: UnsafeRawBufferPointer, _ path: String) throws(SnapshotError) {
    guard name.count == 17 || (name.count == 18 && name[17] == UInt8(ascii: "t")), name[8] == UInt8(ascii: "_") else {
      throw .library("\(path) is not an etcd snapshot: it has a revision of \(name.count) bytes")
    }
    main = UInt64(bigEndian: name.loadUnaligned(as: UInt64.self))
    sub = UInt64(bigEndian: name.loadUnaligned(fromByteOffset: 9, as: UInt64.self))
    isDeletion = name.count == 18
  }

  static func name(_ revision: Revision, isDeletion: Bool = false) -> [UInt8] {
    var name: [UInt8] = []
    name.reserveCapacity(18)
    withUnsafeBytes(of: revision.main.bigEndian) { name.append(contentsOf: $0) }
    name.append(UInt8(ascii: "_"))
    withUnsafeBytes(of: UInt64(revision.sub).bigEndian) { name.append(contentsOf: $0) }
    if isDeletion { name.append(UInt8(ascii: "t")) }
    return name
  }
}
