// One connection between members: bytes in, frames out, and the other way round. It never blocks.
import CNeedletail
import Glibc
import NeedletailMember
import NeedletailTLS

final class PeerSocket {
  enum Phase: Equatable {
    /// Accepted: nothing is known of the other side.
    case unknown
    /// It speaks the peer protocol, and may send small frames.
    case handshake
    case open
    /// Ends when all is sent.
    case ending
  }

  /// Never given to another one, as descriptors are.
  let id: UInt32
  private let connection: PeerConnection
  var descriptor: Int32 { connection.descriptor }
  let cipher: PeerCipher?
  @exclusivity(unchecked) var phase: Phase
  /// Of the member on the other side, after the handshake.
  @exclusivity(unchecked) var figures: PeerFigures?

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
  /// Whether the poller tells when it can.
  @exclusivity(unchecked) var awaitsRoom = false
  /// It is in the network's list of sockets to flush.
  @exclusivity(unchecked) var isTouched = false
  /// Nothing is to be sent or ended.
  var isSettled: Bool { !wantsToSend && !awaitsRoom && !hasFailed && phase != .ending }

  var hasFrames: Bool { !hasFailed && (phase == .handshake || phase == .open) }

  func fail() { hasFailed = true }

  // MARK: Sending

  func send(_ message: PeerMessage) {
    framesOut &+= 1
    PeerFrame.append(message.kind, framesOut, to: &output) { message.write(to: &$0) }
  }

  /// Bytes that are no frame.
  func send(text: String) { output += Array(text.utf8) }

  func flush() {
    while !hasFailed, sendSome() {}
    if outputStart == output.count {
      // A burst's memory isn't kept.
      output.removeAll(keepingCapacity: output.capacity < 1 << 20)
      outputStart = 0
    } else if outputStart > max(1 << 20, output.count / 2) {
      // A peer that is always a little behind never takes all.
      output.removeFirst(outputStart)
      outputStart = 0
    }
    if phase == .ending, backlog == 0 { hasFailed = true }
  }

  /// False where there is nothing, or the kernel takes no more now.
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

  /// The next part of what waits, when the last has left.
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
    // Half of the room is for the decrypted bytes.
    let most = cipher == nil ? room.count : room.count / 2 - TLSStream.recordBytes
    // As much as one turn may take of one connection.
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

  /// False where the other side has said its last, or can't be understood.
  private func take(_ bytes: UnsafeRawBufferPointer, _ room: UnsafeMutableRawBufferPointer) -> Bool {
    guard let cipher else {
      input.append(contentsOf: bytes)
      return true
    }
    return cipher.decipher(bytes, in: UnsafeMutableRawBufferPointer(rebasing: room[(room.count / 2)...]), to: &input)
  }

  /// What an accepted connection begins with: true for a member, nil where that can't be told yet.
  func takePreface() -> Bool? {
    let isMember = input.starts(with: PeerFrame.preface.prefix(input.count))
    guard isMember else { return false }
    guard input.count >= PeerFrame.preface.count else { return nil }
    inputStart = PeerFrame.preface.count
    return true
  }

  /// Everything that has come and is no frame.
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
