// One non-blocking peer connection. It converts between bytes and frames.
import CNeedletail
import Glibc
import NeedletailMember
import NeedletailTLS

final class PeerSocket {
  enum Phase: Equatable {
    /// Accepted, and the protocol is not yet known.
    case unknown
    /// The peer protocol was detected. Only small frames are allowed.
    case handshake
    case open
    /// Closes once all output is sent.
    case ending
  }

  /// Unlike a descriptor, an ID is not reused after a close.
  let id: UInt32
  private let connection: PeerConnection
  var descriptor: Int32 { connection.descriptor }
  let cipher: PeerCipher?
  @exclusivity(unchecked) var phase: Phase
  /// The peer's metrics. Set after the handshake.
  @exclusivity(unchecked) var figures: PeerMetrics?

  @exclusivity(unchecked) private var input: [UInt8] = []
  @exclusivity(unchecked) private var inputStart = 0
  @exclusivity(unchecked) private var framesIn: UInt32 = 0
  @exclusivity(unchecked) private var output: [UInt8] = []
  @exclusivity(unchecked) private var outputStart = 0
  @exclusivity(unchecked) private var framesOut: UInt32 = 0
  @exclusivity(unchecked) private(set) var hasFailed = false

  init(id: UInt32, _ connection: PeerConnection, isDialed: Bool) {
    (self.id, self.connection, cipher) = (id, connection, connection.cipher)
    phase = isDialed ? .handshake : .unknown
    nt_tune_stream(descriptor)
    _ = nt_set_blocking(descriptor, 0)
    if isDialed { output += PeerFrame.preface }
  }

  /// Bytes that wait to be sent.
  var backlog: Int { output.count - outputStart + (cipher?.backlog ?? 0) }
  var wantsToSend: Bool { backlog > 0 }
  /// Whether the poller also waits for the socket to become writable.
  @exclusivity(unchecked) var awaitsRoom = false
  /// Whether the socket is in the network's list of sockets to flush.
  @exclusivity(unchecked) var isTouched = false
  /// Whether there is nothing to send or close.
  var isSettled: Bool { !wantsToSend && !awaitsRoom && !hasFailed && phase != .ending }

  var hasFrames: Bool { !hasFailed && (phase == .handshake || phase == .open) }

  func fail() { hasFailed = true }

  // MARK: Sending

  func send(_ message: PeerMessage) {
    framesOut &+= 1
    PeerFrame.append(message.kind, framesOut, to: &output) { message.write(to: &$0) }
  }

  /// Sends raw text without a frame.
  func send(text: String) { output += Array(text.utf8) }

  func flush() {
    while !hasFailed, sendSome() {}
    if outputStart == output.count {
      // Release the memory of a burst.
      output.removeAll(keepingCapacity: output.capacity < 1 << 20)
      outputStart = 0
    } else if outputStart > max(1 << 20, output.count / 2) {
      // Compact the buffer, because a peer that always lags a little never empties it.
      output.removeFirst(outputStart)
      outputStart = 0
    }
    if phase == .ending, backlog == 0 { hasFailed = true }
  }

  /// False if there is nothing to send, or the kernel accepts no more.
  private func sendSome() -> Bool {
    if let cipher { encipher(cipher) }
    guard backlog > 0, !hasFailed else { return false }
    let sent =
      cipher?.send(descriptor)
      ?? output.withUnsafeBytes { bytes in
        bytes.baseAddress.map { nt_send(descriptor, $0 + outputStart, backlog) } ?? 0
      }
    guard sent >= 0 else {
      if sent != -Int(EAGAIN) { hasFailed = true }
      return false
    }
    if cipher == nil { outputStart += sent }
    figures?.sentBytes.wrappingAdd(UInt64(sent), ordering: .relaxed)
    return true
  }

  /// Encrypts the next part of the output once the previous part has been sent.
  private func encipher(_ cipher: PeerCipher) {
    guard cipher.backlog == 0 else { return }
    let end = min(output.count, outputStart + PeerCipher.atOnce)
    let isDone = output.withUnsafeBytes { cipher.encipher(UnsafeRawBufferPointer(rebasing: $0[outputStart..<end])) }
    if !isDone { hasFailed = true }
    outputStart = end
    if phase == .ending, end == output.count { cipher.close() }
  }

  // MARK: Receiving

  /// Reads what has arrived, `room` at a time. `isOpen` is false when the other side has closed.
  func receive(_ room: UnsafeMutableRawBufferPointer) -> (isOpen: Bool, hasRead: Bool) {
    guard let start = room.baseAddress else { return (false, false) }
    if let early = cipher?.takeEarly(), !early.withUnsafeBytes({ take($0, room) }) { return (false, false) }
    // The second half of `room` receives the decrypted bytes.
    let most = cipher == nil ? room.count : room.count / 2 - TLSStream.recordBytes
    // Limit the share of a turn that one connection can take.
    for round in 0..<16 {
      let count = nt_receive(descriptor, start, most)
      guard count > 0 else { return (count == -Int(EAGAIN), round > 0) }
      figures?.receivedBytes.wrappingAdd(UInt64(count), ordering: .relaxed)
      guard take(UnsafeRawBufferPointer(rebasing: room[..<count]), room) else { return (false, true) }
      if count < most { break }
    }
    // Nothing more is read from a connection that only waits to send its last bytes.
    if phase == .ending { (input, inputStart) = ([], 0) }
    return (true, true)
  }

  /// False if the peer has ended the TLS stream, or its data cannot be decrypted.
  private func take(_ bytes: UnsafeRawBufferPointer, _ room: UnsafeMutableRawBufferPointer) -> Bool {
    guard let cipher else {
      input.append(contentsOf: bytes)
      return true
    }
    return cipher.decipher(bytes, in: UnsafeMutableRawBufferPointer(rebasing: room[(room.count / 2)...]), to: &input)
  }

  /// Whether an accepted connection starts with the peer preface, which is then consumed. Nil if more bytes are needed.
  func takePreface() -> Bool? {
    let isMember = input.starts(with: PeerFrame.preface.prefix(input.count))
    guard isMember else { return false }
    guard input.count >= PeerFrame.preface.count else { return nil }
    inputStart = PeerFrame.preface.count
    return true
  }

  /// The unparsed input, for HTTP requests.
  var text: ArraySlice<UInt8> { input[inputStart...] }

  func nextMessage() throws(PeerError) -> PeerMessage? {
    let bodyMax = phase == .open ? PeerFrame.bodyMax : PeerFrame.helloMax
    guard let frame = try PeerFrame.next(input, at: inputStart, number: framesIn &+ 1, bodyMax: bodyMax) else {
      if inputStart > 0 {
        input.removeFirst(inputStart)
        inputStart = 0
      }
      return nil
    }
    framesIn &+= 1
    inputStart = frame.body.upperBound
    return try PeerMessage(frame.kind, input[frame.body])
  }
}
