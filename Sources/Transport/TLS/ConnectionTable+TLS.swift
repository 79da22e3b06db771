// Connections that speak TLS, between the transports, which move bytes, and the handler, which sees none that is enciphered.
//
// All that has come is deciphered at once, so that `input` never holds anything enciphered; `output` is enciphered when the
// kernel is to take it. A handshake is the pool's (`HandshakePool`).
import CNeedletail
import NeedletailTLS

extension ConnectionTable {
  /// What may wait while the pool has the connection; then no more is read until it is back.
  private static var waitingBytes: Int { 32 << 10 }

  /// Makes a fresh connection one that speaks TLS, or may.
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

  func letGoOfSecurity(_ connection: ConnectionPointer) {
    guard let held = connection.pointee.secure else { return }
    connection.pointee.secure = nil
    let secure = held.takeRetainedValue()
    if secure.stage != .open { secure.pool.forget(secure) }
  }

  // MARK: - What comes

  /// The arrival for a chunk of a TLS connection. Nil if it has nothing for the handler.
  @inline(never)
  mutating func decrypted(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer) -> Arrival? {
    guard let plain = unseal(connection, chunk) else { return nil }
    return Arrival(connection: connection, chunk: plain, buffer: -1, isTransient: plaintext.isShared(plain))
  }

  /// The arrival that a chunk will become in its turn: see `Transport.peek`.
  @inline(__always)
  mutating func preview(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer) -> Arrival? {
    let plain = _slowPath(connection.pointee.flags.contains(.secure)) ? unsealEarly(connection, chunk) : chunk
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

  /// What `unseal` will return for a chunk that is not due yet. Nil if the chunk cannot be decrypted early; the caller must then
  /// offer no later chunk, because it could be of the same connection.
  @inline(never)
  private mutating func unsealEarly(_ connection: ConnectionPointer, _ chunk: UnsafeRawBufferPointer)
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
    let reading = secure.stream?.read(chunk, into: room, answer: &secure.wire)
    let count = reading?.count ?? 0
    if kept != nil { plaintext.keep(count) }
    return Decrypted(
      source: chunk.baseAddress, bytes: .init(rebasing: room[..<count]), isEnd: reading?.isEnd ?? false,
      failure: reading?.failure)
  }

