// Allocation failures for requests and responses. The affected call fails with a typed error, or its connection closes
// if no error can be sent. The server and other clients continue.
import Foundation
import NeedletailSystem
import NeedletailMVCC
import NeedletailTransport
import Testing

@Suite(.serialized) struct RefusalTests {
  static let kinds = reactorKinds
  private static let rejection = StatusError.outOfMemory

  private func rejecting(beyond limit: Int, _ body: () throws -> Void) rethrows {
    OutBuffer.allocationLimit.store(limit, ordering: .relaxed)
    defer { OutBuffer.allocationLimit.store(.max, ordering: .relaxed) }
    try body()
  }

  private func all(_ method: (UnsafeRawBufferPointer) -> [UInt8]) -> [UInt8] { Array("b".utf8).withUnsafeBytes(method) }

  private func rangeAll() -> [UInt8] {
    let end = Array("c".utf8)
    return end.withUnsafeBytes { end in
      all { key in
        var request = RangeRequestView()
        request.key = key
        request.rangeEnd = end
        return request.encoded()
      }
    }
  }

  private func deleteAll() -> [UInt8] {
    let end = Array("c".utf8)
    return end.withUnsafeBytes { end in
      all { key in
        var request = DeleteRangeRequestView()
        request.key = key
        request.rangeEnd = end
        request.prevKV = true
        return request.encoded()
      }
    }
  }

  /// Stores 3 MB of values and one small value.
  private func fill(_ server: RunningServer) throws {
    let client = try GRPCSocket(server)
    for i in 0..<30 {
      let put = putBody("b\(100 + i)", [UInt8](repeating: UInt8(i), count: 100_000))
      #expect(try client.call(GRPCPath.put, put).status == .ok)
    }
    #expect(try client.call(GRPCPath.put, putBody("a", [1])).status == .ok)
  }

  /// The next response frame, or nil if the connection ends, even within a frame.
  private func frame(_ socket: PlainSocket) -> (header: FrameHeader, body: [UInt8])? { try? socket.frame() }

  @Test(arguments: kinds) func runningOutOfMemoryForANativeProtocolResponseFailsOnlyThatRequest(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    try fill(server)
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = frame(socket)
    try rejecting(beyond: 1 << 20) {
      // Small gets precede and follow the large range in one batch.
      try socket.send(
        NativeCalls.range("a", 1) + NativeCalls.call(.range, rangeAll(), 2)
          + NativeCalls.range("a", 3))
      let responses = try (0..<3).map { _ in try socket.frame() }
      #expect(responses.map(\.header.code) == [.ok, Self.rejection.code, .ok])
      #expect(responses.map(\.header.stream) == [1, 2, 3] && responses[0].body == responses[2].body)
      #expect(String(decoding: responses[1].body, as: UTF8.self) == Self.rejection.message)
      // The deletion takes effect, but its response is too large.
      try socket.send(NativeCalls.call(.deleteRange, deleteAll(), 4))
      let late = try socket.frame()
      #expect(late.header.code == Self.rejection.code && late.header.stream == 4)
    }
    try socket.send(NativeCalls.call(.range, rangeAll(), 5))
    #expect(try socket.frame().header.code == .ok)
  }

  @Test(arguments: kinds) func aGRPCCallWhoseResponseCannotBeAllocatedFailsWithoutAffectingOtherCalls(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    try fill(server)
    // Uses a window that fits the whole response, and a tiny one.
    for window in [UInt32(8 << 20), 1] {
      let client = try GRPCSocket(server, window: window)
      #expect(try client.call(GRPCPath.put, []).status == .invalidArgument)
      try rejecting(beyond: 1 << 20) {
        let rejected = try client.call(GRPCPath.range, rangeAll())
        #expect(
          rejected.status == .resourceExhausted && rejected.text == Self.rejection.message && rejected.messages.isEmpty)
        if window > 1 { #expect(try client.call(GRPCPath.range, rangeBody("a")).messages.count == 1) }
      }
      let id = try client.open(GRPCPath.range, rangeAll())
      if window == 1 { try client.open(window: 8 << 20, id) }
      #expect(try client.response(id).messages.first?.count ?? 0 > 3_000_000)
    }
    let client = try GRPCSocket(server)
    try rejecting(beyond: 1 << 20) {
      let late = try client.call("/etcdserverpb.KV/DeleteRange", deleteAll())
      #expect(late.status == .resourceExhausted && late.text == Self.rejection.message)
    }
    #expect(try client.call(GRPCPath.range, rangeBody("a")).status == .ok)
  }

