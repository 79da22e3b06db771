// One connection between members: bytes in, frames out, and the other way round. It never blocks.
import CNeedletail
import Glibc
import NeedletailTLS
import NeedletailThreads

final class PeerSocket {
  enum Phase: Equatable {
    /// Accepted: nothing is known of the other side.
    case unknown
    /// Dialled: we have introduced ourselves.
    case introduced
    case open
    /// Ends when all is sent.
    case ending
  }

  /// Never given to another one, as descriptors are.
  let id: UInt64
  private let connection: PeerConnection
  var descriptor: Int32 { connection.descriptor }
  let cipher: PeerCipher?
  let isDialled: Bool
  @exclusivity(unchecked) var phase: Phase
  /// The member on the other side, once it is known; for a dialled one that is who was dialled.
  @exclusivity(unchecked) var peer: UInt64 = 0
  /// Of its process, where it was dialled and has answered.
  var life: UInt64 = 0
  var channel = PeerHello.Channel.control
  /// When anything last came.
  @exclusivity(unchecked) private(set) var heard_ns: UInt64
  /// When the last ping left that had no answer yet; 0: none is out.
  var pinged_ns: UInt64 = 0
  /// When the last one left that was answered.
  var answeredPing_ns: UInt64 = 0

  @exclusivity(unchecked) private var input: [UInt8] = []
  @exclusivity(unchecked) private var inputStart = 0
  @exclusivity(unchecked) private var framesIn: UInt32 = 0
  @exclusivity(unchecked) private var output: [UInt8] = []
  @exclusivity(unchecked) private var outputStart = 0
  @exclusivity(unchecked) private var framesOut: UInt32 = 0
  @exclusivity(unchecked) private(set) var hasFailed = false
  /// Since they were last counted.
  @exclusivity(unchecked) private var receivedBytes = 0
  @exclusivity(unchecked) private var sentBytes = 0

  init(id: UInt64, _ connection: PeerConnection, isDialled: Bool) {
    self.id = id
    self.connection = connection
    cipher = connection.cipher
    self.isDialled = isDialled
    phase = isDialled ? .introduced : .unknown
    heard_ns = monotonicNanoseconds()
    nt_tune_stream(descriptor)
    _ = nt_set_blocking(descriptor, 0)
    if isDialled { output += PeerFrame.preface }
  }

  /// Bytes that wait to be sent.
  var backlog: Int { output.count - outputStart + (cipher?.backlog ?? 0) }
  var wantsToSend: Bool { backlog > 0 }
  /// Whether the poller tells when it can.
  @exclusivity(unchecked) var awaitsRoom = false
  /// Nothing is to be sent or ended.
  var isSettled: Bool { !wantsToSend && !awaitsRoom && !hasFailed && phase != .ending }

  /// Unless one is out.
  func ping(now_ns: UInt64) {
    guard pinged_ns == 0 else { return }
    pinged_ns = now_ns
    send(.ping) { $0.appendNumber(now_ns) }
  }

  func fail() { hasFailed = true }

  func takeCounts() -> (sent: Int, received: Int) {
    defer { (sentBytes, receivedBytes) = (0, 0) }
    return (sentBytes, receivedBytes)
  }

  // MARK: Sending

  func send(_ kind: PeerFrame.Kind, _ write: (inout [UInt8]) -> Void) {
    framesOut &+= 1
    PeerFrame.append(kind, framesOut, to: &output, write)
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
    sentBytes += sent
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

  /// Takes in what has come, `room` at a time. False when the other side has ended.
  func receive(_ room: UnsafeMutableRawBufferPointer, now_ns: UInt64) -> Bool {
    guard let start = room.baseAddress else { return false }
    if let early = cipher?.takeEarly(), !early.withUnsafeBytes({ take($0, room) }) { return false }
    // Half of the room is for what enciphered bytes say.
    let most = cipher == nil ? room.count : room.count / 2 - TLSStream.recordBytes
    // As much as one turn may take of one connection.
    for _ in 0..<16 {
      let count = nt_receive(descriptor, start, most)
      guard count != -Int(EAGAIN) else { return true }
      guard count > 0 else { return false }
      heard_ns = now_ns
      receivedBytes += count
      guard take(UnsafeRawBufferPointer(rebasing: room[..<count]), room) else { return false }
      if count < most { return true }
    }
    return true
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
  func takePreface() throws(PeerFrameError) -> Bool? {
    let isMember = input.starts(with: PeerFrame.preface.prefix(input.count))
    guard isMember else { return false }
    guard input.count >= PeerFrame.preface.count else { return nil }
    inputStart = PeerFrame.preface.count
    return true
  }

  /// Everything that has come and is no frame.
  var text: ArraySlice<UInt8> { input[inputStart...] }

  func nextFrame() throws(PeerFrameError) -> (kind: PeerFrame.Kind, body: ArraySlice<UInt8>)? {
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
    return (frame.kind, input[frame.body])
  }
}
