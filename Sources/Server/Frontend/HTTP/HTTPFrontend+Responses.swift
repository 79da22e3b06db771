// Serializes HTTP/1.1 responses, with etcd's headers and a complete or chunked body.
import Glibc
import NeedletailServices
import NeedletailTransport

extension HTTPFrontend {
  static var plainText: String { "text/plain; charset=utf-8" }
  static var json: String { "application/json" }

  private static func reason(_ code: Int) -> String {
    switch code {
    case 200: "OK"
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
  private func head(
    _ responseOptions: HTTPResponseOptions, _ code: Int, type: String?, length: Int?, fields: String, closing: Bool
  ) -> String {
    var head = "HTTP/1.1 \(code) \(HTTPFrontend.reason(code))\r\n"
    if let origin = responseOptions.allowedOrigin {
      head += "Access-Control-Allow-Headers: accept, content-type, authorization\r\n"
      head += "Access-Control-Allow-Methods: POST, GET, OPTIONS, PUT, DELETE\r\n"
      head += "Access-Control-Allow-Origin: \(origin)\r\n"
    }
    if let type { head += "Content-Type: \(type)\r\n" }
    if type == HTTPFrontend.plainText { head += "X-Content-Type-Options: nosniff\r\n" }
    head += fields + "Date: \(HTTPDate.now())\r\n"
    if code == 204 {
      // A 204 response has no Content-Length.
    } else if let length {
      head += "Content-Length: \(length)\r\n"
    } else if responseOptions.supportsChunked {
      head += "Transfer-Encoding: chunked\r\n"
    }
    if closing { return head + "Connection: close\r\n\r\n" }
    // An HTTP/1.0 client would otherwise wait for the connection to close.
    return head + (responseOptions.supportsChunked ? "\r\n" : "Connection: keep-alive\r\n\r\n")
  }

  /// Appends a complete response, and then closes the connection unless `responseOptions.keepsAlive` is set.
  func respond(
    _ connection: ConnectionPointer, _ responseOptions: HTTPResponseOptions, _ code: Int,
    _ body: UnsafeRawBufferPointer,
    type: String?, fields: String = ""
  ) {
    connection.pointee.output.append(
      head(responseOptions, code, type: type, length: body.count, fields: fields, closing: !responseOptions.keepsAlive))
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
    connection.pointee.output.append(
      head(responseOptions, 200, type: HTTPFrontend.json, length: nil, fields: fields, closing: closing))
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

/// The HTTP date format: Sun, 06 Nov 1994 08:49:37 GMT.
enum HTTPDate {
  private static let days = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
  private static let months = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
  ]

  static func now() -> String {
    var seconds = time(nil)
    var parts = tm()
    gmtime_r(&seconds, &parts)
    func two(_ number: Int32) -> String { number < 10 ? "0\(number)" : "\(number)" }
    let day = days[Int(parts.tm_wday) % 7]
    let month = months[Int(parts.tm_mon) % 12]
    let clock = "\(two(parts.tm_hour)):\(two(parts.tm_min)):\(two(parts.tm_sec))"
    return "\(day), \(two(parts.tm_mday)) \(month) \(parts.tm_year + 1900) \(clock) GMT"
  }
}