  @Test(arguments: kinds) func runningOutOfMemoryDuringALargeRangeAbortsTheResponseAndReleasesItsReadSnapshot(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind) { $0.inlineResponseLimit = 1 << 20 }
    defer { server.stop() }
    try fill(server)
    let client = try GRPCSocket(server, window: 1)
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = frame(socket)
    try rejecting(beyond: 128 << 10) {
      // Between messages the server can send an error. Within a message it can only reset the stream.
      #expect(try client.call(GRPCPath.rangeStream, rangeAll()).status == .resourceExhausted)
      #expect(try client.response(client.open(GRPCPath.range, rangeAll())).resetCode == .internalError)
      try socket.send(NativeCalls.call(.rangeStream, rangeAll(), 1))
      #expect(try socket.frame().header.code == Self.rejection.code)
      // The frame header was already sent, so the server can only close the connection within the frame.
      try socket.send(NativeCalls.call(.range, rangeAll(), 2))
      let rest = try socket.receiveToEnd()
      #expect(rest.count < 3_000_000)
    }
    #expect(server.hasReaders(0))
    #expect(try GRPCSocket(server, window: 8 << 20).call(GRPCPath.range, rangeAll()).messages.count == 1)
  }

  @Test(arguments: kinds) func outOfMemoryRejectsALargeRequestWithoutApplyingIt(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    try fill(server)
    let put = putBody("large", [UInt8](repeating: 3, count: 500_000))
    try rejecting(beyond: 64 << 10) {
      let client = try GRPCSocket(server)
      #expect(try client.call(GRPCPath.put, put).status == .resourceExhausted)
      #expect(try client.call(GRPCPath.range, rangeBody("a")).status == .ok)
      // The connection cannot continue after an incomplete frame.
      let socket = try PlainSocket(server.port)
      try socket.send(preface)
      _ = frame(socket)
      try? socket.send(NativeCalls.call(.put, put, 1))
      #expect(frame(socket) == nil)
      let text = #"{"key":"Yg==","range_end":"Yw=="}"#
      let range = try ask(server, "kv/range", text)
      #expect(range.contains("429 Too Many Requests") && range.contains(Self.rejection.message))
      #expect(try ask(server, "kv/range", #"{"key":"YQ=="}"#).contains("200 OK"))
    }
    let read = try GRPCSocket(server).call(GRPCPath.range, rangeBody("large"))
    #expect(read.status == .ok && read.messages[0].count < 100)
    #expect(try GRPCSocket(server).call(GRPCPath.put, put).status == .ok)
  }

  private func ask(_ server: RunningServer, _ path: String, _ body: String) throws -> String {
    let socket = try PlainSocket(server.port)
    try socket.send(
      "POST /v3/\(path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)")
    return try socket.text()
  }

  /// If memory for its events is denied, a watcher gets no gap. It receives an error, or its connection closes.
  @Test(arguments: kinds) func outOfMemoryEndsAWatchInsteadOfSkippingEvents(_ kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let create = SeenWatch(key: Bytes("w".utf8), end: Bytes(), start: 0).request
    let client = try GRPCSocket(server)
    let id = try client.open(GRPCPath.watch, create, isEnd: false)
    _ = try client.messages(id, 1)
    let socket = try PlainSocket(server.port)
    try socket.send(preface + NativeCalls.call(.watch, create, 1))
    _ = frame(socket)
    _ = frame(socket)
    try rejecting(beyond: 128 << 10) {
      let value = [UInt8](repeating: 1, count: 100_000)
      let body = putBody("w", value)
      let stored = try GRPCSocket(server).call(GRPCPath.put, body)
      #expect(stored.status == .ok)
      #expect(try client.messages(id, 2).count == 2)
      #expect(frame(socket)?.body.count ?? 0 > value.count)
    }
    let large = putBody("w", [UInt8](repeating: 1, count: 600_000))
    let writer = try GRPCSocket(server)
    let stream = try writer.open(GRPCPath.put, nil, isEnd: false)
    // All but the last byte of the request arrive before allocations start to fail.
    let message = grpcMessage(large)
    try writer.socket.send(writer.data(stream, Array(message.dropLast()), isEnd: false))
    try writer.send(HTTP2Frame(kind: HTTP2Frame.Kind.ping, payload: [UInt8](repeating: 0, count: 8)))
    while writer.pongs == 0, try writer.step() != nil {}
    try rejecting(beyond: 128 << 10) {
      try writer.socket.send(writer.data(stream, Array(message.suffix(1)), isEnd: true))
      #expect(try writer.response(stream).status == .ok)
      #expect(try client.response(id).status == .resourceExhausted)
      #expect(frame(socket) == nil)
    }
    #expect(try GRPCSocket(server).call(GRPCPath.range, rangeBody("w")).status == .ok)
  }
}

/// Builds native protocol frames. This file's own `frame` helper hides the global one inside the suite.
private enum NativeCalls {
  static func call(_ method: NeedletailTransport.Method, _ body: [UInt8], _ stream: UInt32) -> [UInt8] {
    // The frame has no end-of-stream flag, so that a watch stays open.
    frame(method.rawValue, body, stream: stream)
  }

  static func range(_ key: String, _ stream: UInt32) -> [UInt8] { call(.range, rangeBody(key), stream) }
}
