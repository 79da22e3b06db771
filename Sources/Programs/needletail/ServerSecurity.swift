// Sets up client TLS: loads, generates and reloads the certificates, and runs the handshake threads.
import Logging
import NeedletailServer
import NeedletailTLS
import NeedletailSystem
import NeedletailTransport

/// Sendable because only the main thread starts, polls and stops it.
final class ServerSecurity: @unchecked Sendable {
  private let configuration: SecurityConfiguration
  private let logger: Logger
  private let handshakes: HandshakePool
  private let lines: LogRateLimiter
  let listeners: SecureListeners
  private(set) var endpoint: TLSEndpoint
  private let folder: String
  private let hosts: [String]

  /// Returns nil if no URL uses TLS. Loads the configured files now, so that a bad one fails the start before anything
  /// is created.
  init?(_ configuration: Configuration, _ logger: Logger) throws(ServerError) {
    guard var options = configuration.security.options else { return nil }
    self.configuration = configuration.security
    self.logger = logger
    folder = configuration.dataDirectory + "/fixtures/client"
    let urls = configuration.clientAddresses + configuration.httpAddresses + configuration.metricsAddresses
    hosts = ServerSecurity.hosts(urls)
    if configuration.security.isAutomatic {
      // `start` generates these files once the data directory exists.
      options.certificate = TLSFile(flag: "--auto-tls", path: folder + "/cert.pem")
      options.key = TLSFile(flag: "--auto-tls", path: folder + "/key.pem")
    }
    endpoint = TLSEndpoint("client", options)
    handshakes = HandshakePool(HandshakePool.Limits(threads: max(1, configuration.options.reactors.count / 2)))
    let lines = LogRateLimiter()
    self.lines = lines
    listeners = SecureListeners(handshakes) { endpoint, peer, failure in
      guard lines.take() else { return }
      logger.warning(
        "rejected connection on \(endpoint.name) endpoint",
        metadata: ["remote-addr": "\(peer)", "error": "\(failure.description)"])
    }
    if !configuration.security.isAutomatic { try endpoint.load(logger) }
  }

  /// The host names that a generated certificate must cover for `urls`.
  static func hosts(_ urls: [ListenURL]) -> [String] {
    var hosts = ["localhost"]
    for url in urls where url.mode != .plain {
      if case .tcp(let host, _) = url.address, !host.isEmpty, !hosts.contains(host) { hosts.append(host) }
    }
    return hosts
  }

  /// Starts the handshake threads. The data directory must exist.
  func start() throws(ServerError) {
    if configuration.isAutomatic {
      logger.info("automatically generate certificates", metadata: ["folder": "\(folder)"])
      do throws(TLSFileError) {
        _ = try SelfSigned.files(
          in: folder, hosts: hosts, years: configuration.years, allowsClientAuth: false, flag: "--auto-tls")
      } catch { throw .security(error) }
      try endpoint.load(logger)
    }
    do { try handshakes.start() } catch { throw .thread(error) }
    endpoint.logStart(logger, "client")
  }

  /// Reloads the files that have changed.
  func look() { endpoint.look(logger, "for clients") }

  /// Call this after all reactors have stopped.
  func stop() { handshakes.stop() }

  /// The TLS settings of the listener for each URL, or nil for a plaintext one.
  func security(of urls: [ListenURL], protocols: [ApplicationProtocol]) -> [ListenerSecurity?] {
    urls.map { url in
      url.mode == .plain ? nil : ListenerSecurity(endpoint, protocols: protocols, allowsPlaintext: url.mode == .both)
    }
  }
}
