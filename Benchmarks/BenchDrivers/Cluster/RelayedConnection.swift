// A connection between two members through the relay: two sockets, and a delay line for each direction.
import CNeedletail
import Glibc

/// Sendable: it is used only under the relay's lock.
final class RelayedConnection: @unchecked Sendable {
  /// One socket, and the bytes that have arrived on it.
  private struct End {
    let socket: Int32
    var line: DelayLine
    /// The other socket's buffer is full.
    var isBlocked = false
    /// A chunk that was due before this time has waited for the receiver, and not for the relay.
    var unblockedAt: UInt64 = 0
  }

  let dialer: Int
  let listener: Int
  /// The one-way delay.
  var delay: UInt64
  private var ends: [End]
  private(set) var isOver = false

  /// Takes over both sockets. The dialer's first bytes wait for one more round trip, as for TCP's handshake.
  init(dialer: (member: Int, socket: Int32), listener: (member: Int, socket: Int32), delay: UInt64, now: UInt64) {
    (self.dialer, self.listener, self.delay) = (dialer.member, listener.member, delay)
    ends = [dialer.socket, listener.socket].map { End(socket: $0, line: DelayLine(openingAt: now + 3 * delay)) }
    for end in ends {
      var one: Int32 = 1
      setsockopt(end.socket, Int32(IPPROTO_TCP), TCP_NODELAY, &one, 4)
      setsockopt(end.socket, SOL_SOCKET, SO_TIMESTAMPNS_OLD, &one, 4)
    }
  }

  deinit { for end in ends { close(end.socket) } }

  /// What to wait for on the socket of `side`, which is 0 or 1. `poll` ignores a negative descriptor.
  func interest(_ side: Int) -> pollfd {
    let events = (ends[side].line.takesMore ? POLLIN : 0) | (ends[1 - side].isBlocked ? POLLOUT : 0)
    return pollfd(fd: events == 0 ? -1 : ends[side].socket, events: Int16(events), revents: 0)
  }

  /// The time of the next delivery; `.max` if none is pending.
  var due: UInt64 { ends.reduce(.max) { $1.isBlocked ? $0 : min($0, $1.line.first?.due ?? .max) } }

  func handle(_ side: Int, events: Int32, buffer: UnsafeMutableRawBufferPointer) {
    if events & ~POLLIN != 0, ends[1 - side].isBlocked {
      (ends[1 - side].isBlocked, ends[1 - side].unblockedAt) = (false, nanoseconds())
    }
    guard events & ~POLLOUT != 0, ends[side].line.takesMore,
      let (count, arrival) = Self.receive(ends[side].socket, buffer)
    else { return }
    ends[side].line.add(Array(buffer[..<count]), arrival: arrival, delay: delay)
  }

  /// Sends what is due, and tells `delivered` how late each chunk was.
  func deliver(_ delivered: (_ late: UInt64) -> Void) {
    for side in 0..<2 {
      while !isOver, !ends[side].isBlocked, let chunk = ends[side].line.first {
        let now = nanoseconds()
        guard chunk.due <= now else { break }
        // Members never close only one direction.
        guard !chunk.isEnd else { return isOver = true }
        let sent = chunk.bytes.withUnsafeBytes {
          send(ends[1 - side].socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
        }
        // Bytes for a member that has gone are dropped. The sender learns of it when the other line ends.
        let count = sent >= 0 ? sent : errno == EAGAIN ? 0 : chunk.bytes.count
        ends[side].isBlocked = count < chunk.bytes.count
        if count > 0 { ends[side].line.remove(count) }
        if sent > 0, chunk.due > ends[side].unblockedAt { delivered(now - chunk.due) }
      }
    }
  }

  /// Nil if nothing has arrived. A count of 0 is the end. The arrival is the kernel's timestamp, so that the time which
  /// the relay needs to wake up is part of the delay, and is not added to it unnoticed.
  private static func receive(_ socket: Int32, _ buffer: UnsafeMutableRawBufferPointer) -> (Int, UInt64)? {
    var piece = iovec(iov_base: buffer.baseAddress, iov_len: buffer.count)
    var control = (header: cmsghdr(), time: timespec())
    let count = withUnsafeMutablePointer(to: &piece) { piece in
      withUnsafeMutableBytes(of: &control) { control in
        var message = msghdr()
        (message.msg_iov, message.msg_iovlen) = (piece, 1)
        (message.msg_control, message.msg_controllen) = (control.baseAddress, control.count)
        return recvmsg(socket, &message, Int32(MSG_DONTWAIT))
      }
    }
    if count < 0, errno == EAGAIN { return nil }
    var wall = timespec()
    clock_gettime(CLOCK_REALTIME, &wall)
    let age = (wall.tv_sec - control.time.tv_sec) * 1_000_000_000 + wall.tv_nsec - control.time.tv_nsec
    // There may be no timestamp, or the clock may have been set meanwhile.
    return (max(0, count), nanoseconds() - ((0..<1_000_000_000).contains(age) ? UInt64(age) : 0))
  }
}
