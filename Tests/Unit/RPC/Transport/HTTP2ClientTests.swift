// Runs nghttp2's client against our sessions. It validates every frame and field that it receives.
import CNghttp2
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailTransport

/// The request and the response of one call.
private struct Exchange {
  var request: [UInt8] = []
  var sent = 0
  var fields: [String: String] = [:]
  var data: [UInt8] = []
  /// The HTTP/2 error code, once the stream is closed.
  var end: UInt32?
}

private final class NghttpClient {
  private(set) var session: OpaquePointer?
  private let callbacks: OpaquePointer
  var exchanges: [Int32: Exchange] = [:]
  private(set) var goAway: UInt32?

  private static func of(_ user: UnsafeMutableRawPointer?) -> NghttpClient {
    Unmanaged<NghttpClient>.fromOpaque(user!).takeUnretainedValue()
  }

  init() {
    var made: OpaquePointer?
    nghttp2_session_callbacks_new(&made)
    callbacks = made!
    nghttp2_session_callbacks_set_on_header_callback(callbacks) {
      _, frame, name, nameCount, value, valueCount, _, user in
      let name = String(decoding: UnsafeBufferPointer(start: name, count: nameCount), as: UTF8.self)
      let value = String(decoding: UnsafeBufferPointer(start: value, count: valueCount), as: UTF8.self)
      NghttpClient.of(user).exchanges[frame!.pointee.hd.stream_id]!.fields[name] = value
      return 0
    }
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { _, _, stream, bytes, count, user in
      NghttpClient.of(user).exchanges[stream]!.data += UnsafeBufferPointer(start: bytes, count: count)
      return 0
    }
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, stream, code, user in
      NghttpClient.of(user).exchanges[stream]!.end = code
      return 0
    }
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, user in
      if UInt32(frame!.pointee.hd.type) == NGHTTP2_GOAWAY.rawValue {
        NghttpClient.of(user).goAway = frame!.pointee.goaway.error_code
      }
      return 0
    }
    nghttp2_session_client_new(&session, callbacks, Unmanaged.passUnretained(self).toOpaque())
  }

  deinit {
    nghttp2_session_del(session)
    nghttp2_session_callbacks_del(callbacks)
  }

  func set(_ settings: [(nghttp2_settings_id, UInt32)]) {
    let entries = settings.map { nghttp2_settings_entry(settings_id: Int32(bitPattern: $0.0.rawValue), value: $0.1) }
    nghttp2_submit_settings(session, 0, entries, entries.count)
  }

  func call(_ path: String, _ request: [UInt8], _ more: [(String, String)]) -> Int32 {
    let fields =
      [(":method", "POST"), (":scheme", "http"), (":path", path), ("content-type", "application/grpc")] + more
    var provider = nghttp2_data_provider()
    provider.read_callback = { _, stream, target, room, flags, _, user in
      let client = NghttpClient.of(user)
      let rest = client.exchanges[stream]!.request.dropFirst(client.exchanges[stream]!.sent).prefix(room)
      for (i, byte) in rest.enumerated() { target![i] = byte }
      client.exchanges[stream]!.sent += rest.count
      if client.exchanges[stream]!.sent == client.exchanges[stream]!.request.count {
        flags!.pointee |= NGHTTP2_DATA_FLAG_EOF.rawValue
      }
      return rest.count
    }
    let texts = fields.map { (Array($0.0.utf8), Array($0.1.utf8)) }
    let copies = texts.map { name, value in
      let copy = UnsafeMutablePointer<UInt8>.allocate(capacity: name.count + value.count + 1)
      copy.initialize(from: name + value, count: name.count + value.count)
      return nghttp2_nv(name: copy, value: copy + name.count, namelen: name.count, valuelen: value.count, flags: 0)
    }
    defer { for copy in copies { copy.name.deallocate() } }
    let stream = nghttp2_submit_request(session, nil, copies, copies.count, &provider, nil)
    exchanges[stream] = Exchange(request: request)
    return stream
  }

  func takeOutput() -> [UInt8] {
    var all: [UInt8] = []
    var bytes: UnsafePointer<UInt8>?
    while case let count = nghttp2_session_mem_send(session, &bytes), count > 0 {
      all += UnsafeBufferPointer(start: bytes, count: count)
    }
    return all
  }

  /// Returns false if nghttp2 rejected the bytes.
  func receive(_ bytes: [UInt8]) -> Bool { nghttp2_session_mem_recv(session, bytes, bytes.count) == bytes.count }
}

