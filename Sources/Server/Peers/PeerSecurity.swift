// TLS between members: one set of rules, whoever of two has connected to the other.
import CNeedletail
import NeedletailMember
import NeedletailNames
import NeedletailTLS

/// A socket that other members connect to.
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
  /// Whoever connects must come from where its certificate says it is.
  let checksOrigins: Bool
  private let origins = PeerOrigins()
  /// Told of each connection that was refused: who it was, and why.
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

  /// Shakes hands with a member that this one has connected to, by the name that it is known by.
  func greet(_ descriptor: Int32, _ host: String) throws(TLSFailure) -> PeerCipher {
    guard let policy = dialling.policy,
      let stream = TLSStream(policy, protocols: [PeerHandshake.protocols[0]], serverName: host)
    else { throw TLSFailure("tls: no certificates are loaded yet") }
    return try PeerHandshake(descriptor)(stream, dialling)
  }

  /// Shakes hands with whoever has connected.
  func welcome(_ descriptor: Int32) throws(TLSFailure) -> PeerCipher {
    let handshake = PeerHandshake(descriptor)
    let first = try handshake.firstByte()
    guard first == 0x16 else { throw PeerSecurity.refuse(first, handshake) }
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

  /// A member without TLS, or somebody's browser: each is told in its own way.
  private static func refuse(_ first: UInt8, _ handshake: PeerHandshake) -> TLSFailure {
    guard (try? handshake.receive()) != nil else { return TLSFailure("EOF") }
    var answer = Array("HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n".utf8)
    var why = "client sent an HTTP request to an HTTPS server"
    if first == PeerFrame.preface[0] {
      answer = []
      PeerFrame.append(.rejection, 1, to: &answer) {
        PeerMessage.rejection(PeerRejection("this member requires TLS: use an https:// peer URL")).write(to: &$0)
      }
      why = "a peer connected without TLS"
    } else if first < UInt8(ascii: "A") || first > UInt8(ascii: "Z") {
      return TLSFailure("tls: first record does not look like a TLS handshake")
    }
    answer.withUnsafeBytes { try? handshake.send($0) }
    return TLSFailure(why)
  }
}
