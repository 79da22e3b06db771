// The flags of a read replica, and its first start.
import Glibc
import Logging
import NeedletailMember
import NeedletailServer
import NeedletailServices
import NeedletailTransport

extension FlagTable {
  static let replica = Group(
    title: "Read replica",
    flags: [
      Flag(
        "replica-of",
        "Comma-separated client URLs of an etcd or Needletail cluster. The server then keeps a copy of that upstream, "
          + "serves reads and watches from it, and forwards writes."),
      Flag("replica-user", "User at the upstream, who must be able to read all keys. Callers log in as this user too."),
      Flag("replica-password-file", "Path to a file with that user's password. One trailing newline is ignored."),
      Flag("replica-trusted-ca-file", "Path to the CA certificates that verify the upstream."),
      Flag("replica-cert-file", "Path to the client certificate for the upstream. Its common name is not a user."),
      Flag("replica-key-file", "Path to that certificate's private key."),
      Flag(
        "local-reads", .boolean, "false",
        "Let processes of the replica's operating system user read its store through shared memory."),
      Flag("local-reads-group", "Name or ID of a group whose members may do so too. They can read all keys."),
    ])
}

extension ReplicaSetup {
  private static let memberFlags: Set = [
    "listen-peer-urls", "initial-advertise-peer-urls", "initial-cluster", "initial-cluster-state",
    "initial-cluster-token",
    "force-new-cluster", "quota-backend-bytes", "auto-compaction-retention", "auto-compaction-mode", "enable-v2",
    "wal-dir",
  ]

  /// Nil without --replica-of. `clientURLs` are the listeners that serve the API.
  init?(_ flags: FlagValues, clientURLs: [ListenURL], _ users: UserOptions) throws(FlagError) {
    func value(_ name: String) -> String? { flags.isSet(name) ? flags[name] : nil }
    guard let urls = value("replica-of") else {
      guard let flag = FlagTable.replica.flags.first(where: { flags.isSet($0.name) }) else { return nil }
      throw FlagError(description: "--\(flag.name) requires --replica-of")
    }
    try Self.checkConflicts(flags, clientURLs)
    do {
      try self.init(
        urls: urls, trustedCA: value("replica-trusted-ca-file"), certificate: value("replica-cert-file"),
        key: value("replica-key-file"))
    } catch { throw FlagError(description: error.description) }
    if flags.isOn("local-reads") { localAccess = LocalAccess(group: try value("local-reads-group").map(Self.groupID)) }
    guard let name = value("replica-user"), let path = value("replica-password-file") else { return }
    let login = ReplicaOptions.Login(name: name, password: try Self.password(in: path))
    options.login = login
    do { passwordHash = try users.hash(login.password) } catch {
      throw FlagError(description: "--replica-password-file: \(error.message)")
    }
  }

  private static func checkConflicts(_ flags: FlagValues, _ clientURLs: [ListenURL]) throws(FlagError) {
    for name in FlagTable.server.flags.map(\.name) where flags.isSet(name) {
      guard memberFlags.contains(name) || name.hasPrefix("peer-") || name.hasPrefix("discovery") else { continue }
      throw FlagError(description: "--\(name) conflicts with --replica-of: it applies only to a member of a cluster")
    }
    for (flag, needed) in [("user", "password-file"), ("password-file", "user"), ("key-file", "cert-file")]
    where flags.isSet("replica-\(flag)") && !flags.isSet("replica-\(needed)") {
      throw FlagError(description: "--replica-\(flag) requires --replica-\(needed)")
    }
    if flags.isSet("local-reads-group"), !flags.isOn("local-reads") {
      throw FlagError(description: "--local-reads-group requires --local-reads")
    }
    // Otherwise a caller without a certificate would reach an upstream that requires one.
    if flags.isSet("replica-cert-file"),
      !flags.isOn("client-cert-auth") || clientURLs.contains(where: { $0.mode != .tls })
    {
      throw FlagError(description: "--replica-cert-file requires --client-cert-auth, and TLS on every client URL")
    }
  }

  /// A number needs no entry in the group database, which a container may lack.
  private static func groupID(_ name: String) throws(FlagError) -> gid_t {
    guard let id = getgrnam(name)?.pointee.gr_gid ?? gid_t(name), id != .max else {
      throw FlagError(description: "--local-reads-group: there is no group named '\(name)'")
    }
    return id
  }

  private static func password(in path: String) throws(FlagError) -> String {
    var bytes = [UInt8](repeating: 0, count: 1024)
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    defer { if descriptor >= 0 { close(descriptor) } }
    let count = descriptor < 0 ? -1 : read(descriptor, &bytes, bytes.count)
    guard count >= 0 else {
      throw FlagError(description: "--replica-password-file: \(path): \(String(cString: strerror(errno)))")
    }
    var text = bytes[..<count]
    if text.last == UInt8(ascii: "\n") { text.removeLast(text.dropLast().last == UInt8(ascii: "\r") ? 2 : 1) }
    guard !text.isEmpty, let password = String(validating: text, as: UTF8.self) else {
      throw FlagError(description: "--replica-password-file: \(path) is empty or not UTF-8")
    }
    return password
  }

  /// Every response header has the upstream's cluster ID, so a new replica cannot serve before it knows that. Retries
  /// until an endpoint responds. `pause` waits, and returns false if the process is to stop; so does this function then.
  mutating func awaitUpstream(_ logger: Logger, pause: () -> Bool) -> Bool {
    for attempt in 0... {
      let (round, index) = attempt.quotientAndRemainder(dividingBy: options.endpoints.count)
      do {
        clusterID = try fetchClusterID(from: index)
        return true
      } catch {
        if round < 2 || round % 30 == 0 {
          logger.warning(
            "the upstream is unavailable; a new replica does not listen until it has reached it",
            metadata: ["endpoint": "\(options.endpoints[index])", "why": "\(error)"])
        }
      }
      guard pause() else { break }
    }
    return false
  }
}
