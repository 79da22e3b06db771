// A connection between members, as the thread that made it hands it to the one that uses it: its socket, and TLS with hands
// shaken where the members have that.
import CNeedletail
import Glibc
import NeedletailTLS
import NeedletailTransport

/// Sendable: one thread at a time has it.
final class PeerConnection: @unchecked Sendable {
  let descriptor: Int32
  /// Nil: what is said is sent as it is.
  var cipher: PeerCipher?

  init(_ descriptor: Int32, _ cipher: PeerCipher? = nil) {
    self.descriptor = descriptor
    self.cipher = cipher
  }

  deinit { close(descriptor) }
}

/// TLS of an open connection.
final class PeerCipher {
  /// What one call enciphers: a slow peer's messages are not all there twice.
  static let atOnce = 256 << 10
  /// Answers that the other side's TLS asks for and does not take.
  private static let wireMax = 1 << 20

  private let stream: TLSStream
  private let endpoint: TLSEndpoint
  /// The endpoint's policy that the other side's certificates were last held against.
  private var judgedBy: Int
  /// What came behind the handshake, until it is looked at.
  private var early: [UInt8]?
  private var wire = OutBuffer()
  private var wireStart = 0
  private var isClosed = false
  /// Why nothing more can be understood.
  private(set) var failure: TLSFailure?

  /// Hands are shaken.
  init(_ stream: TLSStream, _ endpoint: TLSEndpoint, early: [UInt8]) {
    self.stream = stream
    self.endpoint = endpoint
    self.early = early
    judgedBy = endpoint.generation.load(ordering: .acquiring)
  }

  deinit { wire.free() }

  /// Enciphered bytes that wait to be sent.
  var backlog: Int { wire.count - wireStart }

  /// Nil where it was taken before. To be deciphered even where it is empty: OpenSSL may have kept something.
  func takeEarly() -> [UInt8]? {
    defer { early = nil }
    return early
  }

  /// Appends what the bytes say. `room` is for all of them and `TLSStream.recordBytes`. False where nothing more will come.
  func decipher(
    _ bytes: UnsafeRawBufferPointer, in room: UnsafeMutableRawBufferPointer, to input: inout [UInt8]
  ) -> Bool {
    let reading = stream.read(bytes, into: room, answer: &wire)
    input.append(contentsOf: UnsafeRawBufferPointer(rebasing: room[..<reading.count]))
    if let why = reading.failure { failure = why }
    if backlog > PeerCipher.wireMax { failure = TLSFailure("tls: the peer is not reading from the connection") }
    return !reading.isEnd && failure == nil
  }

  /// False where the connection is broken.
  func encipher(_ bytes: UnsafeRawBufferPointer) -> Bool { stream.write(bytes, into: &wire) }

  /// Says that nothing more will come.
  func close() {
    guard !isClosed else { return }
    isClosed = true
    stream.close(into: &wire)
  }

  /// Bytes that the kernel took, or -errno.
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

  /// Why the connection may not go on, where a certificate of the other side has been revoked since.
  func revocation() -> TLSFailure? {
    let generation = endpoint.generation.load(ordering: .acquiring)
    guard generation != judgedBy, let policy = endpoint.policy else { return nil }
    judgedBy = generation
    return stream.revocation(by: policy)
  }
}
