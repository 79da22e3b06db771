// RFC 9113's rules for invalid frames, in the order of its sections. Each rule has an error code and a scope.
import NeedletailBytes
import TestSupport
import Testing

@testable import NeedletailTransport

private typealias Kind = HTTP2Frame.Kind

private enum Outcome: Equatable, CustomStringConvertible {
  /// The connection continues without an error.
  case fine
  /// The call on the stream gets a response.
  case answered(UInt32)
  case reset(UInt32, HTTP2Error)
  case ended(HTTP2Error)

  var description: String {
    switch self {
    case .fine: "fine"
    case .answered(let stream): "stream \(stream) is answered"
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
private func reset(_ stream: UInt32) -> HTTP2Frame { frame(Kind.reset, 0, stream, bigEndian(HTTP2Error.cancel.rawValue)) }

/// A stream that lasts, open on the client's side or not.
private func lasting(_ stream: UInt32, isEnd: Bool = false) -> HTTP2Frame {
  headers(stream, isEnd ? 5 : 4, block(path: HTTP2Rig.stream))
}

private let ping = frame(Kind.ping, 0, 0, [1, 2, 3, 4, 5, 6, 7, 8])
private let windowMax = UInt32(Int32.max)

// MARK: - The rules

private let connectionRules: [Rule] = [
  Rule("4.1", "a frame of no known kind", .fine, frame(0x16, 0, 0, [1, 2, 3]), frame(0x17, 255, 7, [])),
  Rule("4.1", "flags that mean nothing", .fine, frame(Kind.ping, 0x16, 0, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule("4.1", "the reserved bit", .fine, frame(Kind.ping, 0, 1 << 31, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule("4.2", "DATA of 16 KiB", .fine, lasting(1), data(1, 0, [UInt8](repeating: 0, count: 16_384))),
  Rule("4.2", "DATA of more", .ended(.frameSizeError), lasting(1), data(1, 0, [UInt8](repeating: 0, count: 16_385))),
  Rule("4.2", "HEADERS of more", .ended(.frameSizeError), headers(1, 4, [UInt8](repeating: 0x82, count: 16_385))),
  Rule(
    "4.3", "a block that is no HPACK", .ended(.compressionError), headers(1, 4, [0xff, 0xff, 0xff, 0xff, 0xff, 0xff])),
  Rule("4.3", "a block that refers to nothing", .ended(.compressionError), headers(1, 4, [0xbf])),
  Rule("4.3", "a block that ends within a field", .ended(.compressionError), headers(1, 4, [0x40, 5, 97])),
  Rule(
    "4.3", "such a block of who is not heard", .ended(.compressionError), lasting(1, isEnd: true), headers(1, 4, [0xbf])
  ),
  Rule(
    "4.3", "PRIORITY within a block", .ended(.protocolError), headers(1, 0),
    frame(Kind.priority, 0, 1, [0, 0, 0, 0, 1])),
  Rule("4.3", "HEADERS of another stream within a block", .ended(.protocolError), headers(1, 0), headers(3)),
  Rule("5.5", "an unknown frame within a block", .ended(.protocolError), headers(1, 0), frame(0x16)),
  Rule("6.5", "SETTINGS", .fine, setting(4, 100), setting(99, 1), frame(Kind.settings)),
  Rule(
    "6.5", "SETTINGS that acknowledge something", .ended(.frameSizeError),
    frame(Kind.settings, 1, 0, [0, 4, 0, 0, 0, 1])),
  Rule("6.5", "SETTINGS of a stream", .ended(.protocolError), frame(Kind.settings, 0, 1, [0, 4, 0, 0, 0, 1])),
  Rule("6.5", "SETTINGS that are cut", .ended(.frameSizeError), frame(Kind.settings, 0, 0, [0, 4, 0])),
  Rule("6.5.2", "ENABLE_PUSH of 2", .ended(.protocolError), setting(2, 2)),
  Rule("6.5.2", "a window of more than 2 GiB", .ended(.flowControlError), setting(4, 1 << 31)),
  Rule("6.5.2", "a frame size that is too small", .ended(.protocolError), setting(5, 16_383)),
  Rule("6.5.2", "a frame size that is too large", .ended(.protocolError), setting(5, 1 << 24)),
  Rule(
    "6.6", "PUSH_PROMISE", .ended(.protocolError), lasting(1), frame(Kind.pushPromise, 4, 1, bigEndian(2) + block())),
  Rule("6.7", "PING that answers nothing", .fine, frame(Kind.ping, 1, 0, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule("6.7", "PING of a stream", .ended(.protocolError), frame(Kind.ping, 0, 1, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule("6.7", "PING of 6 bytes", .ended(.frameSizeError), frame(Kind.ping, 0, 0, [0, 0, 0, 0, 0, 0])),
  Rule("6.8", "GOAWAY of a stream", .ended(.protocolError), frame(Kind.goAway, 0, 1, [0, 0, 0, 0, 0, 0, 0, 0])),
  Rule("6.8", "GOAWAY that is cut", .ended(.frameSizeError), frame(Kind.goAway, 0, 0, [0, 0, 0, 0])),
  Rule("7", "an error that is not known", .fine, lasting(1), frame(Kind.reset, 0, 1, bigEndian(255))),
  Rule("RFC 9218, 2.1", "NO_RFC7540_PRIORITIES of 2", .ended(.protocolError), setting(9, 2)),
]

private let streamRules: [Rule] = [
  Rule("5.1", "DATA before HEADERS", .ended(.protocolError), data(1)),
  Rule("5.1", "RST_STREAM before HEADERS", .ended(.protocolError), reset(1)),
  Rule("5.1", "WINDOW_UPDATE before HEADERS", .ended(.protocolError), window(1, 100)),
  Rule("5.1", "CONTINUATION before HEADERS", .ended(.protocolError), frame(Kind.continuation, 4, 1, block())),
  Rule("5.1", "DATA behind the client's end", .reset(1, .streamClosed), lasting(1, isEnd: true), data(1)),
  Rule("5.1", "HEADERS behind the client's end", .reset(1, .streamClosed), lasting(1, isEnd: true), headers(1, 5)),
  Rule("5.1", "WINDOW_UPDATE behind the client's end", .fine, lasting(1, isEnd: true), window(1, 100)),
  Rule(
    "5.1", "CONTINUATION behind the client's end", .ended(.protocolError), lasting(1, isEnd: true),
    frame(Kind.continuation, 4, 1)),
  Rule("5.1", "DATA behind both ends", .ended(.streamClosed), headers(1), data(1), data(1)),
  Rule("5.1", "DATA behind the client's reset", .ended(.streamClosed), lasting(1), reset(1), data(1)),
  Rule("5.1", "RST_STREAM behind both ends", .answered(1), headers(1), data(1), reset(1)),
  Rule("5.1", "WINDOW_UPDATE behind both ends", .answered(1), headers(1), data(1), window(1, 1)),
  Rule(
    "5.1", "PRIORITY behind both ends", .answered(1), headers(1), data(1), frame(Kind.priority, 0, 1, [0, 0, 0, 0, 1])),
  // Frames that were in flight when the server reset the stream.
  Rule(
    "5.1", "DATA behind the server's reset", .reset(1, .protocolError), lasting(1), window(1, 0), data(1), data(1, 0)),
  Rule("5.1", "HEADERS behind the server's reset", .reset(1, .protocolError), lasting(1), window(1, 0), headers(1, 5)),
  Rule("5.1.1", "a stream with an even number", .ended(.protocolError), headers(2)),
  Rule("5.1.1", "a smaller number than before", .ended(.protocolError), headers(5), headers(3)),
  Rule("5.1.1", "a number that was used", .ended(.protocolError), headers(5), data(5), headers(5)),
  Rule("5.1.1", "numbers left out", .answered(99), headers(5), headers(99), data(99)),
  Rule(
    "5.1.2", "more streams than there may be", .reset(7, .refusedStream), lasting(1), lasting(3), lasting(5), lasting(7)
  ),
  Rule(
    "5.1.2", "the same of who knows how many", .ended(.protocolError), frame(Kind.settings, 1), lasting(1), lasting(3),
    lasting(5), lasting(7)),
  Rule(
    "5.1.2", "a stream in the place of another", .answered(7), lasting(1), lasting(3), lasting(5), reset(3), headers(7),
    data(7)),
  Rule("6.1", "DATA of no stream", .ended(.protocolError), data(0)),
  Rule("6.1", "DATA with padding", .answered(1), headers(1), data(1, 9, [3] + message + [0, 0, 0])),
  Rule("6.1", "nothing but padding", .answered(1), headers(1), data(1, 0), data(1, 9, [3, 0, 0, 0])),
  Rule("6.1", "more padding than DATA", .ended(.protocolError), lasting(1), data(1, 8, [5, 0, 0, 0, 0])),
  Rule("6.1", "no length of the padding", .ended(.frameSizeError), lasting(1), data(1, 8, [])),
  Rule("6.2", "HEADERS of no stream", .ended(.protocolError), headers(0)),
  Rule(
    "6.2", "HEADERS with padding and priority", .answered(1),
    headers(1, 0x2c, [2, 0, 0, 0, 0, 16] + block() + [0, 0]), data(1)),
  Rule("6.2", "more padding than HEADERS", .ended(.protocolError), headers(1, 12, [200] + block())),
  Rule("6.2", "HEADERS that end within their priority", .ended(.frameSizeError), headers(1, 0x24, [0, 0, 0])),
  Rule("6.3", "PRIORITY of no stream", .ended(.protocolError), frame(Kind.priority, 0, 0, [0, 0, 0, 0, 1])),
  Rule("6.3", "PRIORITY of 4 bytes", .ended(.frameSizeError), lasting(1), frame(Kind.priority, 0, 1, [0, 0, 0, 0])),
  Rule(
    "6.3", "PRIORITY of a stream that is none yet", .answered(1), frame(Kind.priority, 0, 9, [0, 0, 0, 0, 1]),
    headers(1), data(1)),
  Rule("6.4", "RST_STREAM of no stream", .ended(.protocolError), reset(0)),
  Rule("6.4", "RST_STREAM of 3 bytes", .ended(.frameSizeError), lasting(1), frame(Kind.reset, 0, 1, [0, 0, 0])),
  Rule("6.9", "WINDOW_UPDATE of nothing", .ended(.protocolError), window(0, 0)),
  Rule("6.9", "WINDOW_UPDATE of nothing on a stream", .reset(1, .protocolError), lasting(1), window(1, 0)),
  Rule("6.9", "WINDOW_UPDATE of 3 bytes", .ended(.frameSizeError), frame(Kind.window, 0, 0, [0, 0, 1])),
  Rule("6.9.1", "a window beyond 2 GiB", .ended(.flowControlError), window(0, windowMax), window(0, windowMax)),
  Rule(
    "6.9.1", "a stream's window beyond 2 GiB", .reset(1, .flowControlError), lasting(1), window(1, windowMax),
    window(1, windowMax)),
  Rule(
    "6.9.2", "settings that make a window larger than 2 GiB", .ended(.flowControlError), lasting(1),
    window(1, windowMax - 65_535), setting(4, 65_536)),
  Rule(
    "6.10", "a block in three frames", .answered(1), headers(1, 0, Array(block()[..<9])),
    frame(Kind.continuation, 0, 1, Array(block()[9..<30])), frame(Kind.continuation, 4, 1, Array(block()[30...])),
    data(1)),
  Rule(
    "6.10", "a block whose last frame is empty", .answered(1), headers(1, 0), frame(Kind.continuation, 4, 1), data(1)),
  Rule("6.10", "DATA within a block", .ended(.protocolError), headers(1, 0), data(1)),
  Rule("6.10", "CONTINUATION of no stream", .ended(.protocolError), headers(1, 0), frame(Kind.continuation, 4, 0)),
  Rule("6.10", "CONTINUATION of another stream", .ended(.protocolError), headers(1, 0), frame(Kind.continuation, 4, 3)),
  Rule("6.10", "CONTINUATION of what was whole", .ended(.protocolError), lasting(1), frame(Kind.continuation, 4, 1)),
  Rule(
    "10.5.1", "a block without end", .ended(.enhanceYourCalm), headers(1, 0), frame(Kind.continuation, 0, 1),
    frame(Kind.continuation, 0, 1), frame(Kind.continuation, 0, 1)),
]

private let requestRules: [Rule] = [
  Rule("8.1", "HEADERS behind the data", .answered(1), headers(1), data(1, 0), headers(1, 5, literal("a", "b"))),
  Rule(
    "8.1", "HEADERS that end nothing", .reset(1, .protocolError), headers(1), data(1, 0),
    headers(1, 4, literal("a", "b"))),
  Rule(
    "8.1", "a pseudo-field behind the data", .reset(1, .protocolError), headers(1), data(1, 0),
    headers(1, 5, literal(":path", "/"))),
  Rule(
    "8.1.1", "less data than announced", .reset(1, .protocolError), headers(1, 4, block(and: ("content-length", "7"))),
    data(1)),
  Rule(
    "8.1.1", "more data than announced", .reset(1, .protocolError), headers(1, 4, block(and: ("content-length", "5"))),
    data(1)),
  Rule(
    "8.1.1", "data as announced", .answered(1), headers(1, 4, block(and: ("content-length", "6"))),
    data(1, 0, Array(message[..<2])), data(1, 1, Array(message[2...]))),
  Rule(
    "8.1.1", "data announced, and none", .reset(1, .protocolError), headers(1, 5, block(and: ("content-length", "1")))),
  Rule(
    "8.1.1", "two announcements", .reset(1, .protocolError),
    headers(1, 4, block(and: ("content-length", "6"), ("content-length", "7")))),
  Rule(
    "8.1.1", "an announcement that is no number", .reset(1, .protocolError),
    headers(1, 4, block(and: ("content-length", "-6")))),
  Rule("8.2.1", "capital letters", .reset(1, .protocolError), headers(1, 4, block(and: ("X-Test", "ok")))),
  Rule("8.2.1", "a name of nothing", .reset(1, .protocolError), headers(1, 4, block(and: ("", "ok")))),
  Rule("8.2.1", "a blank in a name", .reset(1, .protocolError), headers(1, 4, block(and: ("x test", "ok")))),
  Rule(
    "8.2.1", "the end of a line in a value", .reset(1, .protocolError), headers(1, 4, block(and: ("x", "a\r\nb: c")))),
  Rule("8.2.2", "connection", .reset(1, .protocolError), headers(1, 4, block(and: ("connection", "keep-alive")))),
  Rule(
    "8.2.2", "transfer-encoding", .reset(1, .protocolError), headers(1, 4, block(and: ("transfer-encoding", "chunked")))
  ),
  Rule(
    "8.2.2", "te of other than trailers", .reset(1, .protocolError),
    headers(1, 4, block(and: ("te", "trailers, deflate")))),
  Rule("8.2.2", "te", .answered(1), headers(1, 4, block(and: ("te", "trailers"))), data(1)),
  Rule("8.3", "an unknown pseudo-field", .reset(1, .protocolError), headers(1, 4, literal(":test", "ok") + block())),
  Rule(
    "8.3", "an answer's pseudo-field", .reset(1, .protocolError), headers(1, 4, literal(":status", "200") + block())),
  Rule(
    "8.3", "a pseudo-field behind others", .reset(1, .protocolError),
    headers(1, 4, block(without: ":method", and: (":method", "POST")))),
  Rule("8.3.1", "no method", .reset(1, .protocolError), headers(1, 4, block(without: ":method"))),
  Rule("8.3.1", "no scheme", .reset(1, .protocolError), headers(1, 4, block(without: ":scheme"))),
  Rule("8.3.1", "no path", .reset(1, .protocolError), headers(1, 4, block(without: ":path"))),
  Rule("8.3.1", "an empty path", .reset(1, .protocolError), headers(1, 4, block(path: ""))),
  Rule("8.3.1", "two methods", .reset(1, .protocolError), headers(1, 4, literal(":method", "POST") + block())),
  Rule("8.3.1", "two paths", .reset(1, .protocolError), headers(1, 4, literal(":path", "/") + block())),
  Rule(
    "8.3.1", "a URL for an authority, as etcd's client has it", .answered(1),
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
      case Kind.headers where frame.flags & 1 == 1: return .answered(frame.stream)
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
    #expect(outcome(rest) == [.answered(1)])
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
