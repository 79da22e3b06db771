// Restores a snapshot file into a data directory, which is complete and durable before it gets its name.
//
// The directory begins a new cluster, with its own IDs and a new log. Later writes of the snapshot's cluster must never
// be mistaken for a continuation of that log. Keys, history and revision come from the snapshot, which may be in etcd's
// format.
import Glibc
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import NeedletailMember
import NeedletailSnapshot

package struct RestoreOptions: Sendable {
  /// Skips the check of the file's SHA-256. An etcd snapshot may then lack one.
  package var skipsHashCheck = false
  /// Bumps the revision by this amount, and marks all earlier revisions as compacted. A client that has seen revisions
  /// newer than the snapshot then gets an error, and never mistakes a new change for one that it has seen.
  package var revisionBump: UInt64 = 0
  /// A separate directory for the WAL. It must be empty or not exist.
  package var log: String?
  /// The restored member and its initial cluster.
  package var cluster = ClusterPlan()

  package init() {}

  /// The restored revision of a snapshot whose revision is `found`.
  func revision(after found: UInt64) -> UInt64 { min(found.addingClamped(revisionBump), StoreCheck.numberMax) }
}

package enum SnapshotRestore {
  /// Where a restore into an existing directory keeps its unfinished work.
  private static let stagingName = "member.restoring"

  /// Creates the data directory `path`, which must be empty or not exist. `progress` returns false to cancel. Returns
  /// the restored store's revision.
  package static func run(
    _ snapshot: String, to path: String, _ options: RestoreOptions = RestoreOptions(),
    progress: ((SnapshotProgress) -> Bool)? = nil
  ) throws(RecoveryError) -> UInt64 {
    let target = withoutTrailingSlashes(path)
    var options = options
    if let log = options.log, log.isEmpty || withoutTrailingSlashes(log) == target + "/member/wal" { options.log = nil }
    try requireEmpty(path, log: options.log)
    let owner = DirectoryOwner(of: target)
    if let log = options.log {
      try requireEmpty(log, log: nil)
      // This also creates the data directory if the log is inside it.
      try DirectoryOwner.makeDirectory(withoutTrailingSlashes(log), for: owner ?? DirectoryOwner(of: log))
    }
    func fill(_ directory: String) throws(RecoveryError) -> UInt64 {
      let revision = try SnapshotRestore.fill(directory, snapshot, options, progress)
      try owner?.take(tree: directory)
      return revision
    }
    guard access(target, F_OK) == 0 else {
      let parent = parentDirectory(of: target)
      if parent != "." { try DirectoryOwner.makeDirectory(parent, for: owner) }
      return try stage(in: "\(target).restoring-\(getpid())", moving: "", to: target, fill)
    }
    // Stage inside the existing directory. It may be a mount point or a symbolic link, which cannot be replaced, and
    // its parent may be read-only or on another file system.
    let lock = try DataDirectory.takeLock(target, O_RDONLY | O_DIRECTORY, of: path)
    defer { close(lock) }
    let staging = target + "/" + stagingName
    // The lock proves that an existing staging directory was left by a killed restore.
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
    do { try MemberFile.move(staging + part, to: target + part) } catch .system(_, _, ENOTEMPTY), .system(_, _, EEXIST)
    {
      throw .directoryNotEmpty(path: target)
    }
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
    // The first start creates the WAL.
    let file = IdentityFile(options.cluster.identity, parts: .tree)
    try file.save(member)
    if options.cluster.initialMembers.isEmpty {
      var history = HistoryRecord()
      history.isAloneByDefault = true
      try HistoryFile(in: directory).save(history)
    }
    let revision =
      EtcdSnapshot.isOne(snapshot)
      ? try fillFromEtcd(member + "/db", snapshot, file.store, options, progress)
      : try fill(member + "/db", snapshot, file.store, options, progress)
    // The members of the snapshot's cluster do not belong to the new one.
    try MemberTable.rewrite(member + "/db") { table in
      table = MemberTable(bootstrapping: options.cluster, file.store, diskID: file.diskID)
    }
    for path in [member + "/wal", member, directory] { try MemberFile(path).sync() }
    return revision
  }

  private static func fill(
    _ database: String, _ snapshot: String, _ identity: StoreIdentity, _ options: RestoreOptions,
    _ progress: ((SnapshotProgress) -> Bool)?
  ) throws(RecoveryError) -> UInt64 {
    do throws(SnapshotError) {
      let header = try SnapshotReader(snapshot).header
      let (found, log) = (header.words, header.trees.firstIndex { $0.name == RowConverter.treeName })
      let format = found[StoreWord.format]
      guard StoreFormat(rawValue: format) != nil else {
        throw SnapshotError.library("not a snapshot of a server (store format \(format))")
      }
      let words = words(found, identity, options)
      _ = try Database.restore(
        snapshot, to: database, pageSize: nil, checksDigest: !options.skipsHashCheck, progress: progress,
        check: StoreValidator.entryCheck,
        filter: { (tree, key, value, loader) throws(SnapshotError) in
          guard tree == log else { return try loader.add(tree: tree, key, value) }
          try RowConverter(loader.geometry).convert(key, value) {
            (key, value) throws(SnapshotError) in
            try loader.add(tree: tree, key, value)
          }
        }, words: { _ in words })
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

  /// The snapshot's user words, with the new IDs and format, and without an applied entry.
  private static func words(_ found: [UInt64], _ identity: StoreIdentity, _ options: RestoreOptions) -> [UInt64] {
    var words = found
    words[StoreWord.clusterID] = identity.clusterID
    words[StoreWord.memberID] = identity.memberID
    words[StoreWord.format] = StoreFormat.newest.rawValue
    words[StoreWord.appliedIndex] = 0
    words[StoreWord.appliedTerm] = 0
    if options.revisionBump > 0 {
      // The first start removes the compacted rows.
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
    var (names, link) = ([String](), stat())
    do { names = try MemberFile.names(in: path) } catch .system(_, _, ENOTDIR) {
      throw .directoryNotEmpty(path: path)
    } catch .system(_, _, ENOENT) {
      guard lstat(withoutTrailingSlashes(path), &link) == 0 else { return }
      throw .system(operation: "follow the symbolic link", path: path, code: ENOENT)
    }
    for name in names where name != "lost+found" && name != stagingName {
      guard let log, isSameFile(path + "/" + name, log) else { throw .directoryNotEmpty(path: path) }
    }
  }

  /// Removes the files that `fill` may have created. Follows no symbolic link, because that could lead to a member's
  /// data.
  private static func remove(_ staging: String) {
    let member = staging + "/member"
    func isDirectory(_ path: String) -> Bool {
      var status = stat()
      return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }
    if isDirectory(staging), isDirectory(member), let names = try? MemberFile.names(in: member) {
      // `wal` is an empty directory, or a link if the log is elsewhere.
      for name in names { _ = Glibc.remove(member + "/" + name) }
      rmdir(member)
    }
    rmdir(staging)
  }
}
