// A blocking client of the native protocol on one connection, for calls that are rare or have large responses.
import Glibc
import NeedletailTransport

final class FrameCaller {
  private let socket: Int32
  private var stream: UInt32 = 0
  private var response = [UInt8](repeating: 0, count: 64 << 10)

  init(port: UInt16) throws {
    socket = try connectToLoopback(port: port)
    try send(NativeWire.preface)
    _ = try receive()
  }

  deinit { close(socket) }

  /// Returns the response's body, which is valid until the next call.
  @discardableResult
  func call(_ method: NeedletailTransport.Method, _ body: [UInt8]) throws -> ArraySlice<UInt8> {
    try request(method, body)
    return try receive()
  }

  /// Pipelines the requests. Their responses may arrive in any order.
  func call(_ method: NeedletailTransport.Method, _ bodies: [[UInt8]]) throws {
    for body in bodies { try request(method, body) }
    for _ in bodies { _ = try receive() }
  }

  private func request(_ method: NeedletailTransport.Method, _ body: [UInt8]) throws {
    stream += 1
    var bytes = [UInt8](repeating: 0, count: FrameHeader.byteCount)
    bytes.withUnsafeMutableBytes { target in
      guard let start = target.baseAddress else { return }
      FrameHeader(length: UInt32(body.count), rawMethod: method.rawValue, flags: 0, stream: stream, status: 0)
        .store(to: start)
    }
    try send(bytes + body)
  }

  private func send(_ bytes: [UInt8]) throws { try File<BenchError>(socket, named: "a request").write(bytes) }

  private func receive() throws -> ArraySlice<UInt8> {
    try read(FrameHeader.byteCount)
    let header = response.withUnsafeBytes { bytes in bytes.baseAddress.map { FrameHeader(loading: $0) } }
    guard let header else { throw BenchError("the response has no header") }
    let length = Int(header.length)
    if response.count < length { response = [UInt8](repeating: 0, count: 2 * length) }
    try read(length)
    guard header.status == 0 else {
      throw BenchError("status \(header.status): \(String(decoding: response[..<length], as: UTF8.self))")
    }
    return response[..<length]
  }

  private func read(_ count: Int) throws {
    let file = File<BenchError>(socket, named: "a response")
    guard try response.withUnsafeMutableBytes({ try file.read(into: .init(rebasing: $0[..<count])) }) == count else {
      throw BenchError("the server closed the connection")
    }
  }
}
