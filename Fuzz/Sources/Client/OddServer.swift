// The other side: takes requests, and answers what the fuzzer's bytes say.
import CNeedletail
import Glibc
@testable import NeedletailSystem
@testable import NeedletailMessages
@testable import NeedletailTransport

@testable import NeedletailClient

final class OddServer {
  let endpoint: Endpoint
  private let listener: Int32
  private var connections: [Int32: [UInt8]] = [:]
  /// Requests without an answer.
  private var open: [(connection: Int32, header: FrameHeader)] = []

  /// The fuzzer has one thread.
  nonisolated(unsafe) static let shared = OddServer()

  private init?() {
    let listener = nt_listen_unix(OddServer.path, 64)
    guard listener >= 0, nt_set_blocking(listener, 0) >= 0, let endpoint = try? Endpoint("unix:\(OddServer.path)")
    else {
      return nil
    }
    self.listener = listener
    self.endpoint = endpoint
  }

  static var path: String { Scratch.path("client.sock") }

  func hangUp() {
    for connection in connections.keys { close(connection) }
    connections = [:]
    open = []
  }

  func turn(_ input: inout Input) {
    while case let made = accept(listener, nil, nil), made >= 0 {
      _ = fcntl(made, F_SETFL, O_NONBLOCK)
      connections[made] = []
      say(greeting(&input), made)
    }
    for connection in connections.keys.sorted() { take(connection) }
    guard !open.isEmpty else { return }
    let at = Int(input.byte()) % open.count
    let (connection, request) = open[at]
    if input.byte() & 3 != 0 { open.remove(at: at) }
    say(answer(request, &input), connection)
    if input.byte() == 255 { hangUp() }
  }

  private func say(_ bytes: [UInt8], _ connection: Int32) {
    _ = send(connection, bytes, bytes.count, Int32(MSG_NOSIGNAL))
  }

  private func greeting(_ input: inout Input) -> [UInt8] {
    var out = OutBuffer()
    defer { out.free() }
    var hello = Hello()
    if input.byte() & 7 == 0 { (hello.maxBodyBytes, hello.version) = (input.anyNumber(), UInt32(input.byte())) }
    hello.appendFrame(to: &out)
    return input.byte() > 250 ? input.take(20) : Array(out.bytes)
  }

  private func take(_ connection: Int32) {
    var part = [UInt8](repeating: 0, count: 4096)
    let count = recv(connection, &part, part.count, 0)
    guard count > 0 else { return }
    var received = connections[connection, default: []] + part[..<count]
    if case .matched = received.withUnsafeBytes(Preface.match) { received.removeFirst(Preface.byteCount) }
    let taken = received.withUnsafeBytes { bytes in
      var parser = FrameParser(bytes, side: .server, bodyLimit: 1 << 20)
      while let frame = try? parser.next() { open.append((connection, frame.header)) }
      return parser.consumed
    }
    connections[connection] = Array(received[taken...])
  }

  private func answer(_ request: FrameHeader, _ input: inout Input) -> [UInt8] {
    var out = OutBuffer()
    defer { out.free() }
    let at = out.openFrame()
    body(request, &input).withUnsafeBytes { out.append($0) }
    let mostly = input.byte()
    out.closeFrame(
      at: at, rawMethod: request.rawMethod,
      flags: mostly > 250
        ? UInt16(input.byte()) : mostly & 1 == 0 ? FrameFlags.response : FrameFlags.response | FrameFlags.endOfStream,
      stream: mostly > 245 ? UInt32(input.byte()) : request.stream, status: mostly & 30 == 0 ? UInt32(input.byte()) : 0)
    return Array(out.bytes)
  }

  private func body(_ request: FrameHeader, _ input: inout Input) -> [UInt8] {
    if request.method == .snapshot {
      var answer = SnapshotResponseView()
      (answer.snapshotID, answer.offset) = (input.anyNumber(), input.anyNumber())
      (answer.fileBytes, answer.entries) = (input.anyNumber(), input.anyNumber())
      return input.take(Int(input.byte() & 15)).withUnsafeBytes { blob in
        answer.blob = blob
        return answer.encoded()
      }
    }
    guard input.byte() < 250, let rpc = RPC(method: request.rawMethod),
      let shape = MessageTable.services.message(rpc.row.response)
    else { return input.take(Int(input.byte() & 63)) }
    return input.message(shape)
  }
}
