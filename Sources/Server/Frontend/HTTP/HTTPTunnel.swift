// Translates one HTTP/2 stream to an HTTP/1.1 request, and the response back. The HTTP frontend then serves both versions with the
// same code.
import NeedletailTransport

final class HTTPTunnel {
  /// The response bytes that the stream may buffer while it waits for its window.
  private static var heldBytesMax: Int { 64 << 10 }

  /// The inner connection that the HTTP frontend sees.
  let inner: (slot: UInt32, generation: UInt32)
  /// Translated, and not yet consumed by the HTTP frontend.
  var request = OutBuffer.fallible
  /// The request has no Content-Length, and its last chunk has not been translated.
  private var needsChunks = false
  private var isHead = false
  /// Nil until the response's headers have been sent.
  private var response: HTTPBodyReader?

  init(_ session: HTTP2Session, _ stream: HTTP2StreamPointer, inner: ConnectionPointer) {
    self.inner = (inner.pointee.slot, inner.pointee.generation)
    let fields = session.requestFields(stream)
    func value(_ name: String) -> [UInt8]? { fields.first { $0.name == name }?.value }
    let method = value(":method") ?? []
    isHead = method.elementsEqual("HEAD".utf8)
    let hasBody = !stream.pointee.flags.contains(.clientEnded) || session.hasRest(stream)
    needsChunks = hasBody && value("content-length") == nil

    var text = method + " ".utf8
    text += (value(":path") ?? []) + " HTTP/1.1\r\nhost: ".utf8
    text += (value(":authority") ?? value("host") ?? []) + "\r\n".utf8
    for (name, value) in fields where !name.hasPrefix(":") && name != "host" && name != "expect" {
      text += Array("\(name): ".utf8) + value + "\r\n".utf8
    }
    text += "\(needsChunks ? "transfer-encoding: chunked\r\n" : "")connection: close\r\n\r\n".utf8
    text.withUnsafeBytes { request.append($0) }
  }

  deinit { request.free() }

  var hasResponded: Bool { response != nil }
  var isComplete: Bool { response?.isComplete ?? false }

  /// Moves the part of the body that has arrived into `request`. False if some of it was lost.
  func takeBody(_ session: HTTP2Session, _ stream: HTTP2StreamPointer) -> Bool {
    guard let body = session.requestBody(stream) else { return false }
    if !body.isEmpty {
      if needsChunks { request.append(String(body.count, radix: 16) + "\r\n") }
      request.append(body)
      if needsChunks { request.append("\r\n") }
      session.took(bytes: body.count, of: stream)
    }
    if needsChunks, stream.pointee.flags.contains(.clientEnded) {
      request.append("0\r\n\r\n")
      needsChunks = false
    }
    return !request.isRejected
  }

  /// Moves the HTTP frontend's output to the stream, unless the stream already buffers `heldBytesMax`.
  func sendResponse(_ output: inout OutBuffer, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    guard !output.isEmpty, stream.pointee.heldBytes < Self.heldBytesMax else { return }
    defer { output.removeAll() }
    let start = response == nil ? sendHeaders(output.bytes, session, stream) : 0
    guard !stream.pointee.flags.contains(.closed) else { return }
    let body = UnsafeRawBufferPointer(rebasing: output.bytes[start...])
    session.sendBody(on: stream) { _ = try? response?.take(body, limit: .max, into: &$0) }
    if isComplete { session.end(stream, 0, "") }
  }

  /// Returns where the body begins. The HTTP frontend writes the headers all at once.
  private func sendHeaders(_ text: UnsafeRawBufferPointer, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) -> Int
  {
    var (fields, length, at) = ([(name: String, value: String)](), HTTPRequestHeader.BodyLength.none, 0)
    while let end = text[at...].firstIndex(of: UInt8(ascii: "\n")) {
      let words = String(decoding: text[at..<end].dropLast(), as: UTF8.self).split(separator: " ", maxSplits: 1)
      at = end + 1
      guard let first = words.first, let rest = words.last else { break }
      let (name, value) = fields.isEmpty ? (":status", rest.prefix(3)) : (first.dropLast().lowercased(), rest)
      if name == "content-length" { length = .bytes(Int(value) ?? 0) }
      if name == "transfer-encoding" {
        length = .chunked
      } else if name != "connection" {
        fields.append((name, String(value)))
      }
    }
    response = HTTPBodyReader(isHead ? .none : length)
    session.sendHeaders(fields, on: stream)
    return at
  }
}
