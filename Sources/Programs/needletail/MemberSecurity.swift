// TLS between members, from the files to the rules that their connections go by.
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

  /// Nil where no member has TLS. Reads the files that were given: a start with bad ones shall leave nothing behind.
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
      // They are made when the data directory is. Who dials needs none: nobody would verify it.
      accepting.certificate = TLSFile(flag: "--peer-auto-tls", path: folder + "/cert.pem")
      accepting.key = TLSFile(flag: "--peer-auto-tls", path: folder + "/key.pem")
    }
    let lines = LineBudget()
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

  /// The data directory is there, and no member has connected yet.
  func start() throws(ServerError) {
    if configuration.isAutomatic {
      logger.info("automatically generate certificates", metadata: ["folder": "\(folder)"])
      do throws(TLSFileError) {
        _ = try SelfSigned.files(in: folder, hosts: hosts, years: years, isClientToo: true, flag: "--peer-auto-tls")
      } catch { throw .security(error) }
      try rules.accepting.load(logger)
    }
    let options = rules.accepting.options
    logger.info(
      "starting with peer TLS",
      metadata: [
        "cert": "\(options.certificate?.path ?? "")", "key": "\(options.key?.path ?? "")",
        "trusted-ca": "\(options.trusted?.path ?? "")", "client-cert-auth": "\(options.verifies)",
        "crl-file": "\(options.revoked?.path ?? "")",
      ])
  }

  /// Takes over files that have changed.
  func look() {
    rules.accepting.look(logger, "for incoming peer connections")
    rules.dialling.look(logger, "for outgoing peer connections")
  }
}
