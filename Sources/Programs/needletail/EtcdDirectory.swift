// Detects etcd's data where the server is about to start.
//
// Needletail's files have other names than etcd's. Without this check the server would create an empty store next to
// etcd's data and serve it.
import Glibc
import NeedletailSystem

enum EtcdDirectory {
  /// Throws with the migration commands if the configuration points at etcd's data. Creates and changes nothing.
  static func check(_ configuration: Configuration) throws(FlagError) {
    let directory = configuration.dataDirectory
    // The identity file takes precedence: etcd fails on a Needletail directory, but leaves a member/snap/db behind.
    guard !exists(directory + "/member/identity") else { return try checkNewLog(configuration) }
    guard configuration.replica == nil else {
      guard let file = etcdFile(in: directory) else { return }
      throw FlagError(description: "\(file) belongs to etcd: choose another --data-dir for the replica")
    }
    if configuration.usesDefaultDataDirectory, !exists(directory) { try checkDefaultOfEtcd(configuration) }
    guard let file = etcdFile(in: directory) ?? configuration.walDirectory.flatMap(etcdSegment) else { return }
    var stem = directory[...]
    while stem.count > 1, stem.last == "/" { stem = stem.dropLast() }
    throw migration(configuration, found: file, to: stem + ".needletail")
  }

  /// Without --data-dir, etcd uses NAME.etcd and Needletail uses NAME.needletail.
  private static func checkDefaultOfEtcd(_ configuration: Configuration) throws(FlagError) {
    let directory = "./\(configuration.name).etcd"
    guard !exists(directory + "/member/identity") else { return }
    // etcd's directory has mode 700, so another user cannot tell whether it holds data.
    guard errno != EACCES || !exists(directory) else {
      throw migration(configuration, found: "\(directory), which is not readable", to: configuration.dataDirectory)
    }
    guard let file = etcdFile(in: directory) else { return }
    throw migration(configuration, found: file, to: configuration.dataDirectory)
  }

  /// After a migration, --wal-dir may still name etcd's log. The server would write its own segments into it.
  private static func checkNewLog(_ configuration: Configuration) throws(FlagError) {
    guard let log = configuration.walDirectory, !isSameFile(log, configuration.dataDirectory + "/member/wal"),
      let segment = etcdSegment(in: log)
    else { return }
    throw FlagError(
      description: "cannot start: --wal-dir \(log) holds etcd's write-ahead log (found \(segment)). "
        + "No file was changed. Remove --wal-dir, or set it to an empty directory.")
  }

  // MARK: - Files

  private static func etcdFile(in directory: String) -> String? {
    let database = directory + "/member/snap/db"
    return exists(database) ? database : etcdSegment(in: directory + "/member/wal")
  }

  private static func etcdSegment(in directory: String) -> String? {
    (try? File<SystemError>.names(in: directory))?.first(where: isEtcdSegment).map { directory + "/" + $0 }
  }

  /// etcd names a segment SEQUENCE-INDEX.wal, with 16 hexadecimal digits each. Needletail's names have one number.
  private static func isEtcdSegment(_ name: String) -> Bool {
    let numbers = name.dropLast(4).split(separator: "-", omittingEmptySubsequences: false)
    return name.hasSuffix(".wal") && numbers.count == 2
      && numbers.allSatisfy { $0.utf8.count == 16 && $0.allSatisfy(\.isHexDigit) }
  }

  private static func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

  // MARK: - The error

  private static func migration(_ configuration: Configuration, found: String, to target: String) -> FlagError {
    let endpoint = configuration.advertisedURLs?.first ?? configuration.clientAddresses[0].texts[0]
    let log = configuration.walDirectory == nil ? "" : " without etcd's --wal-dir and"
    return FlagError(
      description: """
        cannot start on etcd's data (found \(found)). Needletail uses another file format. No file was changed.
        To migrate, start etcd on this data, stop all clients that write, and run:

          etcdctl --endpoints \(quoted(endpoint)) snapshot save etcd.db
          needletailctl snapshot restore etcd.db \(restoreArguments(configuration, target).map(quoted).joined(separator: " "))

        In a cluster, save one snapshot and restore that file on every member.
        Do not import member/snap/db instead: it lacks the newest writes if etcd was killed.
        Then stop etcd and start needletail\(log) with --data-dir \(quoted(target))
        """)
  }

  /// A restore stores the membership, so it needs the cluster flags of this start.
  private static func restoreArguments(_ configuration: Configuration, _ target: String) -> [String] {
    let plan = configuration.options.plan
    let members = plan.initialMembers.flatMap { member in member.peerURLs.map { "\(member.name)=\($0)" } }
    let own = [
      "--data-dir", target, "--name", plan.name, "--initial-advertise-peer-urls", plan.peerURLs.joined(separator: ","),
    ]
    guard !members.isEmpty else { return own }
    return own + ["--initial-cluster", members.joined(separator: ","), "--initial-cluster-token", plan.token]
  }

  /// Quotes a word for a POSIX shell.
  private static func quoted(_ word: String) -> String {
    let isPlain = !word.isEmpty && word.allSatisfy { $0.isLetter || $0.isNumber || "-_./:,=@+".contains($0) }
    return isPlain ? word : "'" + word.map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'"
  }
}
