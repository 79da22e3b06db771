// One end of a connection in memory, which uses its stream as a reactor does.
@testable import NeedletailSystem
@testable import NeedletailTLS

final class Side {
  private let stream: TLSStream
  private var state = TLSStream.Handshake.unfinished
  /// Enciphered, and not yet with the other side.
  var outgoing: [UInt8] = []
  private(set) var written: [UInt8] = []
  private(set) var read: [UInt8] = []

  init(_ policy: TLSPolicy) {
    guard let made = TLSStream(policy, protocols: ["needletail/1", "h2"], serverName: "localhost") else {
      fatalError("out of memory")
    }
    stream = made
  }

  var isOpen: Bool { if case .open = state { true } else { false } }

  func write(_ text: [UInt8]) {
    guard isOpen else { return }
    written += text
    sending { wire in _ = text.withUnsafeBytes { stream.write($0, into: &wire) } }
  }

  func receive(_ most: Int, from other: Side) {
    var bytes = Array(other.outgoing.prefix(most))
    other.outgoing.removeFirst(bytes.count)
    if case .unfinished = state {
      var taken = 0
      sending { wire in (taken, state) = bytes.withUnsafeBytes { stream.performHandshake($0, response: &wire) } }
      bytes.removeFirst(taken)
    }
    guard isOpen else { return }
    let room = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count + TLSStream.recordBytes, alignment: 16)
    defer { room.deallocate() }
    sending { wire in
      let reading = bytes.withUnsafeBytes { stream.read($0, into: room, response: &wire) }
      read += UnsafeRawBufferPointer(rebasing: room[..<reading.count])
      if let failure = reading.failure { state = .failed(failure) }
    }
  }

  private func sending(_ body: (inout OutBuffer) -> Void) {
    var wire = OutBuffer()
    body(&wire)
    outgoing += wire.bytes
    wire.free()
  }
}
