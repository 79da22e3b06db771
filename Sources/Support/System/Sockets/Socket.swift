// Outgoing connections.

import Glibc

/// A stream socket, which is non-blocking by default. The owner must call `close`.
package struct Socket {
  package let descriptor: Int32

  package init(descriptor: Int32) { self.descriptor = descriptor }

  /// Starts to connect. Throws the errno if the attempt fails immediately.
  package static func connect(to address: SocketAddress, blocks: Bool = false) throws(SystemError) -> Socket {
    let type = Int32(SOCK_STREAM.rawValue) | (blocks ? 0 : Int32(SOCK_NONBLOCK.rawValue)) | Int32(SOCK_CLOEXEC.rawValue)
    let descriptor = Glibc.socket(address.family, type, 0)
    guard descriptor >= 0 else { throw SystemError() }
    if address.family != AF_UNIX {
      // Callers batch their writes, so Nagle's algorithm would only add latency.
      var on: Int32 = 1
      setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &on, socklen_t(MemoryLayout<Int32>.size))
    }
    let result = address.withSystemAddress { Glibc.connect(descriptor, $0, $1) }
    if result != 0 && errno != EINPROGRESS && errno != EINTR {
      let code = errno
      Glibc.close(descriptor)
      throw SystemError(code: code)
    }
    return Socket(descriptor: descriptor)
  }

  /// Waits until one of the addresses accepts. Each has `timeout_ms`. Throws the error of the last.
  package static func connect(toAnyOf addresses: [SocketAddress], timeout_ms: Int32, blocks: Bool = false)
    throws(SystemError) -> Socket
  {
    var failure = SystemError(code: EADDRNOTAVAIL)
    for address in addresses {
      var socket: Socket?
      do {
        socket = try connect(to: address, blocks: blocks)
        try socket?.wait(for: POLLOUT, timeout_ms: timeout_ms)
        let code = socket?.pendingError() ?? 0
        if let socket, code == 0 { return socket }
        failure = SystemError(code: code)
      } catch { failure = error }
      socket?.close()
    }
    throw failure
  }

  package func wait(for events: Int32, timeout_ms: Int32) throws(SystemError) {
    var entry = pollfd(fd: descriptor, events: Int16(events), revents: 0)
    while case let ready = poll(&entry, 1, timeout_ms), ready <= 0 {
      guard ready < 0, errno == EINTR else { throw SystemError(code: ready == 0 ? ETIMEDOUT : errno) }
    }
  }

  /// Returns SO_ERROR, which holds the result of a non-blocking connect.
  package func pendingError() -> Int32 {
    var code: Int32 = 0
    var size = socklen_t(MemoryLayout<Int32>.size)
    guard getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &size) == 0 else { return errno }
    return code
  }

  /// Returns the number of bytes sent, or 0 if the call would block.
  package func send(_ bytes: UnsafeRawBufferPointer) throws(SystemError) -> Int {
    while true {
      let sent = Glibc.send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
      if sent >= 0 { return sent }
      if errno == EAGAIN { return 0 }
      if errno != EINTR { throw SystemError() }
    }
  }

  /// Returns the number of bytes received, 0 at the end of the stream, or nil if the call would block.
  package func receive(into room: UnsafeMutableRawBufferPointer) throws(SystemError) -> Int? {
    while true {
      let received = recv(descriptor, room.baseAddress, room.count, 0)
      if received >= 0 { return received }
      if errno == EAGAIN { return nil }
      if errno != EINTR { throw SystemError() }
    }
  }

  package func close() { Glibc.close(descriptor) }
}
