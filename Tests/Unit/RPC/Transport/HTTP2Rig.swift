// An HTTP/2 session as a reactor's frontend drives it, without reactor and sockets.
import NeedletailSystem
import TestSupport

@testable import NeedletailTransport

final class HTTP2Rig {
  static let unary = "/f.F/Unary"
  /// Its messages are served one by one, and it lasts until its client ends it.
  static let stream = "/f.F/Stream"

  private static let budget = MemoryBudget(bytesMax: 1 << 30)

  let connection = ConnectionPointer.allocate(capacity: 1)
  let pool: HTTP2PoolPointer
  let session: HTTP2Session
  private(set) var isOver = false
  /// The request handler. Without one, requests are not processed.
  private let serve: ((HTTP2Session, HTTP2StreamPointer) -> Void)?

  init(
    _ limits: HTTP2Limits = HTTP2Limits(), budget: MemoryBudget? = nil,
    serve: ((HTTP2Session, HTTP2StreamPointer) -> Void)? = nil
  ) throws {
    OutBuffer.prepareForAllocationFailure()
    self.serve = serve
    let routes = HTTP2Routes([
      (HTTP2Rig.unary, HTTP2Route(number: 1, isStream: false, hasBudget: false)),
      (HTTP2Rig.stream, HTTP2Route(number: 2, isStream: true, hasBudget: false)),
    ])
    pool = HTTP2Pool.make(limits, routes, budget ?? HTTP2Rig.budget)
    pool.pointee.now_ns = 1_000_000_000
    connection.initialize(
      to: ReactorConnection(descriptor: -1, slot: 0, generation: 1, limits: ReactorLimits()))
    guard let session = HTTP2Session.open(connection, pool) else { throw SocketError(what: "no session", code: 0) }
    self.session = session
  }

  deinit {
    settle()
    session.close()
    HTTP2Pool.destroy(pool)
    connection.pointee.freeBuffers()
    connection.deallocate()
  }

  func receive(_ bytes: [UInt8]) {
    session.pump()
    withExactBytes(bytes) { if !session.feed($0) { isOver = true } }
    session.pump()
    if let serve { while let stream = session.nextReady() { serve(session, stream) } }
    settle()
  }

  private func settle() {
    while let stream = session.nextClosed() { session.release(stream) }
    if session.isOver { isOver = true }
  }

  /// Removes and returns the pending output.
  func takeOutput() -> [UInt8] {
    let bytes = connection.pointee.output.bytes.array
    connection.pointee.output.removeAll()
    session.pump()
    settle()
    return bytes
  }
}

/// Frames as they were sent.
func frames(_ bytes: [UInt8]) -> [HTTP2Frame] {
  var found: [HTTP2Frame] = []
  var at = 0
  while at + 9 <= bytes.count {
    let length = Int(bytes[at]) << 16 | Int(bytes[at + 1]) << 8 | Int(bytes[at + 2])
    let stream = bytes[(at + 5)..<(at + 9)].reduce(0) { $0 << 8 | UInt32($1) }
    let payload = Array(bytes[(at + 9)..<(at + 9 + length)])
    found.append(HTTP2Frame(kind: bytes[at + 3], flags: bytes[at + 4], stream: stream, payload: payload))
    at += 9 + length
  }
  return found
}
