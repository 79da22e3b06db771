// The result of a gRPC call, from the headers and trailers of its response.

import NeedletailMessages

struct GRPCStatus {
  private var httpStatus = ""
  private var hasGRPCContent = false
  private var code: StatusCode?
  private var message = ""

  var isGRPC: Bool { httpStatus == "200" && hasGRPCContent }

  var hasHeaders: Bool { !httpStatus.isEmpty }

  /// Records one header or trailer field. Its size needs no check, because nghttp2 limits a field to 64 KiB.
  mutating func note(_ name: String, _ value: UnsafeRawBufferPointer) {
    let text = String(decoding: value, as: UTF8.self)
    switch name {
    case ":status": httpStatus = text
    case "content-type": hasGRPCContent = text.hasPrefix("application/grpc")
    case "grpc-status": code = UInt32(text).flatMap(StatusCode.init) ?? .unknown
    case "grpc-message": message = Self.percentDecoded(value)
    default: break
    }
  }

  /// Nil if the call succeeded. `reset` names the HTTP/2 error code with which the stream closed.
  func error(reset: String) -> StatusError? {
    guard let code else {
      if httpStatus.isEmpty || isGRPC {
        return StatusError(.unavailable, "stream terminated by RST_STREAM with error code: \(reset)")
      }
      let isTemporary = ["429", "502", "503", "504"].contains(httpStatus)
      return StatusError(isTemporary ? .unavailable : .unknown, "the response is not gRPC (HTTP status \(httpStatus))")
    }
    if code == .ok { return nil }
    // Normalize this error's code. The client recognizes the error by its code, which differs between etcd's releases.
    if message == StatusError.notForLearners.message { return .notForLearners }
    return StatusError(code, message.isEmpty ? code.name : message)
  }

  /// An invalid escape stays as it is, as gRPC specifies.
  private static func percentDecoded(_ text: UnsafeRawBufferPointer) -> String {
    func digit(_ at: Int) -> UInt8? {
      at < text.count ? Character(Unicode.Scalar(text[at])).hexDigitValue.map { UInt8($0) } : nil
    }
    var bytes: [UInt8] = []
    var at = 0
    while at < text.count {
      if text[at] == UInt8(ascii: "%"), let high = digit(at + 1), let low = digit(at + 2) {
        bytes.append(high << 4 | low)
        at += 3
      } else {
        bytes.append(text[at])
        at += 1
      }
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
