// A range whose response is produced in chunks as the client reads it. A connection thus buffers at most a chunk or
// two, and no response blocks the loop for long. The frontends add only their framing.
import NeedletailMVCC
import NeedletailTransport

/// Holds a reader until it is deallocated. Only the reactor's thread accesses it.
final class ChunkedRange {
  /// The size of a chunk in protobuf.
  static var chunkBytes: Int { 256 << 10 }
  /// The backlog at which `produce` pauses.
  private static var backlogMax: Int { 512 << 10 }

  /// The size is 0 if the scan used up its slice without output. The caller must then yield to other work.
  typealias Chunk = (size: Int, isLast: Bool)

  private let stream: RangeStream
  let form: RangeStream.Form
  /// Has no body, because the request's bytes do not outlive their batch.
  private let call: Call
  /// Valid for the lifetime of the response.
  let connection: ConnectionPointer
  /// The size of a `.measured` response, once it is known. The frontend writes it at once, so from then on only the
  /// rest of the message may follow, and an error cannot be reported.
  private(set) var size: Int?
  /// When the response last had a chance to advance.
  private(set) var advanced_ns: UInt64
  /// The bytes that `produce` has appended, now and at the last call of `hasStalled`.
  private(set) var bytesSent = 0
  private var bytesSeen = 0

  init(_ stream: RangeStream, _ form: RangeStream.Form, _ call: Call, _ connection: ConnectionPointer) {
    self.stream = stream
    self.form = form
    self.call = Call(call.rpc, requestBytes: call.requestBytes, startedAt_ns: call.startedAt_ns)
    self.connection = connection
    advanced_ns = call.startedAt_ns
  }

  var needsMeasuring: Bool { form == .measured && size == nil }

  /// Measures the response for one slice. Returns its size, or nil if more slices are needed.
  func measure(_ calls: inout Calls) throws(StatusError) -> Int? {
    assert(needsMeasuring)
    advanced_ns = calls.now_ns
    do throws(MVCCError) {
      guard try stream.measure(entriesMax: calls.server.store.reads.sliceRecords) else { return nil }
      guard stream.size <= Int(UInt32.max) else { throw .responseTooLarge(limit: Int(UInt32.max)) }
    } catch {
      throw StatusError(error)
    }
    size = stream.size
    return size
  }

  /// Calls `appendChunk` until the connection's backlog is large or the scan must yield. True after the last chunk.
  /// gRPC does not use this, because HTTP/2 flow control paces each stream separately.
  func produce(now_ns: UInt64, _ appendChunk: () throws(StatusError) -> Chunk) throws(StatusError) -> Bool {
    advanced_ns = now_ns
    while connection.pointee.backlog < Self.backlogMax {
      let chunk = try appendChunk()
      bytesSent += chunk.size
      if chunk.isLast || chunk.size == 0 { return chunk.isLast }
    }
    return false
  }

  /// Appends the next chunk, and returns true if it is the last. The caller must check `out.isRejected`.
  func write(into out: inout OutBuffer, cuts: UnsafeMutablePointer<FrameCuts>? = nil) throws(StatusError) -> Bool {
    assert(!needsMeasuring)
    do { return try stream.write(into: &out, bytesMax: Self.chunkBytes, cuts: cuts) } catch { throw StatusError(error) }
  }

  /// Appends the next chunk as a RangeStreamResponse, whose field 1 is the RangeResponse. The caller must truncate
  /// `out` after an error, a failed allocation or a size of 0.
  func writeMessage(into out: inout OutBuffer) throws(StatusError) -> Chunk {
    // The field's length is a varint padded to four bytes, because it is known only afterwards.
    let field = out.count
    _ = out.reserve(5)
    out.advance(5)
    let isLast = try write(into: &out)
    let length = out.count - field - 5
    guard !out.isRejected, length > 0 || isLast, let start = out.start else { return (0, isLast) }
    start.storeBytes(of: 1 << 3 | 2, toByteOffset: field, as: UInt8.self)
    for i in 0..<4 {
      let bits = UInt8(truncatingIfNeeded: length >> (7 * i)) & 0x7f
      start.storeBytes(of: i < 3 ? bits | 0x80 : bits, toByteOffset: field + 1 + i, as: UInt8.self)
    }
    return (length + 5, isLast)
  }

  /// Whether nothing was produced since the last call. A client that has half-closed is then presumed gone.
  func hasStalled() -> Bool {
    defer { bytesSeen = bytesSent }
    return bytesSeen == bytesSent
  }

  /// Records the call as handled.
  func finished(_ calls: inout Calls, _ code: StatusCode, responseBytes: Int) {
    calls.chain.finished(call, Outcome(code: code, responseBytes: responseBytes), connection)
  }
}
