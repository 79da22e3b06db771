// Feeds the same valid and corrupt frames to our session and to nghttp2's. After each frame, both have the same streams
// with the same fields and data, or both have closed the connection.
import CNghttp2
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailTransport

/// The observed state of a stream.
private struct Seen: Equatable {
  var fields: [[UInt8]] = []
  var data: [UInt8] = []
  var isWhole = false
  var isEnded = false
}

private final class NghttpServer {
  private var session: OpaquePointer?
  private let callbacks: OpaquePointer
  private let options: OpaquePointer
  fileprivate(set) var streams: [Int32: Seen] = [:]
  private(set) var isOver = false
  /// Streams whose fields break a rule that nghttp2 is configured not to check.
  fileprivate var unsound: [Int32] = []

  private static func of(_ user: UnsafeMutableRawPointer?) -> NghttpServer {
    Unmanaged<NghttpServer>.fromOpaque(user!).takeUnretainedValue()
  }

  init(_ limits: HTTP2Limits) {
    var made: OpaquePointer?
    nghttp2_session_callbacks_new(&made)
    callbacks = made!
    nghttp2_option_new(&made)
    options = made!
    nghttp2_option_set_no_http_messaging(options, 1)
    nghttp2_option_set_max_continuations(options, limits.continuations)
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, frame, user in
      if frame!.pointee.headers.cat == NGHTTP2_HCAT_REQUEST {
        NghttpServer.of(user).streams[frame!.pointee.hd.stream_id] = Seen()
      }
      return 0
    }
    nghttp2_session_callbacks_set_on_header_callback(callbacks) {
      _, frame, name, nameCount, value, valueCount, _, user in
      let field = [UInt8](UnsafeBufferPointer(start: name, count: nameCount)) + [0]
      NghttpServer.of(user).streams[frame!.pointee.hd.stream_id]?.fields.append(
        field + UnsafeBufferPointer(start: value, count: valueCount))
      return 0
    }
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { _, _, stream, bytes, count, user in
      NghttpServer.of(user).streams[stream]?.data += UnsafeBufferPointer(start: bytes, count: count)
      return 0
    }
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, user in
      NghttpServer.of(user).received(frame!.pointee.hd)
      return 0
    }
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, stream, _, user in
      NghttpServer.of(user).streams[stream] = nil
      return 0
    }
    nghttp2_session_server_new2(&session, callbacks, Unmanaged.passUnretained(self).toOpaque(), options)
    let settings = [
      (NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, limits.streams),
      (NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, UInt32(limits.streamWindow)),
    ].map { nghttp2_settings_entry(settings_id: Int32(bitPattern: $0.0.rawValue), value: $0.1) }
    nghttp2_submit_settings(session, 0, settings, settings.count)
    nghttp2_session_set_local_window_size(session, 0, 0, limits.connectionWindow)
  }

  deinit {
    nghttp2_session_del(session)
    nghttp2_session_callbacks_del(callbacks)
    nghttp2_option_del(options)
  }

  private func received(_ head: nghttp2_frame_hd) {
    let kind = UInt32(head.type)
    guard kind == NGHTTP2_HEADERS.rawValue || kind == NGHTTP2_DATA.rawValue, let seen = streams[head.stream_id] else {
      return
    }
    if kind == NGHTTP2_HEADERS.rawValue {
      let isSecond = seen.isWhole
      streams[head.stream_id]!.isWhole = true
      if !Fields.areSound(seen.fields) || isSecond && head.flags & 1 == 0 { unsound.append(head.stream_id) }
    }
    if head.flags & 1 != 0 { streams[head.stream_id]!.isEnded = true }
  }

  func receive(_ bytes: [UInt8]) {
    let taken = nghttp2_session_mem_recv(session, bytes, bytes.count)
    for stream in unsound { nghttp2_submit_rst_stream(session, 0, stream, HTTP2Error.protocolError.rawValue) }
    unsound = []
    var sent: UnsafePointer<UInt8>?
    while nghttp2_session_mem_send(session, &sent) > 0 {}
    if taken != bytes.count || nghttp2_session_want_read(session) == 0 { isOver = true }
  }
}

