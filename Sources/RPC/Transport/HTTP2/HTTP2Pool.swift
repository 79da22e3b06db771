// The state that one reactor's HTTP/2 sessions share: limits, routes, the HPACK allocator and free stream records.
import NeedletailSystem

package typealias HTTP2PoolPointer = UnsafeMutablePointer<HTTP2Pool>

package struct HTTP2Pool {
  package let limits: HTTP2Limits
  let routes: HTTP2Routes
  let memory = HTTP2Memory.make()
  /// Shared by all connections of all reactors.
  let budget: MemoryBudget
  /// See `HTTP2StreamTable`.
  let secret = UInt64.random(in: .min ... .max) | 1

  private var free: HTTP2StreamPointer?
  private var freeCount = 0
  private static var freeMax: Int { 1024 }
  /// Message bytes received and produced since the metrics last collected these counts.
  package var receivedBytes = 0
  package var sentBytes = 0
  /// Whether auth tokens are stored for the frontend.
  package var keepsTokens = false
  /// The reactor's clock, as of this batch.
  package var now_ns: UInt64 = 0
  var now_ms: UInt64 { now_ns / 1_000_000 }
  /// The head of the list of sessions.
  var firstSession: UnsafeMutablePointer<HTTP2SessionState>?

  package static func make(_ limits: HTTP2Limits, _ routes: HTTP2Routes, _ budget: MemoryBudget) -> HTTP2PoolPointer {
    let pool = HTTP2PoolPointer.allocate(capacity: 1)
    pool.initialize(to: HTTP2Pool(limits, routes, budget))
    return pool
  }

  private init(_ limits: HTTP2Limits, _ routes: HTTP2Routes, _ budget: MemoryBudget) {
    self.limits = limits
    self.routes = routes
    self.budget = budget
  }

  mutating func take(id: UInt32) -> HTTP2StreamPointer {
    guard let stream = free else {
      let made = HTTP2StreamPointer.allocate(capacity: 1)
      made.initialize(to: HTTP2Stream(id: id))
      return made
    }
    free = stream.pointee.next
    freeCount -= 1
    // Reuse the buffers' memory.
    let (input, held, fields) = (stream.pointee.input, stream.pointee.held, stream.pointee.fields)
    let (path, text, token) = (stream.pointee.path, stream.pointee.text, stream.pointee.token)
    stream.initialize(to: HTTP2Stream(id: id))
    (stream.pointee.input, stream.pointee.held, stream.pointee.fields) = (input, held, fields)
    (stream.pointee.path, stream.pointee.text, stream.pointee.token) = (path, text, token)
    return stream
  }

  mutating func giveBack(_ stream: HTTP2StreamPointer) {
    HTTP2Pool.empty(&stream.pointee.input)
    HTTP2Pool.empty(&stream.pointee.held)
    HTTP2Pool.empty(&stream.pointee.fields)
    HTTP2Pool.empty(&stream.pointee.path)
    HTTP2Pool.empty(&stream.pointee.text)
    HTTP2Pool.empty(&stream.pointee.token)
    guard freeCount < HTTP2Pool.freeMax else { return HTTP2Pool.destroy(stream) }
    stream.pointee.next = free
    free = stream
    freeCount += 1
  }

  /// Empties a buffer, and frees it if it has grown large.
  private static func empty(_ buffer: inout OutBuffer) {
    buffer.removeAll()
    if buffer.capacity > 4 << 10 { buffer.free() }
  }

  private static func destroy(_ stream: HTTP2StreamPointer) {
    stream.pointee.input.free()
    stream.pointee.held.free()
    stream.pointee.fields.free()
    stream.pointee.path.free()
    stream.pointee.text.free()
    stream.pointee.token.free()
    stream.deinitialize(count: 1)
    stream.deallocate()
  }

  package static func firstSession(_ pool: HTTP2PoolPointer) -> HTTP2Session? {
    pool.pointee.firstSession.map { HTTP2Session($0) }
  }

  /// All sessions must be closed.
  package static func destroy(_ pool: HTTP2PoolPointer) {
    assert(pool.pointee.firstSession == nil)
    while let stream = pool.pointee.free {
      pool.pointee.free = stream.pointee.next
      destroy(stream)
    }
    HTTP2Memory.destroy(pool.pointee.memory)
    pool.pointee.routes.free()
    pool.deinitialize(count: 1)
    pool.deallocate()
  }
}
