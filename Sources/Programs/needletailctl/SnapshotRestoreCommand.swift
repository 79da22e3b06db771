// snapshot restore: creates a server's data directory from a snapshot file.

import Glibc
import NeedletailMVCC
import NeedletailMember
import NeedletailNames
import NeedletailSnapshot
import NeedletailSnapshotTools
import NeedletailSystem

extension Command {
  static let snapshotRestore = Command(
    words: ["snapshot", "restore"], usage: "FILE", summary: "Restores a snapshot to a server's data directory",
    details: """
      The data directory must be empty or not exist. It may be a mount point or a symbolic link, and may hold
      lost+found. The data appears only after the whole snapshot is verified and durable. If root runs the command,
      the data gets the owner of the data directory or, if that does not exist, of its parent.

      Keys, leases and users are restored. The revision jumps ahead and the history is compacted, so that clients
      read again instead of trusting what they saw after the snapshot. --bump-revision 0 keeps both.

      The membership is not restored: the restored server forms a new cluster.
      Start it with needletail --data-dir DIR. For several members, restore the same file once per member, with
      that member's --name and --initial-advertise-peer-urls and the same --initial-cluster, then start them all.
      A restore that is killed leaves a directory DIR.restoring-… or DIR/member.restoring, which you can remove.

      FILE may be a snapshot of etcd 3.4 to 3.6. Its keys, revisions, versions, leases, history, users and roles are
      preserved. Create it with `etcdctl snapshot save`. Do not restore etcd's
      member/snap/db: it lacks the newest acknowledged writes if etcd was killed or is running.
      """,
    flags: [
      Flag(.dataDir, value: "DIR", "data directory to create (default: ./NAME.needletail)"),
      Flag(.name, value: "NAME", "name of this member (default: default)"),
      Flag(.skipHashCheck, "do not verify the file's SHA-256"),
      Flag(.bumpRevision, value: "N", "increase the revision by N (default: 1000000000; 0 for a snapshot of etcd)"),
      Flag(.markCompacted, "mark earlier revisions as compacted; required if you give --bump-revision"),
      Flag(.walDir, value: "DIR", "separate directory for the write-ahead log"),
      Flag(.initialCluster, value: "LIST", "all members as comma-separated NAME=URL (default: only this member)"),
      Flag(.initialClusterToken, value: "TOKEN", "token that identifies the new cluster (default: etcd-cluster)"),
      Flag(.initialAdvertisePeerURLs, value: "LIST", "peer URLs of this member (default: http://localhost:2380)"),
    ]
  ) { line throws(Failure) in
    let path = try SnapshotCommand.file(line, "restore")
    let name = line.text(.name) ?? "default"
    guard !name.isEmpty, !name.contains("/") else { throw Failure.message("--name must not be empty or contain '/'") }
    let directory = line.text(.dataDir) ?? "./\(name).needletail"
    guard !directory.isEmpty else { throw Failure.message("--data-dir must not be empty") }
    let bar = ProgressLine(verb: "read")
    let options = try restoreOptions(line, isMigration: EtcdSnapshot.isOne(path))
    let revision: UInt64
    do throws(RecoveryError) {
      revision = try SnapshotRestore.run(path, to: directory, options) { progress in
        bar.show(progress)
        return true
      }
    } catch {
      bar.end()
      throw failure(error, path)
    }
    bar.end()
    if options.skipsHashCheck, EtcdSnapshot.isDatabaseCopy(path) { printError(databaseCopyWarning(path)) }
    // This is etcdctl's text, which scripts match.
    for member in options.cluster.everybody {
      printError("added member \(member.name) [\(member.peerURLs.joined(separator: " "))]")
    }
    StandardOutput.write("Snapshot of revision \(revision) restored to \(directory)\n")
    if options.revisionBump > 0 {
      printError(
        "The revision includes a bump of \(options.revisionBump), and earlier revisions are compacted. Another restore of "
          + "this or an older file would use the same revisions again: if clients have seen them, give it a larger --bump-revision "
          + "and --mark-compacted")
    }
    if (try? UserTable.read(directory: directory))?.isEnabled == true {
      StandardOutput.write("Authentication is enabled: clients need the users and passwords of the snapshot\n")
    }
  }

  /// The file does not record whether etcd shut down cleanly, so every copy gets the warning.
  private static func databaseCopyWarning(_ path: String) -> String {
    """
    Warning: \(path) is a copy of etcd's database, not a snapshot. Acknowledged writes may be missing.
    If etcd was killed or is running, its newest writes are only in its WAL, which this command does not read.
    To keep them, start etcd, run `etcdctl snapshot save`, and restore that file instead.
    """
  }

  private static func failure(_ error: RecoveryError, _ path: String) -> Failure {
    switch error {
    // A snapshot with a corrupt header looks like any other file, so check its digest. Only regular files are read,
    // because a device may have no end.
    case .snapshot(.damaged), .snapshot(.notASnapshot):
      var file = stat()
      guard stat(path, &file) == 0, file.st_mode & S_IFMT == S_IFREG, let digest = try? FileDigest(path),
        digest.expected != digest.found
      else { break }
      return .message("\(digest.difference): \(error)")
    default: break
    }
    return .message("\(error)")
  }

  /// A migration from etcd loses no writes, so its clients may continue from the revisions that they know.
  private static func restoreOptions(_ line: ParsedLine, isMigration: Bool) throws(Failure) -> RestoreOptions {
    var options = RestoreOptions()
    options.skipsHashCheck = line.isOn(.skipHashCheck)
    options.log = line.text(.walDir)
    options.cluster = try plan(line)
    if let text = line.bytes(.bumpRevision) {
      guard let count = UInt64(String(decoding: text, as: UTF8.self)) else {
        throw .badFlag(.bumpRevision, text, "expected a number of revisions")
      }
      options.revisionBump = count
    } else if !isMigration {
      options.revisionBump = 1_000_000_000
      if line.bytes(.markCompacted) == nil { return options }
    }
    guard line.isOn(.markCompacted) == (options.revisionBump > 0) else {
      throw .arguments("--mark-compacted required if --bump-revision > 0, and only then")
    }
    return options
  }

  private static func plan(_ line: ParsedLine) throws(Failure) -> ClusterPlan {
    func list(_ name: FlagName) -> [String]? { line.text(name)?.split(separator: ",").map(String.init) }
    var plan = ClusterPlan()
    plan.name = line.text(.name) ?? plan.name
    plan.token = line.text(.initialClusterToken) ?? plan.token
    plan.peerURLs = list(.initialAdvertisePeerURLs) ?? plan.peerURLs
    do throws(ClusterPlanError) {
      plan.initialMembers = try ClusterPlan.initialMembers(list(.initialCluster) ?? [])
    } catch {
      throw Failure.message("--initial-cluster: \(error)")
    }
    plan.adoptInitialMemberURLs(HostLookup.addresses)
    if let objection = plan.objection { throw Failure.message(objection) }
    return plan
  }
}
