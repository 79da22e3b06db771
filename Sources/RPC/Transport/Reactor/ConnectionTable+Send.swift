// Non-blocking sends. Small outputs are sent together at the end of a batch, which saves system calls. A large one is
// sent as soon as it is built: the kernel copies it while it is in the CPU cache, and the next connection can reuse the
// buffer.
import CNeedletail
import Glibc

extension ConnectionTable {
  /// The output size from which a connection sends early. For a smaller output, the extra system call and client
  /// wake-up cost more than the cache misses that they avoid.
  static var earlyBytes: Int { 48 << 10 }

  /// Call before responses are appended.
  @inline(__always)
  package mutating func prepareOutput(_ connection: ConnectionPointer) {
    if _slowPath(connection.pointee.flags.contains(.borrows)) { borrow(connection) }
  }

  @inline(never)
  private mutating func borrow(_ connection: ConnectionPointer) {
    connection.pointee.flags.remove(.borrows)
    // Lend only if all earlier output was sent. A client that does not read must not hold a large buffer for small
    // responses.
    if connection.pointee.backlog == 0, !group.memory.isHalfUsed { buffers.lend(to: &connection.pointee.output) }
  }

  /// Call after appending complete responses. The connection must be touched, so that the transport sends the bytes
  /// that the socket did not accept.
  @inline(__always)
  package mutating func sendIfLarge(_ connection: ConnectionPointer) {
    if _slowPath(connection.pointee.output.count >= Self.earlyBytes || connection.pointee.referencedBytes != 0) {
      sendEarly(connection)
    }
  }

  @inline(never)
  private mutating func sendEarly(_ connection: ConnectionPointer) {
    if let references = connection.pointee.references { return send(references, connection) }
    guard connection.pointee.maySendEarly else { return }
    if let secure = connection.pointee.secure?.takeUnretainedValue() {
      if secure.wire.isEmpty, secure.wire.capacity < BufferPool.bytesMin {
        secure.wire.free()
        buffers.lend(to: &secure.wire)
      }
      guard seal(connection) else { return }
    } else {
      swap(&connection.pointee.sending, &connection.pointee.output)
      connection.pointee.sent = 0
    }
    recycle(&connection.pointee.output)
    connection.pointee.flags.insert(.borrows)
    if push(connection) { recycle(&connection.pointee.sending) }
  }

  /// Sends the output with its references, and copies the bytes that the socket did not accept to `sending`.
  private mutating func send(_ references: OutputReferences, _ connection: ConnectionPointer) {
    assert(connection.pointee.sending.isEmpty)
    let pieces = references.take(connection.pointee.output)
    (connection.pointee.references, connection.pointee.referencedBytes) = (nil, 0)
    guard let first = pieces.baseAddress, !pieces.isEmpty else { return kill(connection) }
    var sent = connection.pointee.maySendEarly ? nt_send_pieces(connection.pointee.descriptor, first, pieces.count) : 0
    if sent < 0, sent != -Int(EAGAIN) { return kill(connection) }
    sent = max(0, sent)
    counters.add(.sentBytes, sent)
    connection.pointee.sentTotal &+= sent
    if sent < pieces.reduce(0, { $0 + $1.iov_len }), connection.pointee.sending.capacity < BufferPool.bytesMin {
      connection.pointee.sending.free()
      buffers.lend(to: &connection.pointee.sending)
    }
    for piece in pieces {
      if sent < piece.iov_len { connection.pointee.sending.append(piece.iov_base + sent, piece.iov_len - sent) }
      sent = max(0, sent - piece.iov_len)
    }
    connection.pointee.sent = 0
    clear(&connection.pointee.output)
    if connection.pointee.sending.isRejected { kill(connection) }
  }

  /// Sends the rest of `sending`. True if the socket accepted all of it.
  @inline(__always)
  mutating func push(_ connection: ConnectionPointer) -> Bool {
    let bytes = connection.pointee.sending.bytes
    guard let start = bytes.baseAddress else { return false }
    let sent = connection.pointee.sent
    let count = nt_send(connection.pointee.descriptor, start + sent, bytes.count &- sent)
    if _slowPath(count < 0) {
      if count != -Int(EAGAIN) { kill(connection) }
      return false
    }
    return noteSent(connection, count)
  }

  /// Records that `count` bytes were sent. True if that completes `sending`.
  @inline(__always) @discardableResult
  mutating func noteSent(_ connection: ConnectionPointer, _ count: Int) -> Bool {
    counters.add(.sentBytes, count)
    connection.pointee.sent &+= count
    connection.pointee.sentTotal &+= count
    if _slowPath(connection.pointee.sent < connection.pointee.sending.count) { return false }
    connection.pointee.sent = 0
    clear(&connection.pointee.sending)
    return true
  }

  /// Empties a buffer. A connection keeps only small ones.
  @inline(__always)
  mutating func clear(_ buffer: inout OutBuffer) {
    buffer.removeAll()
    guard _slowPath(buffer.capacity >= MemoryBudget.allowance) else { return }
    if buffer.capacity > 256 << 10 || group.memory.isHalfUsed { recycle(&buffer) }
  }

  @inline(never)
  private mutating func recycle(_ buffer: inout OutBuffer) {
    if isMemoryShort { buffer.free() } else { buffers.takeBack(&buffer) }
  }
}

extension ReactorConnection {
  /// Whether the output may be sent before the batch ends. No earlier bytes may be waiting to be sent. A closing
  /// connection never sends early: it may get one more error response, which must precede the TLS close alert.
  var maySendEarly: Bool {
    flags.isDisjoint(with: [.dead, .broken, .sendInFlight, .peerFinished, .finishing, .inner]) && sending.isEmpty
      && !output.isRejected && !input.isRejected
  }
}
