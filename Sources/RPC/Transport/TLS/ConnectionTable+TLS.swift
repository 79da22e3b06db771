// The TLS layer between the transports, which move ciphertext, and the handler, which sees only plaintext.
//
// Received bytes are decrypted immediately, so `input` never holds ciphertext. `output` is encrypted just before it is
// sent. Handshakes run in the `HandshakePool`.
import CNeedletail
import NeedletailTLS

extension ConnectionTable {
  /// The most bytes to buffer while the pool has the connection. Beyond this, reading pauses until the connection
  /// returns.
  private static var waitingBytes: Int { 32 << 10 }

  /// Sets up TLS state for a new connection of a TLS listener.
  mutating func secure(_ connection: ConnectionPointer, _ number: UInt32) {
    guard let listeners = group.secure else { return }
    plaintext.allocate()
    let address = ReplyAddress(
      reactor: UInt16(index), method: 0, slot: connection.pointee.slot, generation: connection.pointee.generation,
      stream: 0, startedAt_ns: 0)
    let secure = SecureConnection(
      listeners[number], pool: listeners.handshakes, mailbox: group.mailbox(index), address: address,
      source: connection.pointee.source)
    connection.pointee.secure = Unmanaged.passRetained(secure)
    connection.pointee.flags.insert(.secure)
  }

  func releaseTLS(_ connection: ConnectionPointer) {
    guard let held = connection.pointee.secure else { return }
    connection.pointee.secure = nil
    let secure = held.takeRetainedValue()
    if secure.stage != .open { secure.pool.forget(secure) }
  }

  // MARK: - Input

  /// The arrival for a chunk of a TLS connection. Nil if it has nothing for the handler.
  @inline(never)
  mutating func decrypted(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer) -> Arrival? {
    guard let plain = unseal(connection, chunk) else { return nil }
    return Arrival(connection: connection, chunk: plain, buffer: -1, isTransient: plaintext.isShared(plain))
  }

  /// A preview of the arrival that a chunk will produce: see `Transport.peek`.
  @inline(__always)
  mutating func preview(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer) -> Arrival? {
    let plain = _slowPath(connection.pointee.flags.contains(.secure)) ? decryptEarly(connection, chunk) : chunk
    return plain.map { Arrival(connection: connection, chunk: $0, buffer: -1) }
  }

  private mutating func unseal(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer)
    -> UnsafeRawBufferPointer?
  {
    guard let secure = connection.pointee.secure?.takeUnretainedValue(), !connection.pointee.isFinishing else {
      return nil
    }
    switch secure.stage {
    case .greeting: return greet(connection, secure, chunk)
    case .handshaking: take(connection, secure, chunk)
    case .open:
      let plain = decipher(connection, secure, chunk)
      if !plain.isEmpty || connection.pointee.flags.contains(.peerFinished) { return plain }
    case .over: break
    }
    return nil
  }

  /// Decrypts a chunk before its turn, and returns the plaintext that `unseal` will return later. Returns nil if the
  /// chunk cannot be decrypted early. The caller must then preview no later chunk, because a connection's chunks must
  /// be decrypted in order.
  @inline(never)
  private mutating func decryptEarly(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer)
    -> UnsafeRawBufferPointer?
  {
    guard let secure = connection.pointee.secure?.takeUnretainedValue(), secure.stage == .open,
      !connection.pointee.isFinishing
    else { return nil }
    if secure.early == nil, plaintext.room(forChunkOf: chunk.count) != nil { secure.early = decrypt(secure, chunk) }
    guard let early = secure.early, early.source == chunk.baseAddress else { return nil }
    return early.bytes
  }

  private mutating func decrypt(_ secure: SecureConnection, _ chunk: UnsafeRawBufferPointer) -> Decrypted {
    let kept = plaintext.room(forChunkOf: chunk.count)
    let room = kept ?? plaintext.shared
    let reading = secure.stream?.read(chunk, into: room, response: &secure.wire)
    let count = reading?.count ?? 0
    if kept != nil { plaintext.keep(count) }
    return Decrypted(
      source: chunk.baseAddress, bytes: .init(rebasing: room[..<count]), isEnd: reading?.isEnd ?? false,
      failure: reading?.failure)
  }

