// Names for the codes on the wire, so that a failed check prints the name.
import NeedletailTransport
import Testing

extension StatusCode {
  /// Fails the test if gRPC does not define `number`.
  init(wire number: UInt32) {
    let code = StatusCode(rawValue: number)
    if code == nil { Issue.record("\(number) is not a gRPC status code") }
    self = code ?? StatusCode.unknown
  }
}

extension HTTP2Error {
  /// Fails the test if `number` is not one of the codes that the server sends.
  init(wire number: UInt32) {
    let code = HTTP2Error(rawValue: number)
    if code == nil { Issue.record("\(number) is not one of the server's HTTP/2 error codes") }
    self = code ?? HTTP2Error.internalError
  }
}

extension FrameHeader {
  /// The status of a response.
  var code: StatusCode { StatusCode(wire: status) }
}
