// RFC 9113's rules for invalid frames, in the order of its sections. Each rule has an error code and a scope.
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailTransport

private typealias Kind = HTTP2Frame.Kind

private enum Outcome: Equatable, CustomStringConvertible {
  /// The connection continues without an error.
  case fine
  /// The call on the stream gets a response.
  case responded(UInt32)
  case reset(UInt32, HTTP2Error)
  case ended(HTTP2Error)

  var description: String {
    switch self {
    case .fine: "fine"
    case .responded(let stream): "stream \(stream) gets a response"
    case .reset(let stream, let code): "stream \(stream) is reset: \(code)"
    case .ended(let code): "the connection ends: \(code)"
    }
  }
}

private struct Rule: CustomTestStringConvertible, Sendable {
  let section: String
  let name: String
  let said: [HTTP2Frame]
  let outcome: Outcome
  var testDescription: String { "\(section) \(name)" }

  init(_ section: String, _ name: String, _ outcome: Outcome, _ said: HTTP2Frame...) {
    self.section = section
    self.name = name
    self.said = said
    self.outcome = outcome
  }
}

extension Outcome: Sendable {}

// MARK: - Client frames

private let usual = [
  (":method", "POST"), (":scheme", "http"), (":path", HTTP2Rig.unary), ("content-type", "application/grpc"),
]
private let message: [UInt8] = [0, 0, 0, 0, 1, 7]

private func block(_ fields: [(String, String)]) -> [UInt8] { fields.flatMap { literal($0.0, $0.1) } }

/// A request's fields, without some and with others.
private func block(without: String = "", path: String = HTTP2Rig.unary, and more: (String, String)...) -> [UInt8] {
  block(usual.filter { $0.0 != without }.map { $0.0 == ":path" ? (":path", path) : $0 } + more)
}

private func headers(_ stream: UInt32, _ flags: UInt8 = 4, _ payload: [UInt8] = block()) -> HTTP2Frame {
  HTTP2Frame(kind: Kind.headers, flags: flags, stream: stream, payload: payload)
}

private func data(_ stream: UInt32, _ flags: UInt8 = 1, _ payload: [UInt8] = message) -> HTTP2Frame {
  HTTP2Frame(kind: Kind.data, flags: flags, stream: stream, payload: payload)
}

private func frame(_ kind: UInt8, _ flags: UInt8 = 0, _ stream: UInt32 = 0, _ payload: [UInt8] = []) -> HTTP2Frame {
  HTTP2Frame(kind: kind, flags: flags, stream: stream, payload: payload)
}

private func setting(_ number: UInt8, _ value: UInt32) -> HTTP2Frame {
  frame(Kind.settings, 0, 0, [0, number] + bigEndian(value))
}

private func window(_ stream: UInt32, _ size: UInt32) -> HTTP2Frame { frame(Kind.window, 0, stream, bigEndian(size)) }
private func reset(_ stream: UInt32) -> HTTP2Frame {
  frame(Kind.reset, 0, stream, bigEndian(HTTP2Error.cancel.rawValue))
}

/// A stream that lasts, open on the client's side or not.
private func lasting(_ stream: UInt32, isEnd: Bool = false) -> HTTP2Frame {
  headers(stream, isEnd ? 5 : 4, block(path: HTTP2Rig.stream))
}

private let ping = frame(Kind.ping, 0, 0, [1, 2, 3, 4, 5, 6, 7, 8])
private let windowMax = UInt32(Int32.max)

// MARK: - The rules

