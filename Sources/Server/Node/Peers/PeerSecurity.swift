// TLS between members, for both dialed and accepted connections.
import CNeedletail
import NeedletailMember
import NeedletailNames
import NeedletailTLS

/// A listening socket for peer connections.
package struct PeerListener: Sendable {
  package let descriptor: Int32
  package let isSecure: Bool

  package init(_ descriptor: Int32, isSecure: Bool) {
    self.descriptor = descriptor
    self.isSecure = isSecure
  }
}

package struct PeerSecurity: Sendable {
  package let accepting: TLSEndpoint
  package let dialling: TLSEndpoint
  /// Whether a connecting peer's source address must match its certificate.
  let checksOrigins: Bool
  private let origins = PeerOrigins()
  /// Called with the address and the reason for each rejected connection.
  let report: @Sendable (_ address: String, _ why: String) -> Void

  package init(
    accepting: TLSEndpoint, dialling: TLSEndpoint, checksOrigins: Bool,
    report: @escaping @Sendable (_ address: String, _ why: String) -> Void
  ) {
    self.accepting = accepting
    self.dialling = dialling
    self.checksOrigins = checksOrigins
    self.report = report
  }

  /// Performs the client handshake, and verifies the peer's certificate for `host`.
  func greet(_ descriptor: Int32, _ host: String) throws(TLSFailure) -> PeerCipher {
    guard let policy = dialling.policy,
      let stream = TLSStream(policy, protocols: [PeerHandshake.protocols[0]], serverName: host)
    else { throw TLSFailure("tls: no certificates are loaded yet") }
    return try PeerHandshake(descriptor)(stream, dialling)
  }

  /// Performs the server handshake on an accepted connection.
  func welcome(_ descriptor: Int32) throws(TLSFailure) -> PeerCipher {
    let handshake = PeerHandshake(descriptor)
    let first = try handshake.firstByte()
    guard first == 0x16 else { throw PeerSecurity.reject(first, handshake) }
    guard let policy = accepting.policy, let stream = TLSStream(policy, protocols: PeerHandshake.protocols) else {
      throw TLSFailure("tls: no certificates are loaded yet")
    }
    let cipher = try handshake(stream, accepting)
    // A connection over a Unix socket has no source address to check.
    guard checksOrigins, nt_is_unix_socket(descriptor) == 0, let hosts = stream.peerHosts else { return cipher }
    let origin = PeerOrigin(address: HostLookup.peerAddress(descriptor))
    let why = origins.objection(to: hosts, of: origin) { $0.objection(to: hosts) }
    if let why { throw TLSFailure(why) }
    return cipher
  }

  /// Rejects a peer or an HTTP client that connected without TLS, each in its own protocol.
  private static func reject(_ first: UInt8, _ handshake: PeerHandshake) -> TLSFailure {
    guard (try? handshake.receive()) != nil else { return TLSFailure("EOF") }
    var response = Array("HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n".utf8)
    var why = "client sent an HTTP request to an HTTPS server"
    if first == PeerFrame.preface[0] {
      response = []
      PeerFrame.append(.rejection, 1, to: &response) {
        PeerMessage.rejection(PeerRejection("this member requires TLS: use an https:// peer URL")).write(to: &$0)
      }
      why = "a peer connected without TLS"
    } else if first < UInt8(ascii: "A") || first > UInt8(ascii: "Z") {
      return TLSFailure("tls: first record does not look like a TLS handshake")
    }
    response.withUnsafeBytes { try? handshake.send($0) }
    return TLSFailure(why)
  }
}
