// One connection with pipelined requests. Responses can arrive in any order.
//
// This is the low-level API, for callers that batch: `submit` only appends to a buffer, `flush` sends the buffer, and
// `receive` returns one response at a time without copying it. Not thread-safe: one thread owns a connection. All
// sockets are non-blocking. Only `flush`, `receive` and `connect` wait, each until a deadline.
//
// An endpoint with a fallback may lead to etcd. With TLS, ALPN selects the protocol. Without, the connection waits for
// the Hello, and connects again for gRPC if anything else happens. No request is sent before the protocol is known.

import Glibc
import NeedletailMessages

/// One response. Its body points into the connection's buffer and is valid until the next call on the connection.
package struct ResponseFrame {
  package let stream: UInt32
  package let rawMethod: UInt16
  package let code: StatusCode
  package let isEndOfStream: Bool
  /// The response message, or the error text.
  package let body: UnsafeRawBufferPointer

  /// The server's error, or nil on success.
  package var error: StatusError? {
    code == .ok ? nil : StatusError(code, String(decoding: body, as: UTF8.self))
  }
}

/// Invariants: `sentBytes` ≤ `submittedBytes`, and out[outSent…] holds the bytes between the two. inBytes[inStart…]
/// holds the received bytes that are not parsed yet. With a translator, the bytes between the two counts are the tail
/// of `out`, and the bytes before them are already translated.
package final class ClientConnection {
  package enum State: Equatable {
    case connecting
    case open
    case closed(ClientError)
  }

  package let endpoint: Endpoint
  @exclusivity(unchecked) package private(set) var state = State.connecting
  /// The server's Hello, or nil until it arrives.
  package private(set) var hello: Hello?
  /// Whether the connection accepts requests: it is open, its protocol is known, and no login is in progress.
  package var isReady: Bool { if case .open = state { !login.isUnderWay && !isDetecting } else { false } }
  /// Whether the server speaks gRPC.
  package var isTranslated: Bool { translator != nil }
  /// The server finishes the requests that it has accepted. Further ones need a new connection.
  package var isDraining: Bool { translator?.isDraining ?? false }
  var isConnecting: Bool { if case .connecting = state { true } else { false } }
  /// The server's limit on the request size. Until the Hello arrives, this is the size that every server accepts.
  var requestBytesMax: Int {
    // A gRPC server does not announce its limit, so the client's own replaces the default.
    if isTranslated, let limit = endpoint.limits.requestBytesMax { return limit }
    guard let said = hello?.maxBodyBytes, said > 0 else { return FrameLimits.requestBodyBytes }
    return Int(UInt32(clamping: said))
  }
  /// The total bytes submitted, and the total accepted by the kernel, including the preface. A frame that ends beyond
  /// `sentBytes` cannot have been executed, because the server has not received all of it.
  @exclusivity(unchecked) package private(set) var submittedBytes: UInt64 = 0
  @exclusivity(unchecked) package private(set) var sentBytes: UInt64 = 0
  /// The number of requests that await their last response.
  package var inFlight: Int { openStreams.count }

  /// Whether the peer violated the protocol before it sent a Hello. It has then executed nothing, because a Needletail
  /// server always sends its Hello first.
  package var isForeignPeer: Bool {
    if hello == nil, case .closed(.protocolViolation) = state { true } else { false }
  }

  /// The socket's address, followed by those not tried yet.
  private var addresses: [SocketAddress]
  private var socket: Socket
  /// Nil without TLS.
  private var secure: SecureSocket?
  /// The socket is connected, and the TLS handshake is in progress.
  private var isHandshaking = false
  /// The server has yet to show that it speaks the protocol in use.
  @exclusivity(unchecked) private var isDetecting = false
  @exclusivity(unchecked) private var translator: (any FrameTranslator)?
  @exclusivity(unchecked) private var out = OutBuffer()
  @exclusivity(unchecked) private var outSent = 0
  @exclusivity(unchecked) private var inBytes = OutBuffer()
  @exclusivity(unchecked) private var inStart = 0
  /// The number of the latest request.
  @exclusivity(unchecked) var lastStream: UInt32 = 0
  @exclusivity(unchecked) private var openStreams: Set<UInt32> = []
  var login = LoginState()

  /// Starts to connect without waiting. `state` reports the result. With an `address`, the endpoint's name is not
  /// resolved, but TLS still verifies it.
  package init(to endpoint: Endpoint, at address: SocketAddress? = nil) throws(ClientError) {
    self.endpoint = endpoint
    addresses = if let address { [address] } else { try SocketAddress.resolve(endpoint) }
    if let security = endpoint.security {
      secure = SecureSocket(security, endpoint)
      guard secure != nil else { throw .unreachable("\(endpoint): out of memory for TLS") }
    }
    socket = try ClientConnection.openFirst(&addresses, endpoint)
    Preface.append(to: &out)
    isDetecting = endpoint.fallback != nil && secure == nil
    if isDetecting { Fallback.appendProbe(to: &out) }
    submittedBytes = UInt64(out.count)
    if isDetecting, endpoint.upstream != nil { try startTranslating() }
  }

  /// Connects, logs in if the endpoint has credentials, and waits until the connection is ready.
  package static func connect(
    to endpoint: Endpoint, at address: SocketAddress? = nil, deadline: Instant
  ) throws(ClientError) -> ClientConnection {
    let connection = try ClientConnection(to: endpoint, at: address)
    while !connection.isReady {
      guard try connection.wait(until: deadline) else {
        connection.close(.deadlineExceeded("connecting to \(endpoint)"))
        throw .deadlineExceeded("connecting to \(endpoint)")
      }
      // The caller has submitted nothing yet, so every response belongs to the login.
      if connection.login.isUnderWay { _ = try connection.next() }
    }
    return connection
  }

  deinit {
    socket.close()
    secure?.free()
    out.free()
    inBytes.free()
  }

  // MARK: Requests

  /// Buffers a request for `flush`, and returns the stream number that its response will carry.
  @inlinable
  package func submit(_ method: Method, _ message: some ProtoEncodable, deadlineMS: UInt32 = 0) -> UInt32 {
    let at = openRequest()
    appendMessage(message)
    return closeRequest(at, method, deadlineMS)
  }

  /// Buffers a request that is already encoded.
  package func submit(_ method: Method, encoded body: UnsafeRawBufferPointer, deadlineMS: UInt32 = 0) -> UInt32 {
    let at = openRequest()
    out.append(body)
    return closeRequest(at, method, deadlineMS)
  }

  @usableFromInline
  func openRequest() -> Int {
    if outSent == out.count {
      out.removeAll()
      outSent = 0
    } else if outSent > 1 << 16 && outSent > out.count / 2 {
      out.removeFirst(outSent)
      outSent = 0
    }
    return out.openFrame()
  }

  @usableFromInline
  func appendMessage(_ message: some ProtoEncodable) { message.encode(to: &out) }

  @usableFromInline
  func closeRequest(
    _ at: Int, _ method: Method, _ deadlineMS: UInt32, flags: UInt16 = FrameFlags.endOfStream
  ) -> UInt32 {
    let stream = claimStream()
    out.closeFrame(
      at: at, rawMethod: method.rawValue, flags: flags, stream: stream, status: deadlineMS)
    submittedBytes += UInt64(out.count - at)
    return stream
  }

  /// The numbers wrap around, and a watch or a waiting lock can outlast a whole cycle. Stream 0 is reserved for
  /// connection-level frames.
  private func claimStream() -> UInt32 {
    repeat { lastStream &+= 1 } while lastStream == 0 || !openStreams.insert(lastStream).inserted
    return lastStream
  }

  /// Opens a stream with its first message, and returns its number. The stream counts as in flight until its last
  /// response.
  package func openStream(_ method: Method, _ body: UnsafeRawBufferPointer) -> UInt32 {
    let at = openRequest()
    out.append(body)
    return closeRequest(at, method, 0, flags: 0)
  }

  /// Buffers a further message on an open stream.
  package func send(_ body: UnsafeRawBufferPointer, on stream: UInt32, _ method: Method) {
    let at = openRequest()
    out.append(body)
    out.closeFrame(at: at, rawMethod: method.rawValue, flags: 0, stream: stream, status: 0)
    submittedBytes += UInt64(out.count - at)
  }

  /// Half-closes a stream: no further message follows.
  package func endStream(_ stream: UInt32, _ method: Method) {
    let at = openRequest()
    out.closeFrame(at: at, rawMethod: method.rawValue, flags: FrameFlags.endOfStream, stream: stream, status: 0)
    submittedBytes += UInt64(out.count - at)
  }

  /// Sends all submitted bytes. It also receives meanwhile, so that full socket buffers on both sides cannot deadlock.
  package func flush(deadline: Instant = .never) throws(ClientError) {
    while true {
      if state == .open { try sendSome() }
      if isSent { return }
      guard try wait(until: deadline) else { throw .deadlineExceeded("sending to \(endpoint)") }
    }
  }

  // MARK: Responses

  /// Waits for the next response. Submitted requests are flushed only before a wait, so a caller that submits one
  /// request per response gets batching automatically.
  package func receive(deadline: Instant = .never) throws(ClientError) -> ResponseFrame {
    while true {
      if let response = try next() { return response }
      do { try exchange(deadline) } catch {
        // Responses that arrived before the failure are still valid, and may explain it.
        if let response = try next() { return response }
        throw error
      }
    }
  }

  /// Flushes the submitted requests, then reads from the socket, waiting if necessary.
  private func exchange(_ deadline: Instant) throws(ClientError) {
    if !isSent { try flush(deadline: deadline) }
    // The response has usually arrived already, so try to read before polling.
    if state == .open, try receiveSome() { return }
    guard try wait(until: deadline) else { throw .deadlineExceeded("waiting for \(endpoint)") }
  }

  /// Returns the next response that is already buffered, or nil.
  package func next() throws(ClientError) -> ResponseFrame? {
    while true {
      let bytes = UnsafeRawBufferPointer(rebasing: inBytes.bytes.dropFirst(inStart))
      var parser = FrameParser(bytes, side: .client, bodyLimit: FrameLimits.responseBodyBytes)
      let frame: Frame?
      do { frame = try parser.next() } catch {
        let remedy = hello == nil && secure == nil ? "; if the server requires TLS, connect with TLS and its CA" : ""
        throw fail(.protocolViolation("\(endpoint) does not speak Needletail's protocol: \(error)\(remedy)"))
      }
      guard let frame else {
        guard let translator, translator.hasResponses else { return nil }
        translator.takeResponses(into: &inBytes)
        inStart = 0
        continue
      }
      inStart += parser.consumed
      let response = ResponseFrame(
        stream: frame.header.stream, rawMethod: frame.header.rawMethod,
        code: StatusCode(rawValue: frame.header.status) ?? .unknown, isEndOfStream: frame.header.isEndOfStream,
        body: frame.body)
      guard response.stream != 0 else {
        try handleConnectionFrame(response)
        continue
      }
      if response.isEndOfStream { openStreams.remove(response.stream) }
      if try !handleLoginResponse(response) { return response }
    }
  }

  /// Handles stream 0, which carries the Hello, or an error before the server closes the connection.
  private func handleConnectionFrame(_ response: ResponseFrame) throws(ClientError) {
    if let error = response.error { throw fail(.disconnected("\(endpoint) closed the connection: \(error.message)")) }
    guard response.rawMethod == Method.hello.rawValue else { return }
    do { hello = try Hello(response.body) } catch {
      throw fail(.protocolViolation("\(endpoint) sent a malformed handshake: \(error)"))
    }
    logIn()
  }

  // MARK: The socket

  /// The descriptor and the events for poll(2).
  package var descriptor: Int32 { socket.descriptor }
  package var pollEvents: Int16 {
    switch state {
    case .connecting where isHandshaking: secure?.isSent == false ? Int16(POLLIN) | Int16(POLLOUT) : Int16(POLLIN)
    case .connecting: Int16(POLLOUT)
    // A translator can respond without input from the server. POLLOUT then ends the wait.
    case .open: isSent && translator?.hasResponses != true ? Int16(POLLIN) : Int16(POLLIN) | Int16(POLLOUT)
    case .closed: 0
    }
  }

  private var isSent: Bool { outSent == out.count && secure?.isSent ?? true && translator?.hasOutput != true }

  /// Performs the I/O that the poll(2) `events` allow.
  package func advance(_ events: Int16) throws(ClientError) {
    if case .closed(let error) = state { throw error }
    if isConnecting {
      if !isHandshaking {
        guard events & (Int16(POLLOUT) | Int16(POLLERR) | Int16(POLLHUP)) != 0 else { return }
        try finishConnecting()
      }
      if isHandshaking { try performHandshake() }
      if state != .open { return }
    }
    if isDetecting { try detect(events) } else { try transfer(events) }
  }

  private func transfer(_ events: Int16) throws(ClientError) {
    // Receive first, so that a failed send does not lose responses that have already arrived.
    if events & (Int16(POLLIN) | Int16(POLLERR) | Int16(POLLHUP)) != 0 { _ = try receiveSome() }
    if !isSent { try sendSome() }
  }

  package func close(_ error: ClientError = .closed) {
    if case .closed = state { return }
    state = .closed(error)
  }

  /// Polls the socket and performs its I/O. Returns false if the deadline passed first.
  private func wait(until deadline: Instant) throws(ClientError) -> Bool {
    if case .closed(let error) = state { throw error }
    var entry = pollfd(fd: socket.descriptor, events: pollEvents, revents: 0)
    let now = Instant.now
    let ready = poll(&entry, 1, deadline.pollTimeout(from: now))
    if ready < 0 && errno != EINTR { throw fail(.disconnected("poll: \(ClientError.systemText(errno))")) }
    if ready > 0 { try advance(entry.revents) }
    return ready != 0 || Instant.now < deadline
  }

  private func finishConnecting() throws(ClientError) {
    let code = socket.pendingError()
    if code == 0 {
      if secure == nil { open() } else { isHandshaking = true }
      return
    }
    addresses.removeFirst()
    guard !addresses.isEmpty else { throw fail(.unreachable("\(endpoint): \(ClientError.systemText(code))")) }
    try reconnect()
  }

  private func reconnect() throws(ClientError) {
    let next: Socket
    do { next = try ClientConnection.openFirst(&addresses, endpoint) } catch { throw fail(error) }
    socket.close()
    socket = next
  }

  /// Starts to connect to the first address that does not fail immediately, and removes those before it.
  private static func openFirst(
    _ addresses: inout [SocketAddress], _ endpoint: Endpoint
  ) throws(ClientError) -> Socket {
    var code = EADDRNOTAVAIL
    while let address = addresses.first {
      do { return try Socket.connect(to: address) } catch { code = error.code }
      addresses.removeFirst()
    }
    throw .unreachable("\(endpoint): \(ClientError.systemText(code))")
  }

  private func open() {
    state = .open
    if !isDetecting { startAuthentication() }
  }

  private func performHandshake() throws(ClientError) {
    do throws(SecureSocketError) {
      guard try secure?.performHandshake(socket, &inBytes) == .open else { return }
    } catch {
      throw fail(.unreachable("\(endpoint): \(text(error))"))
    }
    isHandshaking = false
    if secure?.choseHTTP2 == true || endpoint.upstream != nil {
      try startTranslating()
      try translateInput(from: 0)
    }
    open()
  }

  private func text(_ error: SecureSocketError) -> String {
    switch error {
    case .system(let error): ClientError.systemText(error.code)
    case .tls(let why): why
    }
  }

  /// The TLS version of `sendSome`. Bytes count as sent once they are encrypted.
  private func sendSecured() throws(ClientError) {
    do throws(SystemError) {
      while try secure?.send(socket) == true, outSent < out.count {
        let end = min(outSent + 1 << 18, out.count)
        guard secure?.write(UnsafeRawBufferPointer(rebasing: out.bytes[outSent..<end])) == true else {
          throw SystemError(code: EPIPE)
        }
        if translator == nil { sentBytes += UInt64(end - outSent) }
        outSent = end
      }
    } catch {
      while try receiveSome() {}
      throw fail(.disconnected("\(endpoint): \(ClientError.systemText(error.code))"))
    }
  }

  private func receiveSecured() throws(ClientError) -> Bool {
    do throws(SecureSocketError) {
      switch try secure?.receive(socket, &inBytes) {
      case nil, .nothing: return false
      case .bytes: return true
      case .end: break
      }
    } catch {
      let why = "\(endpoint): \(text(error))"
      // Before its Hello the server has executed nothing. TLS 1.3 can reject a client certificate this late.
      throw fail(hello == nil ? .protocolViolation(why) : .disconnected(why))
    }
    throw fail(.disconnected("\(endpoint) closed the connection"))
  }

  private func sendSome() throws(ClientError) {
    if let translator { try translateOutput(translator) }
    if secure != nil { return try sendSecured() }
    while outSent < out.count {
      let rest = UnsafeRawBufferPointer(rebasing: out.bytes.dropFirst(outSent))
      let sent: Int
      do { sent = try socket.send(rest) } catch {
        // The server may have sent an error before it closed the connection, so read the remaining input.
        while try receiveSome() {}
        throw fail(.disconnected("\(endpoint): \(ClientError.systemText(error.code))"))
      }
      if sent == 0 { return }
      outSent += sent
      if translator == nil { sentBytes += UInt64(sent) }
    }
  }

  /// Reads from the socket. Returns false if no data is available.
  private func receiveSome() throws(ClientError) -> Bool {
    if inStart > 0 {
      inBytes.removeFirst(inStart)
      inStart = 0
    }
    let start = inBytes.count
    guard try secure == nil ? receivePlain() : receiveSecured() else { return false }
    try translateInput(from: start)
    return true
  }

  private func receivePlain() throws(ClientError) -> Bool {
    // The buffer grows with the bytes received, never with the length that a header announces.
    let room = max(1 << 16, inBytes.count)
    let start = inBytes.reserve(room)
    let size: Int?
    do { size = try socket.receive(into: UnsafeMutableRawBufferPointer(start: start, count: room)) } catch {
      throw fail(.disconnected("\(endpoint): \(ClientError.systemText(error.code))"))
    }
    guard let size else { return false }
    guard size > 0 else {
      let doubt = hello == nil && inBytes.isEmpty ? " without responding; is it a Needletail server?" : ""
      throw fail(.disconnected("\(endpoint) closed the connection\(doubt)"))
    }
    inBytes.advance(size)
    return true
  }

  // MARK: Falling back to gRPC

  /// Transfers bytes until the server's first frame shows its protocol.
  private func detect(_ events: Int16) throws(ClientError) {
    var failure: ClientError?
    do { try transfer(events) } catch { failure = error }
    var isConfirmed = translator?.hasResponses ?? false
    var isRejected = failure != nil
    var parser = FrameParser(inBytes.bytes, side: .client, bodyLimit: 1 << 16)
    do { if try parser.next() != nil { isConfirmed = true } } catch { isRejected = true }
    if isConfirmed {
      isDetecting = false
      if let failure { throw failure }
      return startAuthentication()
    }
    guard isRejected else { return }
    if let failure, secure != nil { throw failure }
    state = .connecting
    guard translator == nil else {
      let remedy = "if the server requires TLS, connect with TLS and its CA"
      let protocols = endpoint.upstream == nil ? "Needletail's protocol or gRPC" : "gRPC"
      throw fail(.unreachable("\(endpoint) does not speak \(protocols); \(remedy)"))
    }
    inBytes.removeAll()
    try startTranslating()
    try reconnect()
  }

  /// Discards the native preface, which is all that has been submitted.
  private func startTranslating() throws(ClientError) {
    do { translator = try endpoint.fallback?.translator.init(for: endpoint) } catch { throw fail(error) }
    isDetecting = true
    out.removeAll()
    outSent = 0
    sentBytes = submittedBytes
  }

  /// A request counts as sent once the translator has it.
  private func translateOutput(_ translator: any FrameTranslator) throws(ClientError) {
    let start = out.count - Int(submittedBytes - sentBytes)
    do throws(ClientError) {
      try translator.submit(UnsafeRawBufferPointer(rebasing: out.bytes[start...]))
      out.truncate(to: start)
      sentBytes = submittedBytes
      // Otherwise a server that sends pings and reads nothing could make `out` grow without bound.
      guard outSent == out.count else { return }
      out.removeAll()
      outSent = 0
      try translator.writeOutput(to: &out)
    } catch { throw fail(error) }
  }

  /// Moves the bytes that were just received to the translator, if there is one.
  private func translateInput(from start: Int) throws(ClientError) {
    guard let translator else { return }
    defer { inBytes.truncate(to: start) }
    do { try translator.receive(UnsafeRawBufferPointer(rebasing: inBytes.bytes[start...])) } catch { throw fail(error) }
  }

  /// Closes the connection because the server violated the protocol.
  func reject(_ why: String) -> ClientError { fail(.protocolViolation(why)) }

  func fail(_ error: ClientError) -> ClientError {
    close(error)
    return error
  }
}