/// RFC 9113's rules for a request's fields, stated as plainly as possible.
private enum Fields {
  static func areSound(_ fields: [[UInt8]]) -> Bool {
    let pairs = fields.map { field in
      let cut = field.firstIndex(of: 0) ?? field.count
      return (Array(field[..<cut]), Array(field[(cut + 1)...]))
    }
    let names = pairs.map { String(decoding: $0.0, as: UTF8.self) }
    let pseudo = names.prefix { $0.hasPrefix(":") }
    return Set(pseudo).count == pseudo.count && !names.dropFirst(pseudo.count).contains { $0.hasPrefix(":") }
      && pseudo.allSatisfy { [":method", ":scheme", ":path", ":authority"].contains($0) }
      && [":method", ":scheme", ":path"].allSatisfy(pseudo.contains)
      && pairs.allSatisfy { name, value in
        !name.isEmpty && !value.contains { [0, 10, 13].contains($0) }
          && name.allSatisfy { $0 > 32 && $0 < 127 && !(65...90).contains($0) }
          && !name.dropFirst().contains(UInt8(ascii: ":")) && (name != Array(":path".utf8) || !value.isEmpty)
      }
  }
}

/// Generates valid and invalid client frames.
private struct Script {
  var random: SeededGenerator
  private var next: UInt32 = 1

  init(seed: UInt64) { random = SeededGenerator(seed) }

  private mutating func stream() -> UInt32 { next > 1 ? next - 2 * UInt32(random.below(Int(min(next, 8)) / 2) + 1) : 1 }

  /// Fields in all of HPACK's forms, including references to earlier fields.
  private mutating func block() -> [UInt8] {
    var block: [UInt8] = random.chance(50) ? [0x83, 0x86] : literal(":method", "POST") + [0x86]
    let path = random.pick([HTTP2Rig.unary, HTTP2Rig.stream, "/x"])
    // The path is added to the dynamic table or referenced there. Index 62 is the newest entry.
    block += random.chance(30) ? [0xbe] : [random.chance(60) ? 0x44 : 0x04, UInt8(path.utf8.count)] + Array(path.utf8)
    for _ in 0..<random.below(3) { block += literal("x-\(random.below(9))", "y") }
    return block
  }

  mutating func frames() -> [HTTP2Frame] {
    switch random.below(12) {
    case 0...4:
      next += 2
      let all = block()
      let end: UInt8 = random.chance(40) ? 1 : 0
      guard random.chance(20) else {
        return [HTTP2Frame(kind: HTTP2Frame.Kind.headers, flags: 4 | end, stream: next - 2, payload: all)]
      }
      let cut = random.below(all.count)
      return [
        HTTP2Frame(kind: HTTP2Frame.Kind.headers, flags: end, stream: next - 2, payload: Array(all[..<cut])),
        HTTP2Frame(kind: HTTP2Frame.Kind.continuation, flags: 4, stream: next - 2, payload: Array(all[cut...])),
      ]
    case 5...7:
      let bytes = random.bytes(random.below(200))
      let isPadded = random.chance(20)
      return [
        HTTP2Frame(
          kind: HTTP2Frame.Kind.data, flags: (random.chance(30) ? 1 : 0) | (isPadded ? 8 : 0), stream: stream(),
          payload: (isPadded ? [2] : []) + bytes + (isPadded ? [0, 0] : []))
      ]
    case 8:
      return [HTTP2Frame(kind: HTTP2Frame.Kind.reset, stream: stream(), payload: bigEndian(HTTP2Error.cancel.rawValue))]
    case 9:
      return [HTTP2Frame(kind: HTTP2Frame.Kind.settings, payload: [0, 4] + bigEndian(UInt32(random.below(100_000))))]
    case 10:
      return [
        HTTP2Frame(
          kind: HTTP2Frame.Kind.window, stream: random.chance(50) ? 0 : stream(),
          payload: bigEndian(UInt32(random.below(1_000) + 1)))
      ]
    default:
      return [
        HTTP2Frame(kind: UInt8(random.below(12)), flags: 0, stream: stream(), payload: random.bytes(random.below(9)))
      ]
    }
  }

  mutating func damaged(_ frame: HTTP2Frame) -> [UInt8] {
    var bytes = frame.bytes
    if random.chance(3) {
      let at = random.chance(50) ? 3 + random.below(min(6, bytes.count - 3)) : 3 + random.below(bytes.count - 3)
      bytes[at] ^= 1 << UInt8(random.below(8))
    }
    return bytes
  }
}

