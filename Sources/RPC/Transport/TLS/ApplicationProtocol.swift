// The protocols that ALPN can negotiate in a TLS handshake, with their wire names.

package enum ApplicationProtocol: String, Sendable, CaseIterable {
  case native = "needletail/1"
  case http2 = "h2"
  case http1 = "http/1.1"
}
