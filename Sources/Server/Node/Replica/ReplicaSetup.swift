// How a replica reaches its upstream, and its first contact, from which a new data directory gets its cluster ID.
import NeedletailClient
import NeedletailGRPCClient
import NeedletailMember
import NeedletailMessages
import NeedletailTLS

package struct ReplicaSetup: Sendable {
  package var options: ReplicaOptions
  /// The password's stored form, with which callers' logins are checked.
  package var passwordHash = ""
  /// Used only for a new data directory.
  package var clusterID: UInt64 = 0
  /// Nil without --local-reads.
  package var localAccess: LocalAccess?
  private let endpoints: [Endpoint]
  private var tls = TLSConfiguration()

  /// Throws a message for the operator if a URL or a file is unusable.
  package init(urls: String, trustedCA: String?, certificate: String?, key: String?) throws(JoinError) {
    do { endpoints = try Endpoint.list(urls) } catch { throw JoinError("--replica-of: \(error)") }
    options = ReplicaOptions(endpoints: endpoints.map(\.text))
    (tls.authorities, tls.certificate, tls.key) = (trustedCA, certificate, key)
    if hasTLSFiles, let plain = endpoints.first(where: { $0.scheme == .plain }) {
      throw JoinError("--replica-of: \(plain) would not use the TLS files: change its scheme to https")
    }
    _ = try endpoint(0)
  }

  private var hasTLSFiles: Bool { tls.authorities != nil || tls.certificate != nil }

  /// Loads the TLS files each time, so that a new connection uses renewed certificates.
  private func endpoint(_ index: Int) throws(JoinError) -> Endpoint {
    let settings = UpstreamSettings(responseBytesMax: ReplicaOptions.responseBytesMax)
    let endpoint = endpoints[index].asUpstream(GRPCTranslator.self, settings)
    guard hasTLSFiles else { return endpoint }
    let flags = ("--replica-trusted-ca-file", "--replica-cert-file", "--replica-key-file")
    do { return endpoint.secured(by: try ClientSecurity(tls, flags: flags)) } catch { throw JoinError("\(error)") }
  }

  /// Blocks if the URL has a name.
  func resolve(_ index: Int) throws(JoinError) -> UpstreamResolver.Found {
    let endpoint = try endpoint(index)
    do { return (endpoint, try SocketAddress.resolve(endpoint)) } catch { throw JoinError("\(error)") }
  }

  /// Tries the addresses of one URL in turn, each for at most 5 s.
  package func fetchClusterID(from index: Int) throws(JoinError) -> UInt64 {
    let (endpoint, addresses) = try resolve(index)
    var failures: [JoinError] = []
    for address in addresses {
      do { return try fetchClusterID(from: endpoint, at: address) } catch { failures.append(error) }
    }
    throw JoinError(failures.map { "\($0)" }.joined(separator: "; "))
  }

  /// Logs in and probes.
  private func fetchClusterID(from endpoint: Endpoint, at address: SocketAddress) throws(JoinError) -> UInt64 {
    do {
      let deadline = NeedletailClient.Instant.now + .seconds(5)
      let connection = try ClientConnection.connect(to: endpoint, at: address, deadline: deadline)
      func call(_ method: Method, _ request: [UInt8]) throws -> UnsafeRawBufferPointer {
        _ = request.withUnsafeBytes { connection.submit(method, encoded: $0) }
        let response = try connection.receive(deadline: deadline)
        if let error = response.error { throw error.withOriginalCode }
        return response.body
      }
      if let login = options.login {
        do {
          let request = AuthenticateRequest(name: login.name, password: login.password)
          let token = try AuthenticateResponse(try call(.authenticate, request.encoded())).token
          _ = try call(.credential, CredentialRequest(token).encoded())
        } catch let error as StatusError where error == .authenticationNotEnabled {}
      }
      let response: UnsafeRawBufferPointer
      do { response = try call(.txn, UpstreamRequest.probe) } catch let error as StatusError where error == .noSpace {
        response = try call(.range, UpstreamRequest.costlyProbe)
      }
      guard let header = try HeaderResponse(response).header, header.clusterID != 0 else {
        throw JoinError("malformed response: it has no cluster ID")
      }
      return header.clusterID
    } catch let error as StatusError {
      guard error.isDenial else { throw JoinError(error.message) }
      throw JoinError(
        "the upstream denies access: \(error.message). \(ReplicaOptions.remedy(hasUser: options.login != nil))")
    } catch {
      throw JoinError(error is ProtoError ? "malformed response: \(error)" : "\(error)")
    }
  }
}
