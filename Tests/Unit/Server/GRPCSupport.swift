// A gRPC client that writes raw HTTP/2, so that it can also violate the protocol.
import CNghttp2
import Foundation
import NeedletailTransport

func grpcHead(_ path: String, _ more: [(String, String)] = [], type: String = "application/grpc") -> [UInt8] {
  let fields = [
    (":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "x"), ("content-type", type),
    ("te", "trailers"),
  ]
  return (fields + more).flatMap { literal($0.0, $0.1) }
}

func grpcMessage(_ body: [UInt8], packed: Bool = false) -> [UInt8] {
  [packed ? 1 : 0] + bigEndian(UInt32(body.count)) + body
}

/// The headers and data received on a stream.
struct GRPCResponse {
  var fields: [String: String] = [:]
  var data: [UInt8] = []
  var isEnded = false
  var resetCode: HTTP2Error?

  var status: StatusCode? {
    guard let text = fields["grpc-status"], let number = UInt32(text) else { return nil }
    return StatusCode(wire: number)
  }
  var text: String { fields["grpc-message"]?.removingPercentEncoding ?? "" }
  var messages: [[UInt8]] {
    var rest = data[...]
    var found: [[UInt8]] = []
    while rest.count >= 5 {
      let count = rest.dropFirst().prefix(4).reduce(0) { $0 << 8 | Int($1) }
      guard rest.count >= 5 + count else { break }
      found.append(Array(rest.dropFirst(5).prefix(count)))
      rest = rest.dropFirst(5 + count)
    }
    return found
  }
}

final class GRPCSocket {
  let socket: PlainSocket
  private let inflater: OpaquePointer
  private(set) var responses: [UInt32: GRPCResponse] = [:]
  private(set) var goAway: (code: HTTP2Error, text: String)?
  private(set) var pongs = 0
  var opensWindows = true
  private var nextStream: UInt32 = 1

  static let preface = HTTP2Frame.preface

  init(_ server: RunningServer, window: UInt32 = 65_535) throws {
    socket = try PlainSocket(server.port)
    var made: OpaquePointer?
    nghttp2_hd_inflate_new(&made)
    inflater = made!
    let settings: [UInt8] = [0, 4] + bigEndian(window)
    try socket.send(Self.preface + HTTP2Frame(kind: HTTP2Frame.Kind.settings, payload: settings).bytes)
  }

  deinit { nghttp2_hd_inflate_del(inflater) }

  func send(_ frames: HTTP2Frame...) throws { try socket.send(frames.flatMap(\.bytes)) }

  /// Opens a stream and sends `body`, if any. By default it also ends the stream.
  @discardableResult
  func open(
    _ path: String, _ body: [UInt8]? = nil, _ more: [(String, String)] = [], isEnd: Bool = true, packed: Bool = false
  ) throws -> UInt32 {
    let id = nextStream
    nextStream += 2
    try socket.send(request(id, path, body, more, isEnd: isEnd, packed: packed))
    return id
  }

  func request(
    _ id: UInt32, _ path: String, _ body: [UInt8]?, _ more: [(String, String)] = [], isEnd: Bool = true,
    packed: Bool = false
  ) -> [UInt8] {
    let head = head(id, grpcHead(path, more), isEnd: body == nil && isEnd)
    guard let body else { return head }
    return head + data(id, grpcMessage(body, packed: packed), isEnd: isEnd)
  }

  /// Splits the header block into as many frames as it needs.
  private func head(_ id: UInt32, _ block: [UInt8], isEnd: Bool) -> [UInt8] {
    stride(from: 0, to: block.count, by: 16_384).flatMap { start in
      let end = min(start + 16_384, block.count)
      let kind = start == 0 ? HTTP2Frame.Kind.headers : HTTP2Frame.Kind.continuation
      let flags: UInt8 = (start == 0 && isEnd ? 1 : 0) | (end == block.count ? 4 : 0)
      return HTTP2Frame(kind: kind, flags: flags, stream: id, payload: Array(block[start..<end])).bytes
    }
  }

  func data(_ id: UInt32, _ bytes: [UInt8], isEnd: Bool) -> [UInt8] {
    var frames: [UInt8] = []
    var rest = bytes[...]
    repeat {
      let piece = Array(rest.prefix(16_384))
      rest = rest.dropFirst(piece.count)
      frames +=
        HTTP2Frame(
          kind: HTTP2Frame.Kind.data, flags: isEnd && rest.isEmpty ? 1 : 0, stream: id, payload: piece
        ).bytes
    } while !rest.isEmpty
    return frames
  }

  func message(_ id: UInt32, _ body: [UInt8], isEnd: Bool = false) throws {
    try socket.send(data(id, grpcMessage(body), isEnd: isEnd))
  }

  /// Reads and handles the next frame. Returns nil at the end of the connection.
  @discardableResult
  func step() throws -> HTTP2Frame? {
    guard let head = try receiveUnlessEnded(9) else { return nil }
    let count = Int(head[0]) << 16 | Int(head[1]) << 8 | Int(head[2])
    let stream = head[5...].reduce(0) { $0 << 8 | UInt32($1) }
    guard let payload = try receiveUnlessEnded(count) else { return nil }
    let frame = HTTP2Frame(kind: head[3], flags: head[4], stream: stream, payload: payload)
    // A reply may fail because the server has closed the connection. The frames that it sent are still read.
    try? take(frame)
    return frame
  }

  /// A reset is an end too, but a timeout is not.
  private func receiveUnlessEnded(_ count: Int) throws -> [UInt8]? {
    do { return try socket.receive(exactly: count) } catch let error as SocketError where error.code != EAGAIN {
      return nil
    }
  }

  private func take(_ frame: HTTP2Frame) throws {
    let id = frame.stream
    switch frame.kind {
    case HTTP2Frame.Kind.settings where frame.flags & 1 == 0:
      try send(HTTP2Frame(kind: HTTP2Frame.Kind.settings, flags: 1))
    case HTTP2Frame.Kind.headers:
      for (name, value) in inflate(frame.payload) { responses[id, default: GRPCResponse()].fields[name] = value }
    case HTTP2Frame.Kind.data:
      responses[id, default: GRPCResponse()].data += frame.payload
      if opensWindows, !frame.payload.isEmpty { try open(window: UInt32(frame.payload.count), id) }
    case HTTP2Frame.Kind.reset:
      let code: UInt32 = frame.payload.reduce(0) { $0 << 8 | UInt32($1) }
      responses[id, default: GRPCResponse()].resetCode = HTTP2Error(wire: code)
    case HTTP2Frame.Kind.ping where frame.flags & 1 == 1: pongs += 1
    case HTTP2Frame.Kind.goAway:
      let code = frame.payload[4..<8].reduce(0) { $0 << 8 | UInt32($1) }
      goAway = (HTTP2Error(wire: code), String(decoding: frame.payload[8...], as: UTF8.self))
    default: break
    }
    if frame.kind <= HTTP2Frame.Kind.headers, frame.flags & 1 == 1 {
      responses[id, default: GRPCResponse()].isEnded = true
    }
  }

  func open(window: UInt32, _ id: UInt32) throws {
    try send(
      HTTP2Frame(kind: HTTP2Frame.Kind.window, stream: 0, payload: bigEndian(window)),
      HTTP2Frame(kind: HTTP2Frame.Kind.window, stream: id, payload: bigEndian(window)))
  }

  private func inflate(_ bytes: [UInt8]) -> [(String, String)] {
    var fields: [(String, String)] = []
    var at = 0
    while at < bytes.count {
      var field = nghttp2_nv()
      var flags: Int32 = 0
      let used = bytes.withUnsafeBufferPointer {
        nghttp2_hd_inflate_hd2(inflater, &field, &flags, $0.baseAddress! + at, bytes.count - at, 1)
      }
      guard used >= 0 else { break }
      at += Int(used)
      if flags & Int32(NGHTTP2_HD_INFLATE_EMIT.rawValue) != 0 {
        fields.append(
          (
            String(decoding: UnsafeBufferPointer(start: field.name, count: field.namelen), as: UTF8.self),
            String(decoding: UnsafeBufferPointer(start: field.value, count: field.valuelen), as: UTF8.self)
          ))
      }
      if flags & Int32(NGHTTP2_HD_INFLATE_FINAL.rawValue) != 0 {
        nghttp2_hd_inflate_end_headers(inflater)
        break
      }
    }
    return fields
  }

  /// Waits for the complete response on a stream.
  func response(_ id: UInt32) throws -> GRPCResponse {
    while responses[id]?.isEnded != true, responses[id]?.resetCode == nil {
      guard try step() != nil else { throw SocketError(what: "the connection ended before stream \(id)", code: 0) }
    }
    return responses[id] ?? GRPCResponse()
  }

  /// Waits until the stream has `count` messages or ends, and returns its messages.
  func messages(_ id: UInt32, _ count: Int) throws -> [[UInt8]] {
    while (responses[id]?.messages.count ?? 0) < count, responses[id]?.isEnded != true {
      guard try step() != nil else { throw SocketError(what: "the connection ended before stream \(id)", code: 0) }
    }
    return responses[id]?.messages ?? []
  }

  func call(_ path: String, _ body: [UInt8], _ more: [(String, String)] = []) throws -> GRPCResponse {
    try response(try open(path, body, more))
  }

  /// Reads until the server closes the connection.
  func drain() throws { while try step() != nil {} }
}

enum GRPCPath {
  static let range = "/etcdserverpb.KV/Range"
  static let put = "/etcdserverpb.KV/Put"
  static let txn = "/etcdserverpb.KV/Txn"
  static let watch = "/etcdserverpb.Watch/Watch"
  static let keepAlive = "/etcdserverpb.Lease/LeaseKeepAlive"
  static let grant = "/etcdserverpb.Lease/LeaseGrant"
  static let rangeStream = "/etcdserverpb.KV/RangeStream"
  static let snapshot = "/etcdserverpb.Maintenance/Snapshot"
  static let lock = "/v3lockpb.Lock/Lock"
}
