// A blocking connection to a target, for the few requests that are not measured.
import CNeedletail
import Glibc

final class TargetConnection {
  private static let timeoutSeconds = 10

  private let socket: Int32
  private var input: [UInt8] = []

  init(_ address: Address) throws {
    socket = try address.connect()
    var timeout = timeval(tv_sec: Self.timeoutSeconds, tv_usec: 0)
    for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
      setsockopt(socket, SOL_SOCKET, option, &timeout, socklen_t(MemoryLayout<timeval>.size))
    }
  }

  deinit { close(socket) }

  func send(_ bytes: [UInt8]) throws {
    var rest = bytes[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes { Glibc.send(socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { throw BenchError("send: \(String(cString: strerror(errno)))") }
      rest = rest.dropFirst(count)
    }
  }

  /// The Protobuf message of the next response.
  func message(_ wire: inout some ServerWire) throws -> [UInt8] {
    while true {
      // As the response to a put, so that the message is not searched for a value.
      let parsed = try input.withUnsafeBytes { bytes in
        try wire.parse(.put, bytes).map { (size: $0.byteCount, message: $0.slot == -1 ? nil : Array($0.message)) }
      }
      guard let parsed else {
        try expectMore()
        continue
      }
      input.removeFirst(parsed.size)
      if let message = parsed.message { return message }
      try send(wire.takeControl())
    }
  }

  /// The next line, without its CRLF.
  func line() throws -> String {
    while true {
      if let end = input.firstIndex(of: UInt8(ascii: "\n")) {
        return String(decoding: try bytes(end + 1).dropLast(2), as: UTF8.self)
      }
      try expectMore()
    }
  }

  func bytes(_ count: Int) throws -> [UInt8] {
    while input.count < count { try expectMore() }
    defer { input.removeFirst(count) }
    return Array(input[..<count])
  }

  /// Everything until the server closes the connection.
  func remainder() throws -> [UInt8] {
    while try receive() {}
    return try bytes(input.count)
  }

  private func expectMore() throws {
    guard try receive() else { throw BenchError("the server closed the connection") }
  }

  /// False at the end of the stream.
  private func receive() throws -> Bool {
    var buffer = [UInt8](repeating: 0, count: 16 << 10)
    while true {
      let count = recv(socket, &buffer, buffer.count, 0)
      if count >= 0 {
        input += buffer[..<count]
        return count > 0
      }
      if errno == EAGAIN { throw BenchError("no response for \(Self.timeoutSeconds) s") }
      if errno != EINTR { throw BenchError("recv: \(String(cString: strerror(errno)))") }
    }
  }
}
