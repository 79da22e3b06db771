// The flags of a read replica, and its first start.
import Glibc
import Logging
import NeedletailMember
import NeedletailServer
import NeedletailServices
import NeedletailTransport

extension Flag {
  static let replicaOf = Flag(
    "replica-of",
    "Comma-separated client URLs of an etcd or Needletail cluster. The server then keeps a copy of that upstream, "
      + "serves reads and watches from it, and forwards writes.")
  static let replicaUser = Flag(
    "replica-user", "User at the upstream, who must be able to read all keys. Callers log in as this user too.")
  static let replicaPasswordFile = Flag(
    "replica-password-file", "Path to a file with that user's password. One trailing newline is ignored.")
  static let replicaTrustedCAFile = Flag(
    "replica-trusted-ca-file", "Path to the CA certificates that verify the upstream.")
  static let replicaCertFile = Flag(
    "replica-cert-file", "Path to the client certificate for the upstream. Its common name is not a user.")
  static let replicaKeyFile = Flag("replica-key-file", "Path to that certificate's private key.")
  static let localReads = Flag(
    "local-reads", .boolean, "false",
    "Let processes of the replica's operating system user read its store through shared memory.")
  static let localReadsGroup = Flag(
    "local-reads-group", "Name or ID of a group whose members may do so too. They can read all keys.")
}

extension FlagTable {
  static let replica = Group(
    title: "Read replica",
    flags: [
      .replicaOf, .replicaUser, .replicaPasswordFile, .replicaTrustedCAFile, .replicaCertFile, .replicaKeyFile,
      .localReads, .localReadsGroup,
    ])
}

extension ReplicaSetup {
  /// Nil without --replica-of. `clientURLs` are the listeners that serve the API.
  init?(_ flags: FlagValues, clientURLs: [ListenURL], _ users: UserOptions) throws(FlagError) {
    func value(_ flag: Flag) -> String? { flags.isSet(flag) ? flags[flag] : nil }
    guard let urls = value(.replicaOf) else {
      guard let flag = FlagTable.replica.flags.first(where: flags.isSet) else { return nil }
      throw FlagError(description: "\(flag) requires --replica-of")
    }
    try Self.checkConflicts(flags, clientURLs)
    do {
      try self.init(
        urls: urls, trustedCA: value(.replicaTrustedCAFile), certificate: value(.replicaCertFile),
        key: value(.replicaKeyFile))
    } catch { throw FlagError(description: error.description) }
    if flags.isOn(.localReads) { localAccess = LocalAccess(group: try value(.localReadsGroup).map(Self.groupID)) }
    guard let name = value(.replicaUser), let path = value(.replicaPasswordFile) else { return }
    let login = ReplicaOptions.Login(name: name, password: try Self.password(in: path))
    options.login = login
    do { passwordHash = try users.hash(login.password) } catch {
      throw FlagError(description: "--replica-password-file: \(error.message)")
    }
  }

  private static func checkConflicts(_ flags: FlagValues, _ clientURLs: [ListenURL]) throws(FlagError) {
    for flag in FlagTable.server.flags where flags.isSet(flag) {
      guard flag.traits.contains(.memberOnly) || ["peer-", "discovery"].contains(where: flag.name.hasPrefix) else {
        continue
      }
      throw FlagError(description: "\(flag) conflicts with --replica-of: it applies only to a member of a cluster")
    }
    let requirements: [(Flag, Flag)] = [
      (.replicaUser, .replicaPasswordFile), (.replicaPasswordFile, .replicaUser), (.replicaKeyFile, .replicaCertFile),
      (.localReadsGroup, .localReads),
    ]
    for (flag, needed) in requirements where flags.isSet(flag) && !flags.isSet(needed) {
      throw FlagError(description: "\(flag) requires \(needed)")
    }
    // Otherwise a caller without a certificate would reach an upstream that requires one.
    if flags.isSet(.replicaCertFile),
      !flags.isOn(.clientCertAuth) || clientURLs.contains(where: { $0.mode != .tls })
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
    var text: [UInt8]
    do { text = try File<SystemError>(path).read(1024) } catch {
      throw FlagError(description: "--replica-password-file: \(path): \(error.reason)")
    }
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
