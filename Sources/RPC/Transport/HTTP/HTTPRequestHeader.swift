// The request line and headers of an HTTP/1.x request (RFC 9112), parsed in place.

/// Its pointers refer to the received bytes.
package struct HTTPRequestHeader {
  package var method = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The target's path, without the query. Empty if the target has none.
  package var path = UnsafeRawBufferPointer(start: nil, count: 0)
  /// What follows the first `?`, if anything.
  package var query = UnsafeRawBufferPointer(start: nil, count: 0)
  /// 0 for HTTP/1.0, 1 for HTTP/1.1.
  package var minorVersion = 1
  package var body = BodyLength.none
  /// The client waits for `100 Continue` before it sends the body.
  package var expectsContinue = false
  /// The target's authority if it has one, and otherwise the Host header.
  package var host = UnsafeRawBufferPointer(start: nil, count: 0)
  /// Header values, empty if the header is absent.
  package var origin = UnsafeRawBufferPointer(start: nil, count: 0)
  package var contentType = UnsafeRawBufferPointer(start: nil, count: 0)
  package var authorization = UnsafeRawBufferPointer(start: nil, count: 0)
  package var grpcTimeout = UnsafeRawBufferPointer(start: nil, count: 0)
  /// etcd's `hasleader` metadata: the request is to fail at once without a leader.
  package var requiresLeader = false
  /// The body is compressed with gzip.
  package var isPacked = false
  /// The body has another content encoding.
  package var hasUnknownCoding = false
  /// Bytes from the request's start to the end of its empty line.
  package var byteCount = 0

  private var headerLines = UnsafeRawBufferPointer(start: nil, count: 0)
  private var hostCount = 0
  /// Nil without a Transfer-Encoding header.
  private var transferCodings: [HTTPText]?
  private var connection = (close: false, keepAlive: false, upgrade: false)

  package enum BodyLength: Equatable, Sendable {
    case none
    case bytes(Int)
    case chunked
  }

  /// The error for an invalid request. The connection must be closed after the response, because the start of the next
  /// request is unknown.
  package struct Rejection: Error {
    package let status: Int
    package let reason: String

    static func malformed(_ part: String) -> Rejection { Rejection(status: 400, reason: "malformed \(part)") }
  }

  package var hasBody: Bool { body != .none && body != .bytes(0) }

  package var keepsAlive: Bool { !connection.close && (minorVersion == 1 || connection.keepAlive) }

  /// An Upgrade header in an HTTP/1.0 request must be ignored (RFC 9110, 7.8).
  package var requestsWebSocket: Bool {
    connection.upgrade && minorVersion == 1 && elements(of: "upgrade").contains { $0.matches("websocket") }
  }

  /// The list elements of all headers with the lower-case `name`. Each call parses the headers again, so use it only
  /// for headers that are rarely needed.
  func elements(of name: StaticString, separator: Unicode.Scalar = ",") -> [HTTPText] {
    var (lines, found) = (HTTPLines(headerLines), [HTTPText]())
    while let line = lines.next(), let header = Self.split(line) {
      if header.name.matches(name) { found += header.value.elements(separator: separator) }
    }
    return found
  }

  /// Parses at most `limit` bytes at the start of `bytes`. Nil if more are needed.
  package static func parse(_ bytes: UnsafeRawBufferPointer, limit: Int) throws(Rejection) -> HTTPRequestHeader? {
    var lines = HTTPLines(UnsafeRawBufferPointer(rebasing: bytes.prefix(limit)))
    var head = HTTPRequestHeader()
    guard let requestLine = lines.next() else {
      if bytes.count < limit { return nil }
      throw Rejection(status: 414, reason: "the request line is longer than \(limit >> 10) KiB")
    }
    try head.takeRequestLine(requestLine)
    let start = lines.at
    while let line = lines.next() {
      if line.isEmpty {
        head.byteCount = lines.at
        head.headerLines = UnsafeRawBufferPointer(rebasing: bytes[start..<lines.at])
        try head.validate()
        return head
      }
      guard let header = split(line) else { throw .malformed("header") }
      try head.takeHeader(header.name, header.value)
    }
    if bytes.count < limit { return nil }
    throw Rejection(status: 431, reason: "the request headers are larger than \(limit >> 10) KiB")
  }

  // MARK: - Request line

  private mutating func takeRequestLine(_ line: HTTPText) throws(Rejection) {
    let first = HTTPSyntax.skip(.token, in: line).startIndex
    guard first > line.startIndex, let last = line.lastIndex(of: UInt8(ascii: " ")), last > first + 1,
      line[first] == UInt8(ascii: " ")
    else { throw .malformed("request line") }
    method = UnsafeRawBufferPointer(rebasing: line[..<first])
    try takeVersion(UnsafeRawBufferPointer(rebasing: line[(last + 1)...]))
    let target = line[(first + 1)..<last]
    guard HTTPSyntax.skip(.target, in: target).isEmpty, takeTarget(target) else { throw .malformed("request target") }
  }

  private mutating func takeVersion(_ text: UnsafeRawBufferPointer) throws(Rejection) {
    guard text.count == 8, text.hasPrefix("HTTP/"), HTTPSyntax.isDigit(text[5]), text[6] == UInt8(ascii: "."),
      HTTPSyntax.isDigit(text[7])
    else { throw .malformed("HTTP version") }
    guard text[5] == UInt8(ascii: "1") else { throw Rejection(status: 505, reason: "unsupported HTTP version") }
    minorVersion = text[7] == UInt8(ascii: "0") ? 0 : 1
  }

  /// The four forms of RFC 9112, 3.2.
  private mutating func takeTarget(_ target: HTTPText) -> Bool {
    if method.equals("CONNECT") {
      // Close after the response. The bytes after a CONNECT request may be tunnel data rather than a request.
      connection.close = true
      return takeAuthority(target)
    }
    if target.matches("*") { return method.equals("OPTIONS") }
    var rest = target
    if target.first != UInt8(ascii: "/") {
      let isSecure = target.prefix(8).matches("https://")
      guard isSecure || target.prefix(7).matches("http://") else { return false }
      let authority = target.dropFirst(isSecure ? 8 : 7).prefix { $0 != UInt8(ascii: "/") && $0 != UInt8(ascii: "?") }
      guard takeAuthority(authority) else { return false }
      rest = target[authority.endIndex...]
    }
    path = UnsafeRawBufferPointer(rebasing: rest.prefix { $0 != UInt8(ascii: "?") })
    query = UnsafeRawBufferPointer(rebasing: rest.dropFirst(path.count + 1))
    return true
  }

  /// User information is rejected, because it can disguise the host (RFC 9110, 4.2.4).
  private mutating func takeAuthority(_ authority: HTTPText) -> Bool {
    host = UnsafeRawBufferPointer(rebasing: authority)
    return !authority.isEmpty && authority.first != UInt8(ascii: ":") && HTTPSyntax.isHost(authority)
  }

  // MARK: - Headers

  /// Splits a header line into its name and value. Nil if the line is malformed. That includes a folded line and white
  /// space before the colon, which a proxy may have read differently.
  private static func split(_ line: HTTPText) -> (name: HTTPText, value: HTTPText)? {
    let rest = HTTPSyntax.skip(.token, in: line)
    guard rest.first == UInt8(ascii: ":"), rest.startIndex > line.startIndex,
      HTTPSyntax.skip(.fieldValue, in: rest).isEmpty
    else { return nil }
    return (line[..<rest.startIndex], rest.dropFirst().trimmed)
  }

  private mutating func takeHeader(_ name: HTTPText, _ value: HTTPText) throws(Rejection) {
    let bytes = UnsafeRawBufferPointer(rebasing: value)
    if name.matches("connection") {
      for option in value.elements() { takeConnectionOption(option) }
    } else if name.matches("content-length") {
      try takeLength(value)
    } else if name.matches("transfer-encoding") {
      transferCodings = (transferCodings ?? []) + value.elements()
    } else if name.matches("content-encoding") {
      for coding in value.elements() where !coding.matches("identity") {
        if coding.matches("gzip"), !isPacked { isPacked = true } else { hasUnknownCoding = true }
      }
    } else if name.matches("expect") {
      // Ignore the header in HTTP/1.0, whose clients would mistake `100 Continue` for the final response.
      if minorVersion == 1, value.elements().contains(where: { $0.matches("100-continue") }) { expectsContinue = true }
    } else if name.matches("host") {
      guard HTTPSyntax.isHost(value) else { throw .malformed("Host header") }
      if host.isEmpty { host = bytes }
      hostCount += 1
    } else if name.matches("origin") {
      origin = bytes
    } else if name.matches("content-type") {
      contentType = bytes
    } else if name.matches("grpc-timeout") {
      if grpcTimeout.isEmpty { grpcTimeout = bytes }
    } else if name.matches("grpc-metadata-hasleader") {
      requiresLeader = value.elementsEqual("true".utf8)
    } else if name.matches("authorization") || (name.matches("grpc-metadata-token") && authorization.isEmpty) {
      authorization = bytes
    }
  }

  private mutating func takeConnectionOption(_ option: HTTPText) {
    if option.matches("close") { connection.close = true }
    if option.matches("keep-alive") { connection.keepAlive = true }
    if option.matches("upgrade") { connection.upgrade = true }
  }

  /// A length may be repeated, also as a list (RFC 9112, 6.3).
  private mutating func takeLength(_ value: HTTPText) throws(Rejection) {
    for digits in value.parts() {
      let length = digits.reduce(0) { $0.multipliedClamped(by: 10).addingClamped(Int($1 & 15)) }
      guard !digits.isEmpty, digits.allSatisfy(HTTPSyntax.isDigit), length < .max,
        body == .none || body == .bytes(length)
      else { throw .malformed("Content-Length header") }
      body = .bytes(length)
    }
  }

  /// Rejects requests whose host or length a proxy may have determined differently.
  private mutating func validate() throws(Rejection) {
    guard hostCount == 1 || (hostCount == 0 && minorVersion == 0) else {
      throw Rejection(status: 400, reason: hostCount == 0 ? "missing required Host header" : "too many Host headers")
    }
    guard let codings = transferCodings else { return }
    guard body == .none, minorVersion == 1, codings.firstIndex(where: { $0.matches("chunked") }) == codings.count - 1
    else { throw .malformed("Transfer-Encoding header") }
    guard codings.count == 1 else { throw Rejection(status: 501, reason: "unsupported transfer encoding") }
    body = .chunked
  }
}