@Suite struct HTTP2DifferentialTests {
  private var limits: HTTP2Limits {
    var limits = HTTP2Limits()
    limits.streams = 20
    limits.messageBytes = .max
    limits.resetBurst = .max
    return limits
  }

  /// Our session's streams in the form of nghttp2's, as far as the session keeps the fields.
  private func streams(_ rig: HTTP2Rig) -> [Int32: Seen] {
    var found: [Int32: Seen] = [:]
    var next = rig.session.firstOpen
    while let stream = next {
      next = rig.session.open(after: stream)
      let flags = stream.pointee.flags
      var seen = Seen(data: stream.pointee.input.bytes.array, isWhole: flags.contains(.hasHead))
      seen.isEnded = flags.contains(.clientEnded)
      seen.fields = facts(
        isPost: flags.contains(.isPost), route: stream.pointee.route.number, path: stream.pointee.path.bytes.array)
      found[Int32(stream.pointee.id)] = seen
    }
    return found
  }

  private func facts(isPost: Bool, route: UInt16, path: [UInt8]) -> [[UInt8]] {
    [[isPost ? 1 : 0, UInt8(route)], path]
  }

  private func facts(_ seen: Seen) -> Seen {
    var seen = seen
    let path = seen.fields.first { $0.starts(with: Array(":path\0".utf8)) }?.dropFirst(6) ?? []
    let route: UInt16 = path.elementsEqual(HTTP2Rig.unary.utf8) ? 1 : path.elementsEqual(HTTP2Rig.stream.utf8) ? 2 : 0
    let isPost = seen.fields.contains(Array(":method\0POST".utf8))
    seen.fields = facts(isPost: isPost, route: route, path: route == 0 ? Array(path) : [])
    return seen
  }

  /// Our session closes the connection if a closed stream is reused, which nghttp2 ignores. It resets only the stream
  /// if frames follow that stream's end, as RFC 9113 specifies.
  private func isKnownDifference(_ bytes: [UInt8], _ last: HTTP2Frame?, isOursOver: Bool) -> Bool {
    guard let last, bytes[3] <= HTTP2Frame.Kind.headers else { return false }
    let codes = [HTTP2Error.protocolError.rawValue, HTTP2Error.streamClosed.rawValue]
    if isOursOver { return last.kind == HTTP2Frame.Kind.goAway && codes.contains(UInt32(last.payload[7])) }
    return last.kind == HTTP2Frame.Kind.reset && last.payload == bigEndian(HTTP2Error.streamClosed.rawValue)
  }

  @Test(arguments: seeds(400))
  func theHTTP2ServerAcceptsAndRejectsTheSameRandomFramesAsNghttp2(seed: UInt64) throws {
    var script = Script(seed: seed)
    let rig = try HTTP2Rig(limits)
    let other = NghttpServer(limits)
    let opening = HTTP2Frame.preface + HTTP2Frame(kind: HTTP2Frame.Kind.settings).bytes
    rig.receive(opening)
    other.receive(opening)
    for _ in 0..<80 {
      for frame in script.frames() {
        let bytes = script.damaged(frame)
        let cut = script.random.below(bytes.count + 1)
        rig.receive(Array(bytes[..<cut]))
        rig.receive(Array(bytes[cut...]))
        other.receive(bytes)
        let last = frames(rig.takeOutput()).last
        if rig.isOver != other.isOver {
          let why = "seed \(seed): \(bytes.prefix(30)) ends \(rig.isOver ? "ours" : "nghttp2's") alone, \(last as Any)"
          #expect(isKnownDifference(bytes, last, isOursOver: rig.isOver), "\(why)")
          return
        }
        if rig.isOver { return }
        // Within a header block, our session may already know that the stream cannot continue.
        if rig.session.state.pointee.block.stream != 0 { continue }
        let (ours, theirs) = (
          streams(rig).filter { $0.value.isWhole }, other.streams.filter { $0.value.isWhole }.mapValues(facts)
        )
        let isSame = ours == theirs
        #expect(isSame, "seed \(seed): after \(bytes.prefix(30)), \(ours.keys.sorted()) and \(theirs.keys.sorted())")
        if !isSame { return }
      }
    }
  }
}
