// Maps each native stream of a connection to a gRPC call. nghttp2 does the HTTP/2 framing and flow control.

import CNghttp2
import NeedletailClient
import NeedletailMessages

package final class GRPCTranslator: FrameTranslator {
  /// The window only has to fill the link. The client reads its socket no faster than it consumes responses.
  private static let windowBytes: Int32 = 16 << 20
  private static let closingMax = 1024

  private let endpoint: Endpoint
  private var session: OpaquePointer?
  /// The open calls by HTTP/2 stream, and their HTTP/2 streams by native stream.
  private(set) var calls: [Int32: GRPCCall] = [:]
  private var streamIDs: [UInt32: Int32] = [:]
  /// The streams whose calls have ended with an early response. They are half-closed and not reset, because servers
  /// limit the rate of resets and count them as errors.
  private(set) var closing: Set<Int32> = []
  /// Native stream numbers increase, so a frame with a higher number opens a call.
  private var lastStream: UInt32 = 0
  private var token = ""
  private var isGreeted = false
  package private(set) var isDraining = false
  private var responses = OutBuffer()

  package init(for endpoint: Endpoint) throws(ClientError) {
    self.endpoint = endpoint
    var callbacks: OpaquePointer?
    try check(nghttp2_session_callbacks_new(&callbacks))
    defer { nghttp2_session_callbacks_del(callbacks) }
    Self.install(callbacks)
    try check(nghttp2_session_client_new(&session, callbacks, Unmanaged.passUnretained(self).toOpaque()))
    let settings = [(NGHTTP2_SETTINGS_ENABLE_PUSH, 0), (NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, Self.windowBytes)].map {
      nghttp2_settings_entry(settings_id: Int32($0.0.rawValue), value: UInt32($0.1))
    }
    try check(nghttp2_submit_settings(session, 0, settings, settings.count))
    try check(nghttp2_session_set_local_window_size(session, 0, 0, Self.windowBytes))
  }

  deinit {
    nghttp2_session_del(session)
    responses.free()
  }

  private func check(_ result: some BinaryInteger) throws(ClientError) {
    guard result < 0 else { return }
    throw .disconnected("\(endpoint): HTTP/2: \(String(cString: nghttp2_strerror(Int32(clamping: result))))")
  }

  // MARK: Requests

  package func submit(_ frames: UnsafeRawBufferPointer) throws(ClientError) {
    var parser = FrameParser(frames, side: .server, bodyLimit: .max)
    while let frame = try? parser.next() {
      if frame.header.stream > lastStream {
        lastStream = frame.header.stream
        try open(frame)
      } else if let id = streamIDs[frame.header.stream] {
        // Cancel the call instead of half-closing it. The client ends a stream only to abandon it, and etcd would
        // continue a watch after a half-close.
        if frame.header.isEndOfStream {
          cancel(id, .cancelled)
        } else {
          calls[id]?.send(frame.body)
          // This fails harmlessly if the stream was not waiting for data.
          nghttp2_session_resume_data(session, id)
        }
      }
    }
  }

  private func open(_ frame: Frame) throws(ClientError) {
    let bytesMax = endpoint.upstream?.responseBytesMax ?? FrameLimits.responseBodyBytes
    guard let call = GRPCCall(frame, responseBytesMax: bytesMax) else { return respondLocally(to: frame) }
    guard !isDraining else { return call.finish(.notProcessed, &responses) }
    guard nghttp2_session_check_request_allowed(session) != 0 else {
      throw .disconnected("\(endpoint) is closing the connection")
    }
    var body = nghttp2_data_provider(source: nghttp2_data_source(), read_callback: Self.readRequest)
    let id = Self.withFields(headers(of: call)) { nghttp2_submit_request(session, nil, $0, $0.count, &body, nil) }
    try check(id)
    calls[id] = call
    streamIDs[frame.header.stream] = id
  }

  private func respondLocally(to frame: Frame) {
    let header = frame.header
    guard header.method == .credential, let credential = try? CredentialRequest(frame.body) else {
      return responses.appendErrorFrame(
        rawMethod: header.rawMethod, stream: header.stream, code: .unimplemented,
        message: "\(endpoint) speaks only gRPC, and this request requires Needletail's native protocol")
    }
    token = credential.token
    let at = responses.openFrame()
    responses.closeFrame(
      at: at, rawMethod: header.rawMethod, flags: FrameFlags.response | FrameFlags.endOfStream, stream: header.stream,
      status: 0)
  }

  private func headers(of call: GRPCCall) -> [(name: String, value: String)] {
    var fields = [
      (":method", "POST"), (":scheme", endpoint.security == nil ? "http" : "https"), (":path", call.rpc.path),
      (":authority", authority), ("content-type", "application/grpc"), ("te", "trailers"),
    ]
    // grpc-timeout allows at most eight digits, so a longer timeout is sent in seconds.
    let timeout_ms = call.request.status
    if timeout_ms > 0 {
      fields.append(("grpc-timeout", timeout_ms < 100_000_000 ? "\(timeout_ms)m" : "\(timeout_ms / 1000 + 1)S"))
    }
    // etcd rejects a login that carries an expired token.
    if !token.isEmpty, call.rpc != .authenticate { fields.append(("token", token)) }
    // With this header, a member without a leader ends the stream, and the client reopens it elsewhere.
    if call.isLongLived { fields.append(("hasleader", "true")) }
    // etcd takes this header to mean that its gateway sent the request, and then ignores the client certificate's name.
    if endpoint.upstream != nil { fields.append(("grpcgateway-accept", "*/*")) }
    return fields
  }

  private var authority: String {
    guard case .network(let host, let port) = endpoint.address else { return "localhost" }
    // An IPv6 zone is not valid in the field.
    return host.contains(":") ? "[\(host.prefix { $0 != "%" })]:\(port)" : "\(host):\(port)"
  }

  /// The fields are valid only during `body`. nghttp2 copies them.
  private static func withFields(_ fields: [(name: String, value: String)], _ body: ([nghttp2_nv]) -> Int32) -> Int32 {
    var bytes = fields.flatMap { Array($0.name.utf8) + $0.value.utf8 }
    return bytes.withUnsafeMutableBufferPointer { buffer in
      var next = buffer.baseAddress
      return body(
        fields.map { field in
          let (nameCount, valueCount) = (field.name.utf8.count, field.value.utf8.count)
          defer { next = next?.advanced(by: nameCount + valueCount) }
          return nghttp2_nv(
            name: next, value: next?.advanced(by: nameCount), namelen: nameCount, valuelen: valueCount, flags: 0)
        })
    }
  }

  package var hasOutput: Bool { nghttp2_session_want_write(session) != 0 }

  package func writeOutput(to out: inout OutBuffer) throws(ClientError) {
    while true {
      var bytes: UnsafePointer<UInt8>?
      let count = nghttp2_session_mem_send(session, &bytes)
      try check(count)
      guard count > 0, let bytes else { break }
      out.append(bytes, count)
    }
    // nghttp2 stops reading after a protocol error, or when the last call has ended after a GOAWAY. Only the former is
    // a failure.
    guard nghttp2_session_want_read(session) != 0 || isDraining && calls.isEmpty else {
      throw .disconnected("\(endpoint): the HTTP/2 session has ended")
    }
  }

  // MARK: Responses

  package func receive(_ bytes: UnsafeRawBufferPointer) throws(ClientError) {
    guard let start = bytes.baseAddress, !bytes.isEmpty else { return }
    try check(nghttp2_session_mem_recv(session, start.assumingMemoryBound(to: UInt8.self), bytes.count))
  }

  package var hasResponses: Bool { !responses.isEmpty }

  package func takeResponses(into frames: inout OutBuffer) {
    swap(&frames, &responses)
    responses.removeAll()
  }

  func receivedSettings() {
    if !isGreeted { Hello().appendFrame(to: &responses) }
    isGreeted = true
  }

  /// Fails the calls that the server will not process: those above `last`, and those still queued in nghttp2. nghttp2
  /// would report a queued call only at its next send, and the connection may close before that.
  func receivedGoAway(last: Int32) {
    isDraining = true
    for id in calls.keys.sorted() where id > last || nghttp2_session_find_stream(session, id) == nil {
      refused(id)
    }
  }

  /// Fails the call as not processed, unless response headers have arrived. A server that has begun its response has
  /// processed the request, whatever it claims afterwards.
  private func refused(_ id: Int32) {
    if calls[id]?.status.hasHeaders == false { finish(id, .notProcessed) }
  }

  func received(_ data: UnsafeRawBufferPointer, on id: Int32) {
    do { try calls[id]?.receive(data, &responses) } catch { cancel(id, error) }
    guard calls[id]?.hasEarlyResponse == true else { return }
    guard closing.count < Self.closingMax else { return cancel(id, nil) }
    finish(id, nil)
    closing.insert(id)
    nghttp2_session_resume_data(session, id)
  }

  func closed(_ id: Int32, code: UInt32) {
    closing.remove(id)
    ended(id, code: code)
  }

  /// The response is complete, or the stream was reset.
  private func ended(_ id: Int32, code: UInt32) {
    if code == NGHTTP2_REFUSED_STREAM.rawValue { refused(id) }
    guard let call = calls[id] else { return }
    var error = call.status.error(reset: String(cString: nghttp2_http2_strerror(code)))
    // Report a cancellation as unavailable, so that the client reopens the stream. The client did not cancel it, so the
    // server must be stopping.
    if let status = error, status.code == .cancelled, call.isLongLived {
      error = StatusError(.unavailable, status.message)
    }
    finish(id, error)
  }

  /// Resets the stream if its request is still open, which would otherwise keep it alive.
  func receivedEnd(of id: Int32) {
    ended(id, code: NGHTTP2_NO_ERROR.rawValue)
    if nghttp2_session_get_stream_local_close(session, id) == 0 { cancel(id, .cancelled) }
  }

  private func cancel(_ id: Int32, _ error: StatusError?) {
    finish(id, error)
    nghttp2_submit_rst_stream(session, 0, id, NGHTTP2_CANCEL.rawValue)
  }

  private func finish(_ id: Int32, _ error: StatusError?) {
    guard let call = calls.removeValue(forKey: id) else { return }
    streamIDs[call.request.stream] = nil
    call.finish(error, &responses)
  }
}