private let connectionRules: [Rule] = [
  Rule("4.1", "frames of unknown type", .fine, frame(0x16, 0, 0, [1, 2, 3]), frame(0x17, 255, 7, [])),
  Rule("4.1", "undefined flags", .fine, frame(Kind.ping, 0x16, 0, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule(
    "4.1", "reserved bit set in the stream identifier", .fine, frame(Kind.ping, 0, 1 << 31, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule("4.2", "DATA at the maximum frame size", .fine, lasting(1), data(1, 0, [UInt8](repeating: 0, count: 16_384))),
  Rule(
    "4.2", "DATA over the maximum frame size", .ended(.frameSizeError), lasting(1),
    data(1, 0, [UInt8](repeating: 0, count: 16_385))),
  Rule(
    "4.2", "HEADERS over the maximum frame size", .ended(.frameSizeError),
    headers(1, 4, [UInt8](repeating: 0x82, count: 16_385))),
  Rule(
    "4.3", "invalid HPACK in a field block", .ended(.compressionError),
    headers(1, 4, [0xff, 0xff, 0xff, 0xff, 0xff, 0xff])),
  Rule("4.3", "HPACK index out of range", .ended(.compressionError), headers(1, 4, [0xbf])),
  Rule("4.3", "truncated field block", .ended(.compressionError), headers(1, 4, [0x40, 5, 97])),
  Rule(
    "4.3", "invalid field block on a half-closed stream", .ended(.compressionError), lasting(1, isEnd: true),
    headers(1, 4, [0xbf])
  ),
  Rule(
    "4.3", "PRIORITY inside a field block", .ended(.protocolError), headers(1, 0),
    frame(Kind.priority, 0, 1, [0, 0, 0, 0, 1])),
  Rule("4.3", "HEADERS for another stream inside a field block", .ended(.protocolError), headers(1, 0), headers(3)),
  Rule("5.5", "unknown frame type inside a field block", .ended(.protocolError), headers(1, 0), frame(0x16)),
  Rule("6.5", "known, unknown and empty SETTINGS", .fine, setting(4, 100), setting(99, 1), frame(Kind.settings)),
  Rule(
    "6.5", "SETTINGS ACK with a payload", .ended(.frameSizeError),
    frame(Kind.settings, 1, 0, [0, 4, 0, 0, 0, 1])),
  Rule("6.5", "SETTINGS on a nonzero stream", .ended(.protocolError), frame(Kind.settings, 0, 1, [0, 4, 0, 0, 0, 1])),
  Rule("6.5", "SETTINGS length not a multiple of 6", .ended(.frameSizeError), frame(Kind.settings, 0, 0, [0, 4, 0])),
  Rule("6.5.2", "ENABLE_PUSH of 2", .ended(.protocolError), setting(2, 2)),
  Rule("6.5.2", "INITIAL_WINDOW_SIZE above 2^31-1", .ended(.flowControlError), setting(4, 1 << 31)),
  Rule("6.5.2", "MAX_FRAME_SIZE below 2^14", .ended(.protocolError), setting(5, 16_383)),
  Rule("6.5.2", "MAX_FRAME_SIZE above 2^24-1", .ended(.protocolError), setting(5, 1 << 24)),
  Rule(
    "6.6", "PUSH_PROMISE from a client", .ended(.protocolError), lasting(1),
    frame(Kind.pushPromise, 4, 1, bigEndian(2) + block())),
  Rule("6.7", "unsolicited PING ACK", .fine, frame(Kind.ping, 1, 0, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule("6.7", "PING on a nonzero stream", .ended(.protocolError), frame(Kind.ping, 0, 1, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule("6.7", "PING of 6 bytes", .ended(.frameSizeError), frame(Kind.ping, 0, 0, [0, 0, 0, 0, 0, 0])),
  Rule(
    "6.8", "GOAWAY on a nonzero stream", .ended(.protocolError), frame(Kind.goAway, 0, 1, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule("6.8", "truncated GOAWAY", .ended(.frameSizeError), frame(Kind.goAway, 0, 0, [0, 0, 0, 0])),
  Rule("7", "unknown error code", .fine, lasting(1), frame(Kind.reset, 0, 1, bigEndian(255))),
  Rule("RFC 9218, 2.1", "NO_RFC7540_PRIORITIES of 2", .ended(.protocolError), setting(9, 2)),
]

private let streamRules: [Rule] = [
  Rule("5.1", "DATA on an idle stream", .ended(.protocolError), data(1)),
  Rule("5.1", "RST_STREAM on an idle stream", .ended(.protocolError), reset(1)),
  Rule("5.1", "WINDOW_UPDATE on an idle stream", .ended(.protocolError), window(1, 100)),
  Rule("5.1", "CONTINUATION on an idle stream", .ended(.protocolError), frame(Kind.continuation, 4, 1, block())),
  Rule("5.1", "DATA on a half-closed (remote) stream", .reset(1, .streamClosed), lasting(1, isEnd: true), data(1)),
  Rule(
    "5.1", "HEADERS on a half-closed (remote) stream", .reset(1, .streamClosed), lasting(1, isEnd: true),
    headers(1, 5)),
  Rule("5.1", "WINDOW_UPDATE on a half-closed (remote) stream", .fine, lasting(1, isEnd: true), window(1, 100)),
  Rule(
    "5.1", "CONTINUATION on a half-closed (remote) stream", .ended(.protocolError), lasting(1, isEnd: true),
    frame(Kind.continuation, 4, 1)),
  Rule("5.1", "DATA on a closed stream", .ended(.streamClosed), headers(1), data(1), data(1)),
  Rule("5.1", "DATA after the client's RST_STREAM", .ended(.streamClosed), lasting(1), reset(1), data(1)),
  Rule("5.1", "RST_STREAM on a closed stream", .responded(1), headers(1), data(1), reset(1)),
  Rule("5.1", "WINDOW_UPDATE on a closed stream", .responded(1), headers(1), data(1), window(1, 1)),
  Rule(
    "5.1", "PRIORITY on a closed stream", .responded(1), headers(1), data(1),
    frame(Kind.priority, 0, 1, [0, 0, 0, 0, 1])),
  // Frames that were in flight when the server reset the stream.
  Rule(
    "5.1", "DATA after the server's RST_STREAM", .reset(1, .protocolError), lasting(1), window(1, 0), data(1),
    data(1, 0)),
  Rule(
    "5.1", "HEADERS after the server's RST_STREAM", .reset(1, .protocolError), lasting(1), window(1, 0), headers(1, 5)),
  Rule("5.1.1", "even stream identifier", .ended(.protocolError), headers(2)),
  Rule("5.1.1", "decreasing stream identifier", .ended(.protocolError), headers(5), headers(3)),
  Rule("5.1.1", "reused stream identifier", .ended(.protocolError), headers(5), data(5), headers(5)),
  Rule("5.1.1", "skipped stream identifiers", .responded(99), headers(5), headers(99), data(99)),
  Rule(
    "5.1.2", "MAX_CONCURRENT_STREAMS exceeded before the SETTINGS ACK", .reset(7, .refusedStream), lasting(1),
    lasting(3), lasting(5), lasting(7)
  ),
  Rule(
    "5.1.2", "MAX_CONCURRENT_STREAMS exceeded after the SETTINGS ACK", .ended(.protocolError), frame(Kind.settings, 1),
    lasting(1), lasting(3),
    lasting(5), lasting(7)),
  Rule(
    "5.1.2", "a reset stream does not count toward the limit", .responded(7), lasting(1), lasting(3), lasting(5),
    reset(3), headers(7),
    data(7)),
  Rule("6.1", "DATA on stream 0", .ended(.protocolError), data(0)),
  Rule("6.1", "DATA with padding", .responded(1), headers(1), data(1, 9, [3] + message + [0, 0, 0])),
  Rule("6.1", "DATA with only padding", .responded(1), headers(1), data(1, 0), data(1, 9, [3, 0, 0, 0])),
  Rule("6.1", "padding longer than the DATA payload", .ended(.protocolError), lasting(1), data(1, 8, [5, 0, 0, 0, 0])),
  Rule("6.1", "padded DATA without a Pad Length", .ended(.frameSizeError), lasting(1), data(1, 8, [])),
  Rule("6.2", "HEADERS on stream 0", .ended(.protocolError), headers(0)),
  Rule(
    "6.2", "HEADERS with padding and priority", .responded(1),
    headers(1, 0x2c, [2, 0, 0, 0, 0, 16] + block() + [0, 0]), data(1)),
  Rule("6.2", "padding longer than the HEADERS payload", .ended(.protocolError), headers(1, 12, [200] + block())),
  Rule("6.2", "HEADERS with truncated priority fields", .ended(.frameSizeError), headers(1, 0x24, [0, 0, 0])),
  Rule("6.3", "PRIORITY on stream 0", .ended(.protocolError), frame(Kind.priority, 0, 0, [0, 0, 0, 0, 1])),
  Rule("6.3", "PRIORITY of 4 bytes", .ended(.frameSizeError), lasting(1), frame(Kind.priority, 0, 1, [0, 0, 0, 0])),
  Rule(
    "6.3", "PRIORITY on an idle stream", .responded(1), frame(Kind.priority, 0, 9, [0, 0, 0, 0, 1]),
    headers(1), data(1)),
  Rule("6.4", "RST_STREAM on stream 0", .ended(.protocolError), reset(0)),
  Rule("6.4", "RST_STREAM of 3 bytes", .ended(.frameSizeError), lasting(1), frame(Kind.reset, 0, 1, [0, 0, 0])),
  Rule("6.9", "zero window increment on the connection", .ended(.protocolError), window(0, 0)),
  Rule("6.9", "zero window increment on a stream", .reset(1, .protocolError), lasting(1), window(1, 0)),
  Rule("6.9", "WINDOW_UPDATE of 3 bytes", .ended(.frameSizeError), frame(Kind.window, 0, 0, [0, 0, 1])),
  Rule(
    "6.9.1", "connection window above 2^31-1", .ended(.flowControlError), window(0, windowMax), window(0, windowMax)),
  Rule(
    "6.9.1", "stream window above 2^31-1", .reset(1, .flowControlError), lasting(1), window(1, windowMax),
    window(1, windowMax)),
  Rule(
    "6.9.2", "INITIAL_WINDOW_SIZE overflows a stream window", .ended(.flowControlError), lasting(1),
    window(1, windowMax - 65_535), setting(4, 65_536)),
  Rule(
    "6.10", "field block in three frames", .responded(1), headers(1, 0, Array(block()[..<9])),
    frame(Kind.continuation, 0, 1, Array(block()[9..<30])), frame(Kind.continuation, 4, 1, Array(block()[30...])),
    data(1)),
  Rule(
    "6.10", "empty final CONTINUATION", .responded(1), headers(1, 0), frame(Kind.continuation, 4, 1), data(1)),
  Rule("6.10", "DATA inside a field block", .ended(.protocolError), headers(1, 0), data(1)),
  Rule("6.10", "CONTINUATION on stream 0", .ended(.protocolError), headers(1, 0), frame(Kind.continuation, 4, 0)),
  Rule("6.10", "CONTINUATION on another stream", .ended(.protocolError), headers(1, 0), frame(Kind.continuation, 4, 3)),
  Rule("6.10", "CONTINUATION after END_HEADERS", .ended(.protocolError), lasting(1), frame(Kind.continuation, 4, 1)),
  Rule(
    "10.5.1", "too many CONTINUATION frames", .ended(.enhanceYourCalm), headers(1, 0), frame(Kind.continuation, 0, 1),
    frame(Kind.continuation, 0, 1), frame(Kind.continuation, 0, 1)),
]

private let requestRules: [Rule] = [
  Rule("8.1", "trailers", .responded(1), headers(1), data(1, 0), headers(1, 5, literal("a", "b"))),
  Rule(
    "8.1", "trailers without END_STREAM", .reset(1, .protocolError), headers(1), data(1, 0),
    headers(1, 4, literal("a", "b"))),
  Rule(
    "8.1", "pseudo-header field in trailers", .reset(1, .protocolError), headers(1), data(1, 0),
    headers(1, 5, literal(":path", "/"))),
  Rule(
    "8.1.1", "content shorter than content-length", .reset(1, .protocolError),
    headers(1, 4, block(and: ("content-length", "7"))),
    data(1)),
  Rule(
    "8.1.1", "content longer than content-length", .reset(1, .protocolError),
    headers(1, 4, block(and: ("content-length", "5"))),
    data(1)),
  Rule(
    "8.1.1", "content that matches content-length", .responded(1), headers(1, 4, block(and: ("content-length", "6"))),
    data(1, 0, Array(message[..<2])), data(1, 1, Array(message[2...]))),
  Rule(
    "8.1.1", "nonzero content-length without content", .reset(1, .protocolError),
    headers(1, 5, block(and: ("content-length", "1")))),
  Rule(
    "8.1.1", "conflicting content-length fields", .reset(1, .protocolError),
    headers(1, 4, block(and: ("content-length", "6"), ("content-length", "7")))),
  Rule(
    "8.1.1", "negative content-length", .reset(1, .protocolError),
    headers(1, 4, block(and: ("content-length", "-6")))),
  Rule("8.2.1", "uppercase field name", .reset(1, .protocolError), headers(1, 4, block(and: ("X-Test", "ok")))),
  Rule("8.2.1", "empty field name", .reset(1, .protocolError), headers(1, 4, block(and: ("", "ok")))),
  Rule("8.2.1", "space in a field name", .reset(1, .protocolError), headers(1, 4, block(and: ("x test", "ok")))),
  Rule(
    "8.2.1", "CRLF in a field value", .reset(1, .protocolError), headers(1, 4, block(and: ("x", "a\r\nb: c")))),
  Rule(
    "8.2.2", "Connection header field", .reset(1, .protocolError),
    headers(1, 4, block(and: ("connection", "keep-alive")))),
  Rule(
    "8.2.2", "Transfer-Encoding header field", .reset(1, .protocolError),
    headers(1, 4, block(and: ("transfer-encoding", "chunked")))
  ),
  Rule(
    "8.2.2", "TE with a value other than trailers", .reset(1, .protocolError),
    headers(1, 4, block(and: ("te", "trailers, deflate")))),
  Rule("8.2.2", "TE with the value trailers", .responded(1), headers(1, 4, block(and: ("te", "trailers"))), data(1)),
  Rule(
    "8.3", "unknown pseudo-header field", .reset(1, .protocolError), headers(1, 4, literal(":test", "ok") + block())),
  Rule(
    "8.3", "response pseudo-header field in a request", .reset(1, .protocolError),
    headers(1, 4, literal(":status", "200") + block())),
  Rule(
    "8.3", "pseudo-header field after a regular field", .reset(1, .protocolError),
    headers(1, 4, block(without: ":method", and: (":method", "POST")))),
  Rule("8.3.1", "missing :method", .reset(1, .protocolError), headers(1, 4, block(without: ":method"))),
  Rule("8.3.1", "missing :scheme", .reset(1, .protocolError), headers(1, 4, block(without: ":scheme"))),
  Rule("8.3.1", "missing :path", .reset(1, .protocolError), headers(1, 4, block(without: ":path"))),
  Rule("8.3.1", "empty :path", .reset(1, .protocolError), headers(1, 4, block(path: ""))),
  Rule("8.3.1", "duplicate :method", .reset(1, .protocolError), headers(1, 4, literal(":method", "POST") + block())),
  Rule("8.3.1", "duplicate :path", .reset(1, .protocolError), headers(1, 4, literal(":path", "/") + block())),
  Rule(
    "8.3.1", "URL in :authority, as etcd's client sends it", .responded(1),
    headers(1, 4, literal(":authority", "http://[::1]:2379/") + block()), data(1)),
]

@Suite struct HTTP2RuleTests {
  /// Allows three streams at a time, and two frames after a header block's first.
  private func rig() throws -> HTTP2Rig {
    var limits = HTTP2Limits()
    limits.streams = 3
    limits.continuations = 2
    return try HTTP2Rig(limits) { session, stream in
      guard stream.pointee.route.number == 1, stream.pointee.flags.contains(.clientEnded) else { return }
      session.end(stream, StatusCode.ok.rawValue, "")
    }
  }

  private func outcome(_ sent: [HTTP2Frame]) -> [Outcome] {
    sent.compactMap { frame in
      func code(_ at: Int) -> HTTP2Error {
        HTTP2Error(rawValue: frame.payload[at..<(at + 4)].reduce(0) { $0 << 8 | UInt32($1) }) ?? .internalError
      }
      switch frame.kind {
      case Kind.goAway: return .ended(code(4))
      case Kind.reset: return .reset(frame.stream, code(0))
      case Kind.headers where frame.flags & 1 == 1: return .responded(frame.stream)
      default: return nil
      }
    }
  }

  @Test(arguments: connectionRules + streamRules + requestRules)
  private func eachFrameSequenceHasTheOutcomeThatRFC9113Requires(_ rule: Rule) throws {
    let said = [HTTP2Frame.preface + frame(Kind.settings).bytes] + rule.said.map(\.bytes)
    // Sends frame by frame, byte by byte, and in threes. Each request gets its response before the next frame is
    // complete.
    for size in [Int.max, 1, 3] {
      let rig = try rig()
      let all = said.flatMap(\.self)
      let pieces = size == .max ? said : stride(from: 0, to: all.count, by: size).map { Array(all[$0...].prefix(size)) }
      for piece in pieces where !rig.isOver { rig.receive(piece) }
      let isEnded = rig.isOver
      if !isEnded { rig.receive(ping.bytes) }
      let sent = frames(rig.takeOutput())
      #expect(sent.first?.kind == Kind.settings)
      #expect((outcome(sent).last ?? .fine) == rule.outcome, "in pieces of \(size)")
      if case .ended = rule.outcome { #expect(isEnded) } else { #expect(sent.last?.payload == ping.payload) }
    }
  }

  @Test func aConnectionMustBeginWithThePrefaceAndSettings() throws {
    let beginnings: [([UInt8], Bool)] = [
      (HTTP2Frame.preface + ping.bytes, false), (HTTP2Frame.preface + frame(Kind.settings, 1).bytes, false),
      (HTTP2Frame.preface + headers(1).bytes, false), (HTTP2Frame.preface + data(1).bytes, false),
      (Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\r".utf8) + frame(Kind.settings).bytes, false),
      (HTTP2Frame.preface + frame(Kind.settings).bytes, true),
    ]
    for (bytes, isFine) in beginnings {
      let rig = try rig()
      rig.receive(bytes)
      #expect(rig.isOver == !isFine)
      #expect(outcome(frames(rig.takeOutput())) == (isFine ? [] : [.ended(.protocolError)]))
    }
  }

  // MARK: Windows

  private func payloads(_ rig: HTTP2Rig) -> [Int] {
    frames(rig.takeOutput()).filter { $0.kind == Kind.data }.map(\.payload.count)
  }

  /// Section 6.9: responses stay within the windows, however those change.
  @Test func responsesRespectFlowControlWindows() throws {
    let rig = try HTTP2Rig { session, stream in
      guard stream.pointee.flags.contains(.clientEnded) else { return }
      _ = session.send(stream, isLast: true) { $0.append(String(repeating: "x", count: 95)) }
    }
    rig.receive(HTTP2Frame.preface + setting(4, 1).bytes + headers(1, 5).bytes)
    #expect(payloads(rig) == [1])
    rig.receive(window(1, 2).bytes + window(1, 3).bytes)
    #expect(payloads(rig).reduce(0, +) == 5)
    // Below 0, and back.
    rig.receive(setting(4, 0).bytes + window(1, 1).bytes)
    #expect(payloads(rig) == [])
    rig.receive(window(1, 4).bytes)
    #expect(payloads(rig) == [4])
    rig.receive(setting(4, 50).bytes)
    #expect(payloads(rig) == [50])
    rig.receive(headers(3, 5).bytes + window(1, 40).bytes)
    let rest = frames(rig.takeOutput())
    #expect(rest.filter { $0.kind == Kind.data }.map { [Int($0.stream), $0.payload.count] } == [[1, 40], [3, 50]])
    #expect(outcome(rest) == [.responded(1)])
  }

  /// A client may send only as much as its window allows. Data that the server consumes is credited again.
  @Test func aClientThatExceedsItsStreamWindowIsReset() throws {
    var limits = HTTP2Limits()
    limits.streamWindow = 100_000
    let piece = [UInt8](repeating: 0, count: 10_000)
    for isTaken in [false, true] {
      let rig = try HTTP2Rig(limits)
      // An incomplete message is consumed as it arrives. A complete one waits to be served.
      let start: [UInt8] = isTaken ? [0, 0, 0x10, 0, 0] : [0, 0, 0, 0, 0]
      rig.receive(HTTP2Frame.preface + frame(Kind.settings).bytes + lasting(1).bytes + data(1, 0, start).bytes)
      for _ in 0..<9 { rig.receive(data(1, 0, piece).bytes) }
      #expect(outcome(frames(rig.takeOutput())) == [])
      for _ in 0..<3 { rig.receive(data(1, 0, piece).bytes) }
      #expect(outcome(frames(rig.takeOutput())) == (isTaken ? [] : [.reset(1, .flowControlError)]))
    }
  }
}
