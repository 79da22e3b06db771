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
  /// Where a restore into an existing directory keeps its unfinished work.
  private static let stagingName = "member.restoring"

  /// Makes the data directory `path`, which must not exist, or be empty. `progress` stops it by answering false.
  /// Returns the revision that the store is at.
  package static func run(
    _ snapshot: String, to path: String, _ options: RestoreOptions = RestoreOptions(),
    progress: ((SnapshotProgress) -> Bool)? = nil
  ) throws(RecoveryError) -> UInt64 {
    let target = withoutTrailingSlashes(path)
    var options = options
    if let log = options.log, log.isEmpty || withoutTrailingSlashes(log) == target + "/member/wal" { options.log = nil }
    try requireEmpty(path, log: options.log)
    if let log = options.log {
      try requireEmpty(log, log: nil)
      // This also creates the data directory if the log is inside it.
      try DataDirectory.makeDirectory(withoutTrailingSlashes(log))
    }
    func fill(_ directory: String) throws(RecoveryError) -> UInt64 {
      try SnapshotRestore.fill(directory, snapshot, options, progress)
    }
    guard access(target, F_OK) == 0 else {
      let parent = DataDirectory.parent(of: target)
      if parent != "." { try DataDirectory.makeDirectory(parent) }
      return try stage(in: "\(target).restoring-\(getpid())", moving: "", to: target, fill)
    }
    // A mount point or a symbolic link cannot be replaced, and its parent may be read-only or on another file system.
    let lock = try DataDirectory.takeLock(target, O_RDONLY | O_DIRECTORY, of: path)
    defer { close(lock) }
    let staging = target + "/" + stagingName
    // The lock proves that this is left from a restore that was killed.
    remove(staging)
    return try stage(in: staging, moving: "/member", to: target, fill)
  }

  /// Fills the new directory `staging`, renames its `part` to the same part of `target`, and removes the rest.
  private static func stage(
    in staging: String, moving part: String, to target: String, _ fill: (String) throws(RecoveryError) -> UInt64
  ) throws(RecoveryError) -> UInt64 {
    guard mkdir(staging, 0o700) == 0 else { throw .system(operation: "create directory", path: staging, code: errno) }
    defer { remove(staging) }
    let revision = try fill(staging)
    // A directory can replace only an empty directory.
    guard rename(staging + part, target + part) == 0 else {
      throw errno == ENOTEMPTY || errno == EEXIST
        ? .directoryNotEmpty(path: target) : .system(operation: "rename to", path: target + part, code: errno)
    }
    try DataDirectory.syncDirectory(DataDirectory.parent(of: target + part))
    return revision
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

  private static func withoutTrailingSlashes(_ path: String) -> String {
    var path = path
    while path.count > 1, path.last == "/" { path.removeLast() }
    return path
  }

  /// Accepts a missing directory. A volume's lost+found, an unfinished restore and the directory `log` are not content.
  private static func requireEmpty(_ path: String, log: String?) throws(RecoveryError) {
    guard let directory = opendir(path) else {
      let code = errno
      if code == ENOTDIR { throw .directoryNotEmpty(path: path) }
      guard code == ENOENT else { throw .system(operation: "open", path: path, code: code) }
      var link = stat()
      guard lstat(withoutTrailingSlashes(path), &link) == 0 else { return }
      throw .system(operation: "follow the symbolic link", path: path, code: code)
    }
    defer { closedir(directory) }
    while let name = nextName(in: directory) {
      if name == "lost+found" || name == stagingName { continue }
      guard let log, isSameFile(path + "/" + name, log) else { throw .directoryNotEmpty(path: path) }
    }
  }

  private static func isSameFile(_ first: String, _ second: String) -> Bool {
    var (a, b) = (stat(), stat())
    return stat(first, &a) == 0 && stat(second, &b) == 0 && a.st_dev == b.st_dev && a.st_ino == b.st_ino
  }

  /// Skips "." and "..".
  private static func nextName(in directory: OpaquePointer) -> String? {
    while let entry = readdir(directory) {
      let name = withUnsafeBytes(of: &entry.pointee.d_name) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
      if name != ".", name != ".." { return name }
    }
    return nil
  }

  /// Removes what `fill` may have made. Follows no symbolic link, because that could lead to a member's data.
  private static func remove(_ staging: String) {
    let member = staging + "/member"
    func isDirectory(_ path: String) -> Bool {
      var status = stat()
      return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }
    if isDirectory(staging), isDirectory(member), let directory = opendir(member) {
      // `wal` is an empty directory, or a link if the log is elsewhere.
      while let name = nextName(in: directory) { _ = Glibc.remove(member + "/" + name) }
      closedir(directory)
      rmdir(member)
    }
    rmdir(staging)
  }
}
