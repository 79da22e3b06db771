// Native frames that wait for ReadIndex or the disk. They are copied, and decoded again when the wait has ended.
import NeedletailMVCC
import NeedletailMember
import NeedletailTransport

extension NativeFrontend {
  func mustWait(_ calls: inout Calls, _ connection: ConnectionPointer, _ frame: Frame) -> Bool {
    if frame.header.rawMethod == Method.range.rawValue, let get = PlainGet(frame.body), !calls.keepsTokens,
      calls.state == .voter
    {
      if !get.isSerializable { calls.hasClientRead = true }
      return !get.isSerializable
    }
    guard let rpc = RPC(method: frame.header.rawMethod) else { return false }
    // A stream's frames never wait individually, so that they stay in order.
    if rpc.isStream {
      let isOpen = NativeStreams.of(connection)?.entries[frame.header.stream] != nil
      guard rpc == .leaseKeepAlive, frame.header.isEndOfStream, !isOpen else { return false }
    }
    return calls.mustWait(rpc, frame.body, connection, stream: frame.header.stream)
  }

  /// Skips the linearizable gets that follow a waiting frame and have the same timeout. Returns their number.
  func skipGets(like first: Frame, _ parser: inout FrameParser) -> Int {
    var count = 0
    while parser.hasMore, count < 4 * getGroupLimit {
      let start = parser.consumed
      guard let frame = try? parser.next(), frame.header.rawMethod == Method.range.rawValue,
        frame.header.status == first.header.status, PlainGet(frame.body)?.isSerializable == false
      else {
        parser.rewind(to: start)
        break
      }
      count += 1
    }
    return count
  }

  /// Queues the frame that has `header`, and the `count - 1` gets after it, for ReadIndex.
  func wait(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ frames: UnsafeRawBufferPointer, count: Int,
    _ header: FrameHeader
  ) {
    assert(calls.past.isEmpty)
    if let rpc = RPC(method: header.rawMethod) { calls.start(rpc) }
    for _ in 1..<count { calls.start(.range) }
    do throws(StatusError) { try calls.wait(connection, frames, count: count, wait_ms: header.status) } catch {
      fail(&calls, frames, error, connection)
    }
  }

  /// Finishes waiting calls with an error.
  private func fail(
    _ calls: inout Calls, _ frames: UnsafeRawBufferPointer, _ error: StatusError, _ connection: ConnectionPointer
  ) {
    var parser = FrameParser(frames, side: .server, bodyLimit: bodyLimit)
    while let frame = try? parser.next(), let rpc = RPC(method: frame.header.rawMethod) {
      sendError(error, connection, frame.header.rawMethod, stream: frame.header.stream)
      calls.finish(Call(rpc, frame, startedAt_ns: calls.arrival_ns), error.code, connection)
    }
  }

  /// Finishes waiting calls whose client gets no more responses.
  func cancel(_ calls: inout Calls, _ frames: UnsafeRawBufferPointer, of client: ClientName) {
    var parser = FrameParser(frames, side: .server, bodyLimit: bodyLimit)
    while let frame = try? parser.next(), let rpc = RPC(method: frame.header.rawMethod) {
      let record = calls.record(rpc, frame.body, client)
      calls.finish(Call(rpc, frame, startedAt_ns: calls.arrival_ns), .cancelled, with: record)
    }
  }

  func sendError(_ error: StatusError, _ connection: ConnectionPointer, _ rawMethod: UInt16, stream: UInt32) {
    let flags = FrameFlags.response | FrameFlags.endOfStream
    sendFrame(connection, rawMethod, flags, stream, status: error.code.rawValue) { $0.append(error.message) }
  }

  /// Serves frames whose wait has ended, or fails them.
  mutating func resume(
    _ calls: inout Calls, _ connection: ConnectionPointer, stream: UInt32, frames: UnsafeRawBufferPointer,
    token: [UInt8]?, _ failure: StatusError?
  ) {
    guard stream != Self.credentialWait else { return connection.pointee.release() }
    if let failure { return fail(&calls, frames, failure, connection) }
    NativeStreams.using(token, on: connection) {
      // Postpone the frames while a chunked response is being sent, because their responses cannot interrupt it.
      let served = connection.pointee.isProducing ? 0 : receive(&calls, connection, frames)
      guard served < frames.count else { return }
      let rest = UnsafeRawBufferPointer(rebasing: frames[served...])
      if connection.pointee.isFinishing, !connection.pointee.isProducing {
        cancel(&calls, rest, of: connection.pointee.client.name)
      } else {
        calls.postpone(connection, rest)
      }
    }
  }
}