@Suite struct HTTP2ClientTests {
  /// The bytes of a response. The request determines their number, or the error.
  private static func response(_ size: Int) -> [UInt8] { [UInt8](count: size) { $0 &* 7 &+ size } }

  private static func serve(_ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    guard stream.pointee.flags.contains(.clientEnded), !stream.pointee.flags.contains(.ending) else { return }
    guard stream.pointee.route.number != 0 else {
      return session.end(stream, StatusCode.unimplemented.rawValue, "no \(session.path(stream)) \u{e9}%")
    }
    while case .message(let body, _) = session.message(stream) {
      let bytes = response(body.prefix(3).reduce(0) { $0 << 8 | Int($1) })
      let isLast = !stream.pointee.route.isStream
      let isSent = session.send(stream, isLast: isLast) { out in bytes.withUnsafeBytes { out.append($0) } }
      #expect(isSent)
      if isLast { return session.discardInput(stream) }
      session.took(stream, body.count)
    }
    session.end(stream, StatusCode.ok.rawValue, "")
  }

  private func message(_ size: Int) -> [UInt8] { [0, 0, 0, 0, 3] + bigEndian(UInt32(size))[1...] }

  @Test(arguments: seeds(8)) func anNghttp2ClientCompletesUnaryStreamingAndUnknownCalls(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    var limits = HTTP2Limits()
    limits.pingStrikes = .max
    let rig = try HTTP2Rig(limits, serve: HTTP2ClientTests.serve)
    let client = NghttpClient()
    var expected: [Int32: (sizes: [Int], path: String)] = [:]
    client.set([(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, UInt32(random.pick([1, 1_000, 65_535, 1 << 20])))])
    for _ in 0..<60 {
      switch random.below(8) {
      case 0: nghttp2_submit_ping(client.session, 0, nil)
      case 1: client.set([(NGHTTP2_SETTINGS_HEADER_TABLE_SIZE, UInt32(random.pick([0, 60, 4_096, 10_000])))])
      case 2: client.set([(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, UInt32(random.below(100_000)))])
      case 3:
        let path = "/nowhere/\(random.below(3))"
        expected[client.call(path, message(1), [])] = ([], path)
      default:
        let isStream = random.chance(30)
        let sizes = (0..<(isStream ? random.below(4) : 1)).map { _ in random.pick([0, 5, 300, 16_379, 16_380, 70_000]) }
        let path = isStream ? HTTP2Rig.stream : HTTP2Rig.unary
        let more = random.chance(30) ? [("grpc-timeout", "\(random.below(1_000) + 60)S")] : []
        expected[client.call(path, sizes.flatMap(message), more)] = (sizes, path)
      }
      if random.chance(60) { exchange(client, rig, &random) }
    }
    // With a window of one byte, each byte of a response takes a round trip.
    let longestResponse = expected.values.map { $0.sizes.reduce(0, +) }.max() ?? 0
    for _ in 0..<(2_000 + longestResponse) {
      if client.exchanges.values.allSatisfy({ $0.end != nil }) { break }
      exchange(client, rig, &random)
    }
    try #require(client.goAway == nil && !rig.isOver)
    for (stream, call) in expected {
      let seen = try #require(client.exchanges[stream])
      #expect(
        seen.end == HTTP2Error.none.rawValue && seen.fields[":status"] == "200"
          && seen.fields["content-type"] == "application/grpc")
      if call.path.hasPrefix("/nowhere") {
        #expect(seen.fields["grpc-status"] == "12" && seen.fields["grpc-message"] == "no \(call.path) %C3%A9%25")
      } else {
        let isRight = seen.data == call.sizes.flatMap { [0] + bigEndian(UInt32($0)) + HTTP2ClientTests.response($0) }
        #expect(seen.fields["grpc-status"] == "0" && isRight, "\(call.sizes): \(seen.data.count) bytes")
      }
    }
  }

  /// Delivers the pending output of both sides, split at a random place.
  private func exchange(_ client: NghttpClient, _ rig: HTTP2Rig, _ random: inout SeededGenerator) {
    let said = client.takeOutput()
    let cut = random.below(said.count + 1)
    rig.receive(Array(said[..<cut]))
    rig.receive(Array(said[cut...]))
    #expect(client.receive(rig.takeOutput()))
  }
}
