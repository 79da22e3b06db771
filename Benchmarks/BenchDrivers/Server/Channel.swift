// A non-blocking connection to a server, plain or with TLS, and its buffers.
import CNeedletail
import Glibc
import NeedletailSystem
import NeedletailTLS

/// The connection is lost. A load with events reconnects; every other error ends the run.
struct ConnectionError: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
  init(call: String) { description = "\(call): \(systemMessage(errno))" }
}

final class Channel {
  private static let receiveBytes = 256 << 10
  private static let timeoutSeconds: Int32 = 10

  let socket: Int32
  /// Sent by the next `flush`.
  @exclusivity(unchecked) var output = OutBuffer()
  @exclusivity(unchecked) private var input = OutBuffer()
  @exclusivity(unchecked) private var parsed = 0
  private let tls: TLSStream?
  @exclusivity(unchecked) private var encryptedOutput = OutBuffer()
  @exclusivity(unchecked) private var encryptedInput = OutBuffer()

  /// Blocks until the TLS handshake is complete. `alpn` is empty for a protocol without a name.
  init(_ address: Address, tls policy: TLSPolicy? = nil, alpn: [String] = []) throws {
    tls = try policy.map { policy in
      guard let stream = TLSStream(policy, protocols: alpn, serverName: address.host) else {
        throw BenchError("out of memory for a TLS connection")
      }
      return stream
    }
    socket = try address.connect()
    guard fcntl(socket, F_SETFL, O_NONBLOCK) == 0 else { throw ConnectionError(call: "fcntl") }
    if let tls { try handshake(tls, address) }
  }

  deinit {
    close(socket)
    for var buffer in [output, input, encryptedOutput, encryptedInput] { buffer.free() }
  }

  private func handshake(_ tls: TLSStream, _ address: Address) throws {
    while true {
      let (taken, state) = tls.performHandshake(encryptedInput.bytes, response: &encryptedOutput)
      encryptedInput.removeFirst(taken)
      switch state {
      case .open: return
      case .failed(let failure): throw BenchError("TLS handshake with \(address): \(failure)")
      case .unfinished:
        try send(&encryptedOutput)
        try waitForSocket(timeoutSeconds: Self.timeoutSeconds)
        guard try receive(into: &encryptedInput) else {
          throw ConnectionError("\(address) closed the connection during the TLS handshake")
        }
      }
    }
  }

  /// Exchanges each buffer that is empty for a spare one. A thread that does so before and after it serves a connection
  /// uses the same memory for all of them, which therefore stays in the CPU's cache.
  @inline(__always) func exchangeEmptyBuffers(with spare: inout (input: OutBuffer, output: OutBuffer)) {
    if parsed == input.count {
      input.removeAll()
      parsed = 0
      swap(&input, &spare.input)
    }
    if output.isEmpty { swap(&output, &spare.output) }
  }

  // MARK: Sending

  var hasUnsent: Bool { !output.isEmpty || !encryptedOutput.isEmpty }

  /// Sends as much as the socket accepts. Blocking could deadlock with a server that waits for its responses to be
  /// read.
  func flush() throws {
    guard let tls else { return try send(&output) }
    guard tls.write(output.bytes, into: &encryptedOutput) else { throw ConnectionError("the TLS session has ended") }
    output.removeAll()
    try send(&encryptedOutput)
  }

  private func send(_ buffer: inout OutBuffer) throws {
    guard !buffer.isEmpty else { return }
    let count = Glibc.send(socket, buffer.start, buffer.count, Int32(MSG_NOSIGNAL))
    if count >= 0 { return buffer.removeFirst(count) }
    guard errno == EAGAIN || errno == EINTR else { throw ConnectionError(call: "send") }
  }

  // MARK: Receiving

  var unparsed: UnsafeRawBufferPointer { UnsafeRawBufferPointer(rebasing: input.bytes[parsed...]) }

  func consume(_ count: Int) { parsed += count }

  /// Reads the available bytes. False if the server has closed the connection.
  func receive() throws -> Bool {
    input.removeFirst(parsed)
    parsed = 0
    guard let tls else { return try receive(into: &input) }
    let isOpen = try receive(into: &encryptedInput)
    let room = encryptedInput.count + TLSStream.recordBytes
    let reading = tls.read(
      encryptedInput.bytes, into: UnsafeMutableRawBufferPointer(start: input.reserve(room), count: room),
      response: &encryptedOutput)
    input.advance(reading.count)
    encryptedInput.removeAll()
    if let failure = reading.failure { throw ConnectionError("\(failure)") }
    return reading.count > 0 || (isOpen && !reading.isEnd)
  }

  private func receive(into buffer: inout OutBuffer) throws -> Bool {
    let count = recv(socket, buffer.reserve(Self.receiveBytes), Self.receiveBytes, 0)
    if count > 0 { buffer.advance(count) }
    guard count >= 0 || errno == EAGAIN || errno == EINTR else { throw ConnectionError(call: "recv") }
    return count != 0
  }

  // MARK: Blocking, for requests that are not measured

  /// Sends, and waits until the socket can make progress. False when the server has closed the connection.
  func exchange(timeoutSeconds: Int32 = Channel.timeoutSeconds) throws -> Bool {
    try flush()
    try waitForSocket(timeoutSeconds: timeoutSeconds)
    return try receive()
  }

  func expectMore(timeoutSeconds: Int32 = Channel.timeoutSeconds) throws {
    guard try exchange(timeoutSeconds: timeoutSeconds) else {
      throw ConnectionError("the server closed the connection")
    }
  }

  private func waitForSocket(timeoutSeconds: Int32) throws {
    var descriptor = pollfd(fd: socket, events: Int16(POLLIN | (hasUnsent ? POLLOUT : 0)), revents: 0)
    if poll(&descriptor, 1, timeoutSeconds * 1_000) == 0 {
      throw ConnectionError("no response for \(timeoutSeconds) s")
    }
  }
}
