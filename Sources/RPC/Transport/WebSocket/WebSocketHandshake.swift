// The server's side of the WebSocket opening handshake (RFC 6455, 4.2), with the token conventions of etcd's gateway.
import COpenSSL

package struct WebSocketHandshake {
  /// The complete `101` response.
  package let response: String
  /// The subprotocol that follows `Bearer`. A browser cannot set an Authorization header on a WebSocket.
  package let protocolToken: [UInt8]?
  /// The value of the cookie `token`.
  package let cookieToken: [UInt8]?

  /// The header that lists the supported versions. A response that rejects the handshake must include it.
  package static var versionHeader: String { "Sec-WebSocket-Version: 13\r\n" }

  package init(_ head: HTTPRequestHeader) throws(HTTPRequestHeader.Rejection) {
    guard head.method.elementsEqual("GET".utf8) else { throw .init(status: 405, reason: "Method Not Allowed") }
    guard !head.hasBody else { throw .init(status: 400, reason: "a WebSocket handshake must not have a body") }
    guard head.elements(of: "sec-websocket-version").contains(where: { $0.matches("13") }) else {
      throw .init(status: 400, reason: "unsupported WebSocket version")
    }
    let keys = head.elements(of: "sec-websocket-key")
    guard keys.count == 1, Self.isNonce(keys[0]) else { throw .malformed("Sec-WebSocket-Key header") }
    guard let accept = Self.accept(keys[0]) else { throw .init(status: 500, reason: "SHA-1 is unavailable") }

    let bearer = head.elements(of: "sec-websocket-protocol").drop { !$0.elementsEqual("Bearer".utf8) }
    protocolToken = bearer.dropFirst().first.map(Array.init)
    cookieToken = Self.cookie("token", in: head)
    // A browser fails the connection unless the server selects one of the subprotocols that it offered.
    let selected = bearer.isEmpty ? "" : "Sec-WebSocket-Protocol: Bearer\r\n"
    response =
      "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
      + "Sec-WebSocket-Accept: \(accept)\r\n\(selected)\r\n"
  }

  private static func isNonce(_ key: HTTPText) -> Bool { Base64.decode(key)?.count == 16 }

  private static func accept(_ key: HTTPText) -> String? {
    let input = Array(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11".utf8
    var digest = [UInt8](repeating: 0, count: 20)
    guard EVP_Digest(input, input.count, &digest, nil, EVP_sha1(), nil) == 1 else { return nil }
    return Base64.encode(digest)
  }

  private static func cookie(_ name: String, in head: HTTPRequestHeader) -> [UInt8]? {
    let prefix = "\(name)=".utf8
    let pair = head.elements(of: "cookie", separator: ";").first { $0.starts(with: prefix) }
    // Remove all quotes. They can enclose a cookie's value, but cannot be part of it.
    return pair?.dropFirst(prefix.count).filter { $0 != UInt8(ascii: "\"") }
  }
}