  /// The end of the stream and a failure take effect here, in the chunk's turn, even if it was decrypted early.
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
    // Who has it answer and takes no answer.
    if secure.wire.count > ConnectionTable.waitingBytes { kill(connection) }
    return reading.bytes
  }

  // MARK: - Handshakes

  /// The first byte tells whether this is TLS at all.
  private mutating func greet(
    _ connection: ConnectionPointer, _ secure: SecureConnection, _ chunk: UnsafeRawBufferPointer
  ) -> UnsafeRawBufferPointer? {
    guard let first = chunk.first else { return nil }
    if first == ConnectionTable.handshakeRecord {
      secure.stage = .handshaking
      take(connection, secure, chunk)
      return nil
    }
    if secure.listener.isPlainToo {
      letGoOfSecurity(connection)
      connection.pointee.flags.remove(.secure)
      plaintext.shared.copyMemory(from: chunk)
      return UnsafeRawBufferPointer(rebasing: plaintext.shared[..<chunk.count])
    }
    let isHTTP = first >= UInt8(ascii: "A") && first <= UInt8(ascii: "Z")
    if isHTTP { secure.wire.append(ConnectionTable.wantsHTTPS) }
    refuse(
      connection, secure,
      TLSFailure(
        isHTTP
          ? "client sent an HTTP request to an HTTPS server"
          : "tls: first record does not look like a TLS handshake"))
    return nil
  }

  private static var handshakeRecord: UInt8 { 0x16 }
  /// Go's words.
  private static var wantsHTTPS: String {
    "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
  }

  private mutating func take(
    _ connection: ConnectionPointer, _ secure: SecureConnection, _ chunk: UnsafeRawBufferPointer
  ) {
    secure.received.append(chunk)
    if secure.received.isRefused { return kill(connection) }
    guard secure.isAway else { return handOver(connection, secure) }
    guard secure.received.count > ConnectionTable.waitingBytes, !connection.pointee.flags.contains(.held) else {
      return
    }
    connection.pointee.hold()
    connection.pointee.pauseUntilDrained()
    touch(connection)
  }

  private func handOver(_ connection: ConnectionPointer, _ secure: SecureConnection) {
    swap(&secure.handed, &secure.received)
    secure.isAway = true
    // Who has sent all it has to say is not taken for gone.
    connection.pointee.deferAnswer()
    secure.pool.take(secure)
  }

  /// The pool gives a connection back.
  @usableFromInline
  mutating func handshakeMoved(_ mail: UnsafeMutablePointer<Mail>) {
    guard let secure = mail.object as? SecureConnection,
      let connection = find(slot: mail.pointee.address.slot, generation: mail.pointee.address.generation)
    else { return }
    if secure.isAway { connection.pointee.deferredAnswers -= 1 }
    touch(connection)
    secure.isAway = false
    if mail.pointee.status != 0 {
      if secure.stage != .over { refuse(connection, secure, TLSFailure("tls: too many pending handshakes")) }
      return
    }
    secure.wire.append(secure.answer.bytes)
    secure.answer.free()
    if connection.pointee.isFinishing { return }
    switch secure.outcome {
    case .unfinished:
      secure.handed.removeAll()
      if !secure.received.isEmpty { handOver(connection, secure) }
    case .open: begin(connection, secure)
    case .failed(let failure): refuse(connection, secure, failure)
    }
  }

  /// Hands are shaken; the first request may have come with the last of it.
  private mutating func begin(_ connection: ConnectionPointer, _ secure: SecureConnection) {
    secure.stage = .open
    // The handshake went by the policy that it began with; a newer one may have come since.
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
    decipherAll(connection, secure, UnsafeRawBufferPointer(rebasing: secure.handed.bytes[secure.taken...]))
    if !secure.received.isEmpty { decipherAll(connection, secure, secure.received.bytes) }
    secure.handed.free()
    secure.received.free()
    if !connection.pointee.input.isEmpty { resume(connection) }
  }

  /// At least once: OpenSSL may have kept what came behind the handshake.
  private mutating func decipherAll(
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

  /// What is to be said of it is still sent.
  private mutating func refuse(_ connection: ConnectionPointer, _ secure: SecureConnection, _ failure: TLSFailure) {
    secure.stage = .over
    secure.pool.failed.wrappingAdd(1, ordering: .relaxed)
    report(connection, secure, failure)
    connection.pointee.finish()
    touch(connection)
  }

  private func report(_ connection: ConnectionPointer, _ secure: SecureConnection, _ failure: TLSFailure) {
    group.secure?.report(secure.listener.endpoint, connection.pointee.peerName, failure)
  }

  /// Its time is over.
  func giveUpHandshake(_ connection: ConnectionPointer) {
    guard let secure = connection.pointee.secure?.takeUnretainedValue(),
      secure.stage == .greeting || secure.stage == .handshaking
    else { return }
    secure.stage = .over
    secure.pool.failed.wrappingAdd(1, ordering: .relaxed)
    report(connection, secure, TLSFailure("tls: handshake deadline exceeded"))
  }

  /// Whether the peer's certificate has been revoked since hands were shaken.
  func isRevoked(_ connection: ConnectionPointer) -> Bool {
    guard let secure = connection.pointee.secure?.takeUnretainedValue(), secure.stage == .open else { return false }
    let endpoint = secure.listener.endpoint
    let generation = endpoint.generation.load(ordering: .acquiring)
    guard generation != secure.judgedBy, let policy = endpoint.policy else { return false }
    secure.judgedBy = generation
    guard let failure = secure.stream?.revocation(by: policy) else { return false }
    report(connection, secure, failure)
    return true
  }

  // MARK: - What goes

  /// Has `sending` hold what is sent next, enciphered. False where that is nothing.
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
    // What is said before hands are shaken, or after the end, nobody could read.
    clear(&connection.pointee.output)
    if secure.wire.isRefused { kill(connection) }
    guard !secure.wire.isEmpty, !connection.pointee.flags.contains(.dead) else { return false }
    swap(&connection.pointee.sending, &secure.wire)
    connection.pointee.sent = 0
    return true
  }

  /// Nothing is answered behind what is in `output`: `settle` ends the connection when that has left.
  private func isOver(_ connection: ConnectionPointer) -> Bool {
    guard connection.pointee.deferredAnswers == 0 else { return false }
    let flags = connection.pointee.flags
    return flags.contains(.finishing) || (flags.contains(.peerFinished) && !hasInput(connection))
  }
}