  /// Returns a chunk's plaintext. A close alert or a TLS failure takes effect here, in the chunk's turn, even if the
  /// chunk was decrypted early.
  private mutating func decipher(
    _ connection: ConnectionPointer, _ secure: SecureConnection, _ chunk: UnsafeRawBufferPointer
  ) -> UnsafeRawBufferPointer {
    let reading = secure.early.take() ?? decrypt(secure, chunk)
    precondition(reading.source == chunk.baseAddress, "TLS chunks were decrypted out of order")
    if reading.isEnd { connection.pointee.flags.insert(.peerFinished) }
    if reading.isEnd || !secure.wire.isEmpty { touch(connection) }
    if let failure = reading.failure {
      report(connection, secure, failure)
      kill(connection)
      return UnsafeRawBufferPointer(start: nil, count: 0)
    }
    // Disconnect a peer that provokes TLS replies but does not read them.
    if secure.wire.count > ConnectionTable.waitingBytes { kill(connection) }
    return reading.bytes
  }

  // MARK: - Handshakes

  /// Detects from the first byte whether the client speaks TLS.
  private mutating func greet(
    _ connection: ConnectionPointer, _ secure: SecureConnection, _ chunk: UnsafeRawBufferPointer
  ) -> UnsafeRawBufferPointer? {
    guard let first = chunk.first else { return nil }
    if first == ConnectionTable.handshakeRecord {
      secure.stage = .handshaking
      take(connection, secure, chunk)
      return nil
    }
    if secure.listener.allowsPlaintext {
      releaseTLS(connection)
      connection.pointee.flags.remove(.secure)
      plaintext.shared.copyMemory(from: chunk)
      return UnsafeRawBufferPointer(rebasing: plaintext.shared[..<chunk.count])
    }
    let isHTTP = first >= UInt8(ascii: "A") && first <= UInt8(ascii: "Z")
    if isHTTP { secure.wire.append(ConnectionTable.httpsRequiredResponse) }
    reject(
      connection, secure,
      TLSFailure(
        isHTTP
          ? "client sent an HTTP request to an HTTPS server"
          : "tls: first record does not look like a TLS handshake"))
    return nil
  }

  private static var handshakeRecord: UInt8 { 0x16 }
  /// The response of Go's HTTP server.
  private static var httpsRequiredResponse: String {
    "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
  }

  private mutating func take(
    _ connection: ConnectionPointer, _ secure: SecureConnection, _ chunk: UnsafeRawBufferPointer
  ) {
    secure.received.append(chunk)
    if secure.received.isRejected { return kill(connection) }
    guard secure.isInHandshakePool else { return handOver(connection, secure) }
    guard secure.received.count > ConnectionTable.waitingBytes, !connection.pointee.flags.contains(.held) else {
      return
    }
    connection.pointee.hold()
    connection.pointee.pauseUntilDrained()
    touch(connection)
  }

  private func handOver(_ connection: ConnectionPointer, _ secure: SecureConnection) {
    swap(&secure.handed, &secure.received)
    secure.isInHandshakePool = true
    // Count the handshake step as a pending response, so that a half-closed peer is not disconnected during the step.
    connection.pointee.deferResponse()
    secure.pool.take(secure)
  }

  /// Handles a connection that the handshake pool has returned.
  @usableFromInline
  mutating func handshakeStepCompleted(_ mail: UnsafeMutablePointer<Mail>) {
    guard let secure = mail.object as? SecureConnection,
      let connection = find(slot: mail.pointee.address.slot, generation: mail.pointee.address.generation)
    else { return }
    if secure.isInHandshakePool { connection.pointee.deferredResponses -= 1 }
    touch(connection)
    secure.isInHandshakePool = false
    if mail.pointee.status != 0 {
      if secure.stage != .over { reject(connection, secure, TLSFailure("tls: too many pending handshakes")) }
      return
    }
    secure.wire.append(secure.response.bytes)
    secure.response.free()
    if connection.pointee.isFinishing { return }
    switch secure.outcome {
    case .unfinished:
      secure.handed.removeAll()
      if !secure.received.isEmpty { handOver(connection, secure) }
    case .open: begin(connection, secure)
    case .failed(let failure): reject(connection, secure, failure)
    }
  }

