// The interface through which needletailctl and replicas reach servers that speak only gRPC. The library contains no translator.

import NeedletailMessages

/// Converts between native frames and gRPC for one connection. It performs no I/O.
package protocol FrameTranslator: AnyObject, SendableMetatype {
  init(for endpoint: Endpoint) throws(ClientError)

  /// Accepts whole request frames. If it throws, no byte of these frames has been written.
  func submit(_ frames: UnsafeRawBufferPointer) throws(ClientError)

  var hasOutput: Bool { get }
  /// Appends the bytes for the server.
  func writeOutput(to out: inout OutBuffer) throws(ClientError)

  /// Accepts bytes from the server.
  func receive(_ bytes: UnsafeRawBufferPointer) throws(ClientError)

  var hasResponses: Bool { get }
  /// Replaces the contents of `frames` with whole response frames. A connection's first frame is a Hello.
  func takeResponses(into frames: inout OutBuffer)

  /// The server has sent a GOAWAY. The calls that it accepted continue, and all others end with
  /// `StatusError.notProcessed`.
  var isDraining: Bool { get }
}

/// The translator for an endpoint whose server turns out not to speak the native protocol.
struct Fallback: Sendable, Equatable {
  let translator: any FrameTranslator.Type
  var upstream: UpstreamSettings?

  static func == (a: Fallback, b: Fallback) -> Bool { a.translator == b.translator && a.upstream == b.upstream }

  /// Follows the preface on a connection without TLS. etcd reads the preface as the start of an HTTP request line, and
  /// closes the connection only once the line ends. This frame's stream number consists of line feeds. To Needletail it
  /// is the Cancel of an unknown call, which has no response.
  static func appendProbe(to out: inout OutBuffer) {
    let at = out.openFrame()
    out.closeFrame(
      at: at, rawMethod: Method.cancel.rawValue, flags: FrameFlags.endOfStream, stream: 0x0A0A_0A0A, status: 0)
  }
}

/// The settings of a replica's connection to its upstream. Such a connection uses only gRPC, and tells the server to
/// ignore the common name of its certificate.
package struct UpstreamSettings: Sendable, Equatable {
  package let responseBytesMax: Int

  package init(responseBytesMax: Int) { self.responseBytesMax = responseBytesMax }
}

extension Endpoint {
  package var upstream: UpstreamSettings? { fallback?.upstream }

  package func asUpstream(_ translator: any FrameTranslator.Type, _ settings: UpstreamSettings) -> Endpoint {
    var endpoint = self
    endpoint.fallback = Fallback(translator: translator, upstream: settings)
    return endpoint
  }

  /// The same endpoint, whose connections use `translator` if the server does not speak the native protocol.
  package func fallingBack(to translator: any FrameTranslator.Type) -> Endpoint {
    var endpoint = self
    endpoint.fallback = Fallback(translator: translator)
    return endpoint
  }
}
