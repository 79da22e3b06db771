// Serializes HTTP/1.1 responses, with etcd's headers and a complete or chunked body.
import Glibc
import NeedletailServices
import NeedletailTransport

extension HTTPFrontend {
  static var plainText: String { "text/plain; charset=utf-8" }
  static var json: String { "application/json" }

  private static func reason(_ code: Int) -> String {
    switch code {
    case 201: "Created"
    case 204: "No Content"
    case 301: "Moved Permanently"
    case 400: "Bad Request"
    case 401: "Unauthorized"
    case 403: "Forbidden"
    case 404: "Not Found"
    case 405: "Method Not Allowed"
    case 408: "Request Timeout"
    case 409: "Conflict"
    case 412: "Precondition Failed"
    case 413: "Request Entity Too Large"
    case 414: "Request URI Too Long"
    case 415: "Unsupported Media Type"
    case 421: "Misdirected Request"
    case 429: "Too Many Requests"
    case 431: "Request Header Fields Too Large"
    case 500: "Internal Server Error"
    case 501: "Not Implemented"
    case 503: "Service Unavailable"
    case 504: "Gateway Timeout"
    case 505: "HTTP Version Not Supported"
    default: "Status \(code)"
    }
  }

  /// If `length` is nil, the body is chunked. For an HTTP/1.0 client it instead ends when the connection closes.
  private func appendHead(
    _ options: HTTPResponseOptions, _ code: Int, type: String?, length: Int?, fields: String, closing: Bool,
    to out: inout OutBuffer
  ) {
    if code == 200 {
      out.append("HTTP/1.1 200 OK\r\n")
    } else {
      out.append("HTTP/1.1 \(code) \(HTTPFrontend.reason(code))\r\n")
    }
    if let origin = options.allowedOrigin {
      out.append("Access-Control-Allow-Headers: accept, content-type, authorization\r\n")
      out.append("Access-Control-Allow-Methods: POST, GET, OPTIONS, PUT, DELETE\r\n")
      out.appendField("Access-Control-Allow-Origin: ") { $0.append(origin) }
    }
    if let type { out.appendField("Content-Type: ") { $0.append(type) } }
    if type == HTTPFrontend.plainText { out.append("X-Content-Type-Options: nosniff\r\n") }
    out.append(fields)
    out.appendField("Date: ", date.append)
    if code == 204 {
      // A 204 response has no Content-Length.
    } else if let length {
      out.appendField("Content-Length: ") { $0.append(decimal: length) }
    } else if options.supportsChunked {
      out.append("Transfer-Encoding: chunked\r\n")
    }
    // An HTTP/1.0 client would otherwise wait for the connection to close.
    out.append(
      closing ? "Connection: close\r\n\r\n" : options.supportsChunked ? "\r\n" : "Connection: keep-alive\r\n\r\n")
  }

  /// Appends a complete response, and then closes the connection unless `responseOptions.keepsAlive` is set.
  func respond(
    _ connection: ConnectionPointer, _ responseOptions: HTTPResponseOptions, _ code: Int,
    _ body: UnsafeRawBufferPointer,
    type: String?, fields: String = ""
  ) {
    appendHead(
      responseOptions, code, type: type, length: body.count, fields: fields, closing: !responseOptions.keepsAlive,
      to: &connection.pointee.output)
    if !responseOptions.isHead { connection.pointee.output.append(body) }
    if !responseOptions.keepsAlive { connection.pointee.finish() }
  }

  func respond(
    _ connection: ConnectionPointer, _ responseOptions: HTTPResponseOptions, _ code: Int, _ body: String,
    type: String? = HTTPFrontend.plainText, fields: String = ""
  ) {
    var body = body
    body.withUTF8 { respond(connection, responseOptions, code, UnsafeRawBufferPointer($0), type: type, fields: fields) }
  }

  // MARK: - Chunked responses

  /// On a WebSocket, the chunks are the fragments of one message.
  func beginChunks(_ connection: ConnectionPointer, _ responseOptions: HTTPResponseOptions, fields: String = "") {
    if let socket = responseOptions.socket { return socket.send(.text, isFinal: false, on: connection) }
    let closing = !responseOptions.keepsAlive || !responseOptions.supportsChunked
    appendHead(
      responseOptions, 200, type: HTTPFrontend.json, length: nil, fields: fields, closing: closing,
      to: &connection.pointee.output)
  }

  func appendChunk(
    _ connection: ConnectionPointer, _ responseOptions: HTTPResponseOptions, _ bytes: UnsafeRawBufferPointer
  ) {
    guard !bytes.isEmpty else { return }
    if let socket = responseOptions.socket { return socket.send(.continuation, bytes, isFinal: false, on: connection) }
    if responseOptions.supportsChunked { connection.pointee.output.append(String(bytes.count, radix: 16) + "\r\n") }
    connection.pointee.output.append(bytes)
    if responseOptions.supportsChunked { connection.pointee.output.append("\r\n") }
  }

  func endChunks(_ connection: ConnectionPointer, _ responseOptions: HTTPResponseOptions) {
    if let socket = responseOptions.socket {
      socket.send(.continuation, on: connection)
      return socket.close(connection, .normal)
    }
    if responseOptions.supportsChunked { connection.pointee.output.append("0\r\n\r\n") }
    if !responseOptions.keepsAlive || !responseOptions.supportsChunked { connection.pointee.finish() }
  }
}

extension OutBuffer {
  @inline(__always) fileprivate mutating func appendField(_ start: StaticString, _ value: (inout OutBuffer) -> Void) {
    append(start)
    value(&self)
    append("\r\n")
  }
}

/// One reactor's current date. It is formatted once a second, because that takes a lock of the whole process.
final class HTTPDate {
  @exclusivity(unchecked) private var current = (seconds: -1, text: "")

  func append(to out: inout OutBuffer) {
    let now = time(nil)
    if now != current.seconds { current = (now, utcText(now, format: "%a, %d %b %Y %H:%M:%S GMT")) }
    out.append(current.text)
  }
}
