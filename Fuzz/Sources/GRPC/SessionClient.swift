// What the client says, and what it sees of what the server says.
@testable import NeedletailMessages
@testable import NeedletailSystem

@testable import NeedletailTransport

final class SessionClient {
  static var answerMax: Int { 100_000 }

  private typealias Kind = HTTP2Wire.Kind

  private let server: SessionServer
  private var next: UInt32 = 1
  /// Of the server's output, looked at so far.
  private var seen = 0
  private var isGreeted = false
  /// False when the client has said what it does not know itself.
  private var isHonest = true
  private var room: Int = 65_535
  private let streamRoom: Int
  private var rooms: [UInt32: Int] = [:]
  /// Bytes of messages that are not whole, by stream.
  private var parts: [UInt32: [UInt8]] = [:]
  private var ended: Set<UInt32> = []

  init(_ server: SessionServer, window: UInt32) {
    self.server = server
    streamRoom = Int(window)
    let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
    server.receive(preface + HTTP2Wire.frame(Kind.settings, 0, 0, [0, 4] + HTTP2Wire.bytes(window)))
    look()
  }

  // MARK: - Saying

  /// In one piece, or in two.
  private func send(_ bytes: [UInt8], _ input: inout Input) {
    let cut = Int(input.byte()) * bytes.count / 256
    if cut > 0 { server.receive(Array(bytes[..<cut])) }
    look()
    server.receive(Array(bytes[cut...]))
  }

  func open(isStream: Bool, isEnd: Bool, _ input: inout Input) {
    let block =
      HTTP2Wire.literal(":method", "POST") + HTTP2Wire.literal(":scheme", "http")
      + HTTP2Wire.literal(":path", isStream ? SessionServer.stream : SessionServer.unary)
      + HTTP2Wire.literal("content-type", "application/grpc")
    rooms[next] = streamRoom
    next += 2
    send(HTTP2Wire.frame(Kind.headers, isEnd ? 5 : 4, next - 2, block), &input)
  }

  /// One of the streams that were opened, mostly a late one.
  private func stream(_ input: inout Input) -> UInt32 {
    let back = UInt32(input.byte() & 7) * 2
    return next > back + 2 ? next - 2 - back : 1
  }

  func message(_ input: inout Input) {
    let body = input.take(4)
    let isEnd = input.byte() & 1 == 0
    data([0] + HTTP2Wire.bytes(UInt32(body.count)) + body, isEnd: isEnd, &input)
  }

  /// The start of a message that may exceed the stream's window, or the size limit. `data` continues it.
  func largeMessage(_ input: inout Input) {
    let size = UInt32(input.number(2) % 5_000)
    data([0] + HTTP2Wire.bytes(size) + input.take(4), isEnd: false, &input)
  }

  func data(_ bytes: [UInt8], isEnd: Bool, _ input: inout Input) {
    let id = stream(&input)
    send(HTTP2Wire.frame(Kind.data, isEnd ? 1 : 0, id, bytes), &input)
  }

  func openWindow(_ input: inout Input) {
    let size = UInt32(max(1, input.number(3) & 0xfffff))
    let id = input.byte() & 1 == 0 ? 0 : stream(&input)
    if id == 0 { room += Int(size) } else { rooms[id, default: 0] += Int(size) }
    server.receive(HTTP2Wire.frame(Kind.window, 0, id, HTTP2Wire.bytes(size)))
  }

  func reset(_ input: inout Input) {
    let id = stream(&input)
    ended.insert(id)
    server.receive(HTTP2Wire.frame(Kind.reset, 0, id, HTTP2Wire.bytes(8)))
  }

  func ping() { server.receive(HTTP2Wire.frame(Kind.ping, 0, 0, [1, 2, 3, 4, 5, 6, 7, 8])) }

  func anyFrame(_ input: inout Input) {
    isHonest = false
    let kind = input.byte()
    let flags = input.byte()
    let stream = UInt32(input.byte())
    send(HTTP2Wire.frame(kind, flags, stream, input.take(Int(input.byte()))), &input)
  }

  // MARK: - Seeing

  /// What was seen goes on its way, and there is room for more.
  func takeOutput() {
    seen = 0
    server.takeOutput()
  }

  /// Takes in what the server has said since the last look: whole frames, whatever was said to it.
  func look() {
    guard !server.connection.pointee.output.isRejected else { return }
    let output = server.connection.pointee.output.bytes
    while seen < output.count {
      precondition(seen + 9 <= output.count, "a frame's head is cut")
      let head = UnsafeRawBufferPointer(rebasing: output[seen..<(seen + 9)])
      let count = Int(head[0]) << 16 | Int(head[1]) << 8 | Int(head[2])
      precondition(count <= 16_384 && seen + 9 + count <= output.count, "a frame of \(count) bytes")
      let payload = UnsafeRawBufferPointer(rebasing: output[(seen + 9)..<(seen + 9 + count)])
      let id = head[5...].reduce(0) { $0 << 8 | UInt32($1) }
      precondition(isGreeted || head[3] == Kind.settings, "the first frame is no settings")
      isGreeted = true
      if head[3] == Kind.data { take(payload, id) }
      if head[3] == Kind.reset || head[3] <= Kind.headers && head[4] & 1 == 1 {
        end(id, isReset: head[3] == Kind.reset)
      }
      seen += 9 + count
    }
  }

  private func end(_ id: UInt32, isReset: Bool) {
    if isHonest, !isReset { precondition(parts[id, default: []].isEmpty, "a message is cut by its stream's end") }
    parts[id] = nil
    ended.insert(id)
  }

  private func take(_ payload: UnsafeRawBufferPointer, _ id: UInt32) {
    if isHonest {
      precondition(!ended.contains(id) || payload.isEmpty, "data behind an end")
      room -= payload.count
      rooms[id, default: 0] -= payload.count
      precondition(room >= 0 && rooms[id, default: 0] >= 0, "a window is overrun")
    }
    var part = parts[id, default: []] + payload
    while part.count >= 5 {
      let size = part[1..<5].reduce(0) { $0 << 8 | Int($1) }
      precondition(part[0] == 0 && size <= SessionClient.answerMax, "a prefix that nobody wrote")
      guard part.count >= 5 + size else { break }
      for i in 0..<size {
        precondition(part[5 + i] == SessionServer.content(i, of: size), "other bytes than were written")
      }
      part.removeFirst(5 + size)
    }
    parts[id] = part
  }
}
