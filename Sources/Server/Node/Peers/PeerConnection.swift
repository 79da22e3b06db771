// An established peer connection, which the thread that set it up hands to the thread that uses it: the socket and,
// with TLS, the session after its handshake.
import CNeedletail
import Glibc
import NeedletailTLS
import NeedletailTransport

/// Sendable: only one thread holds it at a time.
final class PeerConnection: @unchecked Sendable {
  let descriptor: Int32
  /// Nil without TLS.
  var cipher: PeerCipher?

  init(_ descriptor: Int32, _ cipher: PeerCipher? = nil) {
    self.descriptor = descriptor
    self.cipher = cipher
  }

  deinit { close(descriptor) }
}

/// The TLS state of an established connection.
final class PeerCipher {
  /// The most bytes that one call encrypts, so that a slow peer's backlog is not held in memory twice.
  static let atOnce = 256 << 10
  /// Limits unsent output, which a peer could otherwise grow by provoking TLS responses that it never reads.
  private static let wireMax = 1 << 20

  private let stream: TLSStream
  private let endpoint: TLSEndpoint
  /// The generation of the endpoint's policy against which the peer's certificates were last checked.
  private var checkedGeneration: Int
  /// Bytes that arrived after the handshake and are not yet decrypted.
  private var early: [UInt8]?
  private var wire = OutBuffer()
  private var wireStart = 0
  private var isClosed = false
  /// The error after which no more input can be decrypted.
  private(set) var failure: TLSFailure?

  /// The stream must have completed its handshake.
  init(_ stream: TLSStream, _ endpoint: TLSEndpoint, early: [UInt8]) {
    self.stream = stream
    self.endpoint = endpoint
    self.early = early
    checkedGeneration = endpoint.generation.load(ordering: .acquiring)
  }

  deinit { wire.free() }

  /// The number of encrypted bytes that wait to be sent.
  var backlog: Int { wire.count - wireStart }

  /// Nil after the first call. Decrypt the result even if it is empty, because OpenSSL may have buffered data.
  func takeEarly() -> [UInt8]? {
    defer { early = nil }
    return early
  }

  /// Decrypts `bytes` and appends the plaintext. `room` must hold `bytes.count` plus `TLSStream.recordBytes`. False at
  /// the end of the stream or after an error.
  func decipher(
    _ bytes: UnsafeRawBufferPointer, in room: UnsafeMutableRawBufferPointer, to input: inout [UInt8]
  ) -> Bool {
    let reading = stream.read(bytes, into: room, response: &wire)
    input.append(contentsOf: UnsafeRawBufferPointer(rebasing: room[..<reading.count]))
    if let why = reading.failure { failure = why }
    if backlog > PeerCipher.wireMax { failure = TLSFailure("tls: the peer is not reading from the connection") }
    return !reading.isEnd && failure == nil
  }

  /// False if the connection is broken.
  func encipher(_ bytes: UnsafeRawBufferPointer) -> Bool { stream.write(bytes, into: &wire) }

  /// Queues the TLS close notification.
  func close() {
    guard !isClosed else { return }
    isClosed = true
    stream.close(into: &wire)
  }

  /// Returns the number of bytes sent, or -errno.
  func send(_ descriptor: Int32) -> Int {
    guard let start = wire.start else { return 0 }
    let sent = nt_send(descriptor, start + wireStart, backlog)
    guard sent > 0 else { return sent }
    wireStart += sent
    if backlog == 0 {
      wire.removeAll()
      wireStart = 0
      if wire.capacity > 64 << 10 { wire.free() }
    }
    return sent
  }

  /// An error if a certificate of the peer has been revoked since the last check.
  func revocation() -> TLSFailure? {
    let generation = endpoint.generation.load(ordering: .acquiring)
    guard generation != checkedGeneration, let policy = endpoint.policy else { return nil }
    checkedGeneration = generation
    return stream.revocation(by: policy)
  }
}
