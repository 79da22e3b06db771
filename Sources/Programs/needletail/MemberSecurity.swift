// Sets up peer TLS: loads, generates and reloads the certificates for peer connections.
import Logging
import NeedletailServer
import NeedletailTLS
import NeedletailTransport

struct MemberSecurity {
  private let configuration: PeerSecurityConfiguration
  private let logger: Logger
  private let folder: String
  private let hosts: [String]
  private let years: Int
  let rules: PeerSecurity

  /// Returns nil if no peer URL uses TLS. Loads the configured files now, so that a bad one fails the start before
  /// anything is created.
  init?(_ configuration: Configuration, _ logger: Logger) throws(ServerError) {
    let cluster = configuration.cluster
    guard let sides = cluster.security.sides else { return nil }
    var accepting = sides.accepting
    self.configuration = cluster.security
    self.logger = logger
    folder = configuration.dataDirectory + "/fixtures/peer"
    hosts = ServerSecurity.hosts(cluster.listenAddresses ?? [])
    years = configuration.security.years
    if cluster.security.isAutomatic {
      // `start` generates these files once the data directory exists. Outgoing connections need no certificate, because
      // no peer would verify it.
      accepting.certificate = TLSFile(flag: "--peer-auto-tls", path: folder + "/cert.pem")
      accepting.key = TLSFile(flag: "--peer-auto-tls", path: folder + "/key.pem")
    }
    let lines = LogRateLimiter()
    rules = PeerSecurity(
      accepting: TLSEndpoint("peer", accepting), dialling: TLSEndpoint("peer", sides.dialling),
      checksOrigins: cluster.security.checksOrigins
    ) { address, why in
      guard lines.take() else { return }
      logger.warning(
        "rejected connection on peer endpoint", metadata: ["remote-addr": "\(address)", "error": "\(why)"])
    }
    try rules.dialling.load(logger)
    if !cluster.security.isAutomatic { try rules.accepting.load(logger) }
  }

  /// Call this after the data directory exists and before any peer connects.
  func start() throws(ServerError) {
    if configuration.isAutomatic {
      logger.info("automatically generate certificates", metadata: ["folder": "\(folder)"])
      do throws(TLSFileError) {
        _ = try SelfSigned.files(
          in: folder, hosts: hosts, years: years, allowsClientAuth: true, flag: "--peer-auto-tls")
      } catch { throw .security(error) }
      try rules.accepting.load(logger)
    }
    rules.accepting.logStart(logger, "peer")
  }

  /// Reloads the files that have changed.
  func look() {
    rules.accepting.look(logger, "for incoming peer connections")
    rules.dialling.look(logger, "for outgoing peer connections")
  }
}
