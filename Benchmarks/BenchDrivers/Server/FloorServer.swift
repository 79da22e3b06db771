// The `floor` server responds to every request of the native protocol with one constant record. Its result is the cost
// of the kernel and the client, which no real server can beat with one epoll thread.
import CNeedletail
import Glibc
import NeedletailTransport

package enum FloorServer {
  private final class Connection {
    @exclusivity(unchecked) var input = OutBuffer()
    @exclusivity(unchecked) var output = OutBuffer()
    /// The bytes of the client's preface that have not arrived yet.
    var prefaceLeft = NativeWire.preface.count
    var awaitsWritable = false

    deinit { for var buffer in [input, output] { buffer.free() } }
  }

  package static func run(port: UInt16, keyBytes: Int, valueBytes: Int) throws {
    let (listener, poll) = (try listenOnLoopback(port: port), epoll_create1(0))
    let pair =
      protobuf(1, [UInt8](repeating: 107, count: keyBytes)) + protobuf(5, [UInt8](repeating: 0, count: valueBytes))
    let response = protobuf(2, pair) + protobuf(4, number: 1)
    func watch(_ socket: Int32, _ operation: Int32, _ events: UInt32 = EPOLLIN.rawValue) {
      var event = epoll_event(events: events, data: epoll_data_t(fd: socket))
      epoll_ctl(poll, operation, socket, &event)
    }
    watch(listener, EPOLL_CTL_ADD)
    var connections: [Int32: Connection] = [:]
    var events = [epoll_event](repeating: epoll_event(), count: 256)
    while true {
      for i in 0..<max(0, Int(epoll_wait(poll, &events, 256, -1))) {
        let socket = events[i].data.fd
        guard let connection = connections[socket] else {
          let accepted = nt_accept(listener)
          guard accepted >= 0 else { continue }
          nt_tune_stream(accepted)
          connections[accepted] = Connection()
          watch(accepted, EPOLL_CTL_ADD)
          continue
        }
        if !response.withUnsafeBytes({ serve(socket, connection, $0) }) {
          connections[socket] = nil
          close(socket)
        } else if connection.awaitsWritable == connection.output.isEmpty {
          connection.awaitsWritable.toggle()
          watch(socket, EPOLL_CTL_MOD, connection.awaitsWritable ? EPOLLOUT.rawValue : EPOLLIN.rawValue)
        }
      }
    }
  }

  /// False if the connection is closed.
  private static func serve(_ socket: Int32, _ connection: Connection, _ response: UnsafeRawBufferPointer) -> Bool {
    if connection.output.isEmpty {
      let count = recv(socket, connection.input.reserve(64 << 10), 64 << 10, Int32(MSG_DONTWAIT))
      guard count > 0 else { return count < 0 && errno == EAGAIN }
      connection.input.advance(count)
      respond(connection, response)
    }
    let sent = send(socket, connection.output.start, connection.output.count, Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
    connection.output.removeFirst(max(0, sent))
    return sent >= 0 || errno == EAGAIN
  }

  private static func respond(_ connection: Connection, _ response: UnsafeRawBufferPointer) {
    func frame(method: UInt16, stream: UInt32, _ body: UnsafeRawBufferPointer) {
      FrameHeader(length: UInt32(body.count), rawMethod: method, flags: FrameFlags.response, stream: stream, status: 0)
        .store(to: connection.output.reserve(FrameHeader.byteCount))
      connection.output.advance(FrameHeader.byteCount)
      connection.output.append(body)
    }
    var offset = min(connection.prefaceLeft, connection.input.count)
    connection.prefaceLeft -= offset
    if offset > 0, connection.prefaceLeft == 0 {
      frame(method: 0, stream: 0, UnsafeRawBufferPointer(start: nil, count: 0))
    }
    while let start = connection.input.start, connection.input.count - offset >= FrameHeader.byteCount {
      let header = FrameHeader(loading: start + offset)
      guard connection.input.count - offset >= FrameHeader.byteCount + Int(header.length) else { break }
      offset += FrameHeader.byteCount + Int(header.length)
      frame(method: header.rawMethod, stream: header.stream, response)
    }
    connection.input.removeFirst(offset)
  }
}
