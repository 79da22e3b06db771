// One gRPC call: the messages that it sends, and the native response frames that its messages and status become.

import NeedletailClient
import NeedletailMessages

final class GRPCCall {
  /// A compression flag and a big-endian length precede each message.
  private static let prefixBytes = 5
  private static let healthRequest = RangeRequest(.key(Array("health".utf8))).encoded()

  /// The native request that opened the call.
  let request: FrameHeader
  let rpc: RPC
  var status = GRPCStatus()
  /// No request message follows those in `unsent`.
  private let isHalfClosed: Bool
  private let responseBytesMax: Int
  private var unsent: ArraySlice<UInt8> = []
  /// The start of an incomplete message. For a unary call, the whole message until the status arrives.
  private var received: [UInt8] = []

  /// Nil if gRPC has no equivalent of the request.
  init?(_ frame: Frame, responseBytesMax: Int) {
    (request, self.responseBytesMax) = (frame.header, responseBytesMax)
    // A unary Snapshot call fetches one part of Needletail's resumable download, which gRPC does not offer.
    guard let rpc = RPC(method: request.rawMethod), rpc != .snapshot || !request.isEndOfStream else { return nil }
    // gRPC's health service does not check for a quorum, so etcdctl reads this key instead.
    self.rpc = rpc == .health ? .range : rpc
    isHalfClosed = request.isEndOfStream || rpc.row.form != .bidiStream
    if rpc == .health { Self.healthRequest.withUnsafeBytes(send) } else { send(frame.body) }
  }

  private var isUnary: Bool { isHalfClosed && rpc.row.form != .serverStream }
  /// The call lasts until the client ends it, as a watch does.
  var isLongLived: Bool { rpc.isStream && !isUnary }
  /// The call is a single renewal. Its request ends only after the response, because etcd's gRPC proxy cancels a
  /// keep-alive stream whose requests have ended.
  private var endsAfterResponse: Bool { isHalfClosed && rpc == .leaseKeepAlive }
  /// The response is complete, although the stream is still open.
  var hasEarlyResponse: Bool { endsAfterResponse && (try? endOfMessage(at: 0)) != nil }

  // MARK: Requests

  func send(_ message: UnsafeRawBufferPointer) {
    unsent.append(0)
    withUnsafeBytes(of: UInt32(clamping: message.count).bigEndian) { unsent += $0 }
    unsent += message
  }

  /// Moves unsent bytes to `room`. `isLast`: the request ends with them.
  func fill(_ room: UnsafeMutableRawBufferPointer) -> (count: Int, isLast: Bool) {
    let count = min(room.count, unsent.count)
    room.copyBytes(from: unsent.prefix(count))
    unsent = count == unsent.count ? [] : unsent.dropFirst(count)
    return (count, isHalfClosed && !endsAfterResponse && unsent.isEmpty)
  }

  // MARK: Responses

  /// Accepts the payload of a DATA frame. Memory grows with the bytes that arrive, not with the announced length.
  func receive(_ data: UnsafeRawBufferPointer, _ responses: inout OutBuffer) throws(StatusError) {
    // Ignore a body that is not gRPC, such as a proxy's error page.
    guard status.isGRPC else { return }
    received += data
    var start = 0
    while let end = try endOfMessage(at: start) {
      if isUnary {
        guard end == received.count else { throw StatusError(.internal, "grpc: a unary call has several responses") }
        return
      }
      respond(received[(start + Self.prefixBytes)..<end], flags: FrameFlags.response, &responses)
      start = end
    }
    if start > 0 { received.removeFirst(start) }
  }

  /// Appends the call's last frame. `error` is nil if the server reported success.
  func finish(_ error: StatusError?, _ responses: inout OutBuffer) {
    let last = FrameFlags.response | FrameFlags.endOfStream
    // A health check also succeeds on "permission denied", because a member that checks permissions has a quorum.
    if request.method == .health, error == nil || error == .permissionDenied {
      return respond([], flags: last, &responses)
    }
    let isWhole = isUnary ? (try? endOfMessage(at: 0)) != nil : received.isEmpty
    if let error = error ?? (isWhole ? nil : StatusError(.internal, "grpc: the response is incomplete")) {
      return responses.appendErrorFrame(
        rawMethod: request.rawMethod, stream: request.stream, code: error.code, message: error.message)
    }
    respond(received.dropFirst(Self.prefixBytes), flags: last, &responses)
  }

  /// Nil if the message that begins at `start` is incomplete.
  private func endOfMessage(at start: Int) throws(StatusError) -> Int? {
    let body = start + Self.prefixBytes
    guard body <= received.count else { return nil }
    guard received[start] == 0 else { throw StatusError(.internal, "grpc: the response is compressed") }
    let length = received[(start + 1)..<body].reduce(0) { $0 << 8 | Int($1) }
    guard length <= responseBytesMax else {
      throw StatusError(
        .resourceExhausted, "grpc: received message larger than max (\(length) vs. \(responseBytesMax))")
    }
    return body + length <= received.count ? body + length : nil
  }

  private func respond(_ message: ArraySlice<UInt8>, flags: UInt16, _ responses: inout OutBuffer) {
    let at = responses.openFrame()
    message.withUnsafeBytes { responses.append($0) }
    responses.closeFrame(at: at, rawMethod: request.rawMethod, flags: flags, stream: request.stream, status: 0)
  }
}
