// Endpoints of both sides, made once, with one certificate that all of them have and trust.
@testable import NeedletailTLS

struct Policies {
  /// Of TLS 1.2 and of 1.3.
  let clients: [TLSPolicy]
  /// One that lets everybody in, and one that asks for a certificate.
  let servers: [TLSPolicy]

  static let shared: Policies = { do { return try Policies() } catch { fatalError("\(error)") } }()

  private init() throws {
    let folder = Scratch.directory("tls")
    let files = try SelfSigned.files(in: folder, hosts: ["localhost"], years: 1, allowsClientAuth: true, flag: "fuzz")
    func policy(_ side: TLSOptions.Side, _ version: TLSVersion, verifies: Bool) throws -> TLSPolicy {
      var options = TLSOptions(side)
      (options.certificate, options.key, options.trusted) = (files.certificate, files.key, files.certificate)
      (options.maxVersion, options.verifies) = (version, verifies)
      return try TLSPolicy(options)
    }
    clients = try [TLSVersion.v1_2, .v1_3].map { try policy(.client, $0, verifies: true) }
    servers = try [false, true].map { try policy(.server, .v1_3, verifies: $0) }
  }
}