  /// Opens the connection after a successful handshake. The first request may have arrived with the handshake's last
  /// bytes.
  private mutating func begin(_ connection: ConnectionPointer, _ secure: SecureConnection) {
    secure.stage = .open
    // Check for revocation again. The handshake used the policy from its start, which may have been replaced since.
    if isRevoked(connection) {
      secure.pool.failed.wrappingAdd(1, ordering: .relaxed)
      return kill(connection)
    }
    secure.pool.succeeded.wrappingAdd(1, ordering: .relaxed)
    if secure.stream?.isResumed == true { secure.pool.resumed.wrappingAdd(1, ordering: .relaxed) }
    connection.pointee.deadline_ms = now_ms + limits.greeting_ms
    if connection.pointee.flags.contains(.held) {
      connection.pointee.release()
      connection.pointee.flags.remove(.paused)
    }
    decryptAll(connection, secure, UnsafeRawBufferPointer(rebasing: secure.handed.bytes[secure.taken...]))
    if !secure.received.isEmpty { decryptAll(connection, secure, secure.received.bytes) }
    secure.handed.free()
    secure.received.free()
    if !connection.pointee.input.isEmpty { resume(connection) }
  }

  /// Decrypts `bytes` into the connection's input. It calls OpenSSL even if `bytes` is empty, because OpenSSL may have
  /// buffered bytes that followed the handshake.
  private mutating func decryptAll(
    _ connection: ConnectionPointer, _ secure: SecureConnection, _ bytes: UnsafeRawBufferPointer
  ) {
    var at = 0
    repeat {
      let end = min(at + PlaintextArena.chunkBytesMax, bytes.count)
      let plain = decipher(connection, secure, UnsafeRawBufferPointer(rebasing: bytes[at..<end]))
      connection.pointee.input.append(plain)
      at = end
    } while at < bytes.count && connection.pointee.flags.isDisjoint(with: [.dead, .peerFinished])
  }

  /// Fails the handshake. A pending alert or error response is still sent.
  private mutating func reject(_ connection: ConnectionPointer, _ secure: SecureConnection, _ failure: TLSFailure) {
    secure.stage = .over
    secure.pool.failed.wrappingAdd(1, ordering: .relaxed)
    report(connection, secure, failure)
    connection.pointee.finish()
    touch(connection)
  }

  private func report(_ connection: ConnectionPointer, _ secure: SecureConnection, _ failure: TLSFailure) {
    group.secure?.report(secure.listener.endpoint, connection.pointee.client.name.address.description, failure)
  }

  /// Fails a handshake whose deadline has expired.
  func expireHandshake(_ connection: ConnectionPointer) {
    guard let secure = connection.pointee.secure?.takeUnretainedValue(),
      secure.stage == .greeting || secure.stage == .handshaking
    else { return }
    secure.stage = .over
    secure.pool.failed.wrappingAdd(1, ordering: .relaxed)
    report(connection, secure, TLSFailure("tls: handshake deadline exceeded"))
  }

  /// Whether the peer's certificate has been revoked since the handshake.
  func isRevoked(_ connection: ConnectionPointer) -> Bool {
    guard let secure = connection.pointee.secure?.takeUnretainedValue(), secure.stage == .open else { return false }
    let endpoint = secure.listener.endpoint
    let generation = endpoint.generation.load(ordering: .acquiring)
    guard generation != secure.checkedGeneration, let policy = endpoint.policy else { return false }
    secure.checkedGeneration = generation
    guard let failure = secure.stream?.revocation(by: policy) else { return false }
    report(connection, secure, failure)
    return true
  }

  // MARK: - Output

  /// Fills `sending` with the next ciphertext. False if there is nothing to send.
  mutating func seal(_ connection: ConnectionPointer) -> Bool {
    if !connection.pointee.sending.isEmpty { return true }
    guard let secure = connection.pointee.secure?.takeUnretainedValue() else { return false }
    if secure.stage == .open, let stream = secure.stream {
      guard stream.write(connection.pointee.output.bytes, into: &secure.wire) else {
        kill(connection)
        return false
      }
      if isOver(connection) {
        stream.close(into: &secure.wire)
        secure.stage = .over
      }
    }
    // Output from before the handshake completes or after the close alert cannot be encrypted, and is dropped.
    clear(&connection.pointee.output)
    if secure.wire.isRejected { kill(connection) }
    guard !secure.wire.isEmpty, !connection.pointee.flags.contains(.dead) else { return false }
    swap(&connection.pointee.sending, &secure.wire)
    connection.pointee.sent = 0
    return true
  }

  /// Whether no response can follow the current `output`. `settle` closes the connection once that is sent.
  private func isOver(_ connection: ConnectionPointer) -> Bool {
    guard connection.pointee.deferredResponses == 0 else { return false }
    let flags = connection.pointee.flags
    return flags.contains(.finishing) || (flags.contains(.peerFinished) && !hasInput(connection))
  }
}
