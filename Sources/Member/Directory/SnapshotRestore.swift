// A data directory of a snapshot file: whole and on disk before it gets its name.
//
// It becomes a cluster of its own, with new ids and a log that begins at its first entry: what the snapshot's cluster
// has written since must never be taken for a continuation of this one. Data, history and revision are the snapshot's,
// which may be one of etcd's.
import Glibc
import NeedletailBackend
import NeedletailBytes
import NeedletailMVCC
import NeedletailSnapshot

package struct RestoreOptions: Sendable {
  /// The file's SHA-256 is not compared; that of an etcd snapshot need not be there.
  package var skipsHashCheck = false
  /// So many revisions are passed over, and all before them are compacted. Whoever has seen later ones than the
  /// snapshot has is told then, and never takes a new change for one that he knows.
  package var revisionsPassed: UInt64 = 0
  /// Where the log shall lie, if not in the data directory: a directory that does not exist, or is empty.
  package var log: String?
  /// The member that it becomes, and with whom.
  package var cluster = ClusterPlan()

  package init() {}

  /// Where a store goes on from that was at `found`.
  func revision(after found: UInt64) -> UInt64 { min(found.addingClamped(revisionsPassed), StoreCheck.numberMax) }
}

package enum SnapshotRestore {
  /// Makes the data directory `path`, which must not exist, or be empty. `progress` stops it by answering false.
  /// Returns the revision that the store is at.
  package static func run(
    _ snapshot: String, to path: String, _ options: RestoreOptions = RestoreOptions(),
    progress: ((SnapshotProgress) -> Bool)? = nil
  ) throws(RecoveryError) -> UInt64 {
    for path in [path, options.log ?? ""] where !path.isEmpty {
      guard try isFree(path) else { throw .directoryNotEmpty(path: path) }
    }
    var target = path[...]
    while target.count > 1, target.last == "/" { target = target.dropLast() }
    let parent = DataDirectory.parent(of: String(target))
    if parent != "." { try DataDirectory.makeDirectory(parent) }
    let temporary = "\(target).restoring-\(getpid())"
    guard mkdir(temporary, 0o700) == 0 else {
      throw .system(operation: "create directory", path: temporary, code: errno)
    }
    do throws(RecoveryError) {
      let revision = try fill(temporary, snapshot, options, progress)
      // Over an empty directory a rename of a directory succeeds; over anything else it fails.
      guard rename(temporary, String(target)) == 0 else {
        throw errno == ENOTEMPTY || errno == EEXIST
          ? .directoryNotEmpty(path: path) : .system(operation: "rename to", path: path, code: errno)
      }
      try DataDirectory.syncDirectory(parent)
      return revision
    } catch {
      remove(temporary)
      throw error
    }
  }

  private static func fill(
    _ directory: String, _ snapshot: String, _ options: RestoreOptions, _ progress: ((SnapshotProgress) -> Bool)?
  ) throws(RecoveryError) -> UInt64 {
    let member = directory + "/member"
    let places = [member, options.log == nil ? member + "/wal" : nil].compactMap { $0 }
    for path in places {
      guard mkdir(path, 0o700) == 0 else { throw .system(operation: "create directory", path: path, code: errno) }
    }
    if let log = options.log { try DataDirectory.place(log: member + "/wal", in: log) }
    // Its log is the first start's to make.
    let file = IdentityFile(options.cluster.identity, parts: .tree)
    try file.save(member)
    let revision =
      EtcdSnapshot.isOne(snapshot)
      ? try fillFromEtcd(member + "/db", snapshot, file.store, options, progress)
      : try fill(member + "/db", snapshot, file.store, options, progress)
    // Whoever was a member of the snapshot's cluster is none of this one.
    try MemberTable.rewrite(member + "/db") { table in
      table = MemberTable(founding: options.cluster, file.store, diskID: file.diskID)
    }
    for path in [member + "/wal", member, directory] { try DataDirectory.syncDirectory(path) }
    return revision
  }

  private static func fill(
    _ database: String, _ snapshot: String, _ identity: StoreIdentity, _ options: RestoreOptions,
    _ progress: ((SnapshotProgress) -> Bool)?
  ) throws(RecoveryError) -> UInt64 {
    do throws(SnapshotError) {
      let found = try SnapshotReader(snapshot).header.words
      let format = found[StoreWord.format]
      guard format == Store.format else {
        throw SnapshotError.library("not a snapshot of a server (store format \(format))")
      }
      let words = words(found, identity, options)
      _ = try Database.restore(
        snapshot, to: database, pageSize: nil, checksDigest: !options.skipsHashCheck, progress: progress,
        check: StoreJudge.entryCheck
      ) { _ in words }
      return words[StoreWord.revision]
    } catch {
      throw .snapshot(error)
    }
  }

  private static func fillFromEtcd(
    _ database: String, _ snapshot: String, _ identity: StoreIdentity, _ options: RestoreOptions,
    _ progress: ((SnapshotProgress) -> Bool)?
  ) throws(RecoveryError) -> UInt64 {
    let source: EtcdSnapshot
    do throws(SnapshotError) {
      if !options.skipsHashCheck { try EtcdSnapshot.checkDigest(snapshot) }
      source = try EtcdSnapshot(snapshot)
    } catch { throw .snapshot(error) }
    let work = try EtcdImport(source, to: database, identity, progress)
    try work.run(options)
    return work.revision
  }

  /// The snapshot's words, but for whose they are and where the log stands.
  private static func words(_ found: [UInt64], _ identity: StoreIdentity, _ options: RestoreOptions) -> [UInt64] {
    var words = found
    words[StoreWord.clusterID] = identity.clusterID
    words[StoreWord.memberID] = identity.memberID
    words[StoreWord.appliedIndex] = 0
    words[StoreWord.appliedTerm] = 0
    if options.revisionsPassed > 0 {
      // What cannot be read any more, the first start removes.
      words[StoreWord.revision] = options.revision(after: words[StoreWord.revision])
      words[StoreWord.compactedRevision] = words[StoreWord.revision]
    }
    return words
  }

  private static func isFree(_ path: String) throws(RecoveryError) -> Bool {
    guard let directory = opendir(path) else {
      if errno == ENOENT { return true }
      if errno == ENOTDIR { return false }
      throw .system(operation: "open", path: path, code: errno)
    }
    defer { closedir(directory) }
    var names = 0
    while readdir(directory) != nil { names += 1 }
    // "." and "..".
    return names <= 2
  }

  /// What `fill` may have made.
  private static func remove(_ directory: String) {
    let member = directory + "/member"
    // The last is a link where the log lies elsewhere.
    for file in ["identity", "identity.tmp", "db", "wal"] { unlink(member + "/" + file) }
    for path in [member + "/wal", member, directory] { rmdir(path) }
  }
}
