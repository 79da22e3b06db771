// The listening sockets of one reactor, and the accepting of connections.
//
// The transports only report which socket is ready. Readiness is edge-triggered: a connection that stays in the accept
// queue causes no further wake-up, so a process that is out of descriptors does not spin. No accept stays armed in the
// kernel. An armed accept would allocate a descriptor before a client connects, and another for every connection. It
// could thus use up the descriptors that the WAL needs for a segment.

import CNeedletail
import Glibc

/// A connection that has no record yet.
@usableFromInline
package struct AcceptedSocket {
  let descriptor: Int32
  /// The 1-based index of its listener in `SecureListeners`; 0 for a plaintext listener.
  let security: UInt32
}

struct Listeners {
  private struct Listener {
    let descriptor: Int32
    let security: UInt32
    /// Connections may be waiting.
    var hasNews = false
  }

  private let listeners: UnsafeMutablePointer<Listener>
  private(set) var count: Int
  /// Whether any listener may have connections waiting.
  private(set) var hasNews = false
  /// Accepting is paused until this time, after the process ran out of a resource.
  private var pausedUntil_ms: UInt64 = 0
  private var acceptsLeft = Listeners.atOnce

  /// Accepts per turn. Bounded, so that a flood of new connections does not starve the established ones.
  private static let atOnce = 64
  private static let pause_ms: UInt64 = 100

  init(_ descriptors: [Int32], _ secure: SecureListeners?) {
    listeners = .allocate(capacity: max(descriptors.count, 1))
    count = descriptors.count
    for (i, descriptor) in descriptors.enumerated() {
      (listeners + i).initialize(
        to: Listener(descriptor: descriptor, security: secure?.number(of: descriptor) ?? 0))
      _ = nt_set_blocking(descriptor, 0)
    }
  }

  func descriptor(_ i: Int) -> Int32 { listeners[i].descriptor }

  /// Marks a listener as ready. False if the descriptor is no longer a listener.
  @discardableResult
  mutating func note(_ descriptor: Int32) -> Bool {
    for i in 0..<count where listeners[i].descriptor == descriptor {
      listeners[i].hasNews = true
      hasNews = true
      return true
    }
    return false
  }

  /// How long the loop may sleep, up to `most`, given that connections may be waiting to be accepted.
  @inline(__always)
  func sleep_ms(_ most: Int32, _ now_ms: UInt64) -> Int32 {
    if _fastPath(!hasNews) { return most }
    return pausedUntil_ms <= now_ms ? 0 : min(most, Int32(clamping: pausedUntil_ms - now_ms))
  }

  /// The next accepted socket for this reactor. Sockets assigned to other reactors are posted to them. Nil if no
  /// connection is waiting, or if no more may be accepted in this turn.
  mutating func next(_ table: inout ConnectionTable) -> AcceptedSocket? {
    guard pausedUntil_ms <= table.now_ms else { return nil }
    for i in 0..<count where listeners[i].hasNews {
      while acceptsLeft > 0 {
        acceptsLeft -= 1
        let descriptor = nt_accept(listeners[i].descriptor)
        if descriptor >= 0 {
          let accepted = AcceptedSocket(descriptor: descriptor, security: listeners[i].security)
          if place(accepted, &table) { return accepted }
        } else if descriptor == -EAGAIN {
          listeners[i].hasNews = false
          break
        } else if !Listeners.affectsOneConnection(-descriptor) {
          table.post(.acceptFailed(-descriptor))
          pausedUntil_ms = table.now_ms + Listeners.pause_ms
          return nil
        }
      }
    }
    acceptsLeft = Listeners.atOnce
    hasNews = (0..<count).contains { listeners[$0].hasNews }
    return nil
  }

  /// Whether the error affects only one pending connection or its network, so that the next accept may succeed.
  private static func affectsOneConnection(_ code: Int32) -> Bool {
    [
      ECONNABORTED, EPROTO, ENETDOWN, ENOPROTOOPT, EHOSTDOWN, ENONET, EHOSTUNREACH, EOPNOTSUPP, ENETUNREACH,
    ].contains(code)
  }

  /// Assigns the socket to a reactor. True if that is this reactor.
  private func place(_ accepted: AcceptedSocket, _ table: inout ConnectionTable) -> Bool {
    guard let target = table.group.assign(acceptor: table.index, capacity: table.capacity) else {
      table.reject(accepted.descriptor)
      return false
    }
    if target == table.index { return true }
    table.group.mailbox(target).adopt(accepted)
    return false
  }

  /// Stops listening.
  mutating func close() {
    for i in 0..<count {
      // Shut the socket down first. io_uring may keep it open after `close`, and it must not listen meanwhile.
      shutdown(listeners[i].descriptor, Int32(SHUT_RDWR))
      Glibc.close(listeners[i].descriptor)
    }
    count = 0
    hasNews = false
  }

  func free() { listeners.deallocate() }
}
