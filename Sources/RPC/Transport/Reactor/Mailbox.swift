// A reactor's mailbox. Any thread can post, and the reactor takes all messages at once.
//
// The queue is an `MPSCQueue`, and each message is one malloc block that includes its body. The reactor polls the
// eventfd edge-triggered and never reads it: each signal ends the current wait or the next one. The counter would
// overflow only after 2^64 signals.

import CNeedletail
import Glibc
import NeedletailSystem

/// The type of a mailbox message.
@usableFromInline
package enum MailKind: UInt8, Sendable {
  /// The response to a request that was decoded earlier.
  case reply
  /// Messages for streams of several connections, which the object identifies.
  case delivery
  /// A connection that another reactor accepted.
  case adopt
  /// A connection that moves here from another reactor. The body is its record.
  case move
  /// A TLS handshake step has completed. The object is the `SecureConnection`.
  case handshake
  /// Stop accepting, finish the requests in flight, and exit the loop.
  case stop
}

/// The fixed part of a message; `byteCount` bytes of body follow it in the same allocation.
@usableFromInline
package struct Mail {
  /// The queue's link, which must come first.
  var link: UInt = 0
  @usableFromInline
  package let kind: MailKind
  /// reply: the gRPC status code, 0 for OK. adopt: `AcceptedSocket.security`. handshake: 1 if it was aborted.
  package let status: UInt32
  /// reply: the bytes that are charged to the `MemoryBudget`. adopt: the socket. stop: the grace period in milliseconds.
  package let number: Int32
  @usableFromInline
  package let address: ReplyAddress
  package let byteCount: Int
  /// delivery, handshake: the object, retained until the message is freed.
  let object: UnsafeMutableRawPointer?
}

/// A trivial handle; copies refer to the same queue.
@usableFromInline
package struct Mailbox: @unchecked Sendable {
  // Sendable: the queue and the eventfd are thread-safe.
  private let queue: MPSCQueue
  package let eventDescriptor: Int32

  package init() throws(ReactorError) {
    eventDescriptor = nt_eventfd()
    guard eventDescriptor >= 0 else { throw ReactorError(call: "eventfd", code: -eventDescriptor) }
    queue = MPSCQueue()
  }

  /// Posts the response to a request, copying the body. Any thread.
  package func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer, chargedBytes: Int32 = 0) {
    post(kind: .reply, status: status, number: chargedBytes, address: address, body: body)
  }

  /// Like `reply`, but does not wake the reactor. Returns true if the caller must call `wake`.
  func leave(_ address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) -> Bool {
    push(kind: .reply, status: status, number: 0, address: address, body: body, object: nil)
  }

  package func wake() { nt_eventfd_signal(eventDescriptor) }

  /// Hands over an accepted socket. Any thread.
  func adopt(_ accepted: AcceptedSocket) {
    post(
      kind: .adopt, status: accepted.security, number: accepted.descriptor, address: .none,
      body: UnsafeRawBufferPointer(start: nil, count: 0))
  }

  /// Hands over a connection. Any thread.
  func move(_ record: ReactorConnection) {
    withUnsafeBytes(of: record) { post(kind: .move, status: 0, number: 0, address: .none, body: $0) }
  }

  /// Returns a connection to its reactor after a handshake step, or after its handshake was evicted. Any thread.
  func postHandshakeResult(_ address: ReplyAddress, _ connection: SecureConnection, isOver: Bool = false) {
    post(
      kind: .handshake, status: isOver ? 1 : 0, number: 0, address: address,
      body: UnsafeRawBufferPointer(start: nil, count: 0),
      object: Unmanaged.passRetained(connection).toOpaque())
  }

  /// Tells the reactor to stop within the given time. Idempotent. Any thread.
  package func stop(within_ms: Int32) {
    post(kind: .stop, status: 0, number: within_ms, address: .none, body: UnsafeRawBufferPointer(start: nil, count: 0))
  }

  /// Posts messages for streams. Any thread.
  package func deliver(_ delivery: AnyObject) {
    post(
      kind: .delivery, status: 0, number: 0, address: .none, body: UnsafeRawBufferPointer(start: nil, count: 0),
      object: Unmanaged.passRetained(delivery).toOpaque())
  }

  private func post(
    kind: MailKind, status: UInt32, number: Int32, address: ReplyAddress, body: UnsafeRawBufferPointer,
    object: UnsafeMutableRawPointer? = nil
  ) {
    if push(kind: kind, status: status, number: number, address: address, body: body, object: object) { wake() }
  }

  private func push(
    kind: MailKind, status: UInt32, number: Int32, address: ReplyAddress, body: UnsafeRawBufferPointer,
    object: UnsafeMutableRawPointer?
  ) -> Bool {
    let size = MemoryLayout<Mail>.size + body.count
    guard let memory = malloc(size) else { fatalError("out of memory: \(size) bytes for a message") }
    let mail = memory.bindMemory(to: Mail.self, capacity: 1)
    mail.initialize(
      to: Mail(
        kind: kind, status: status, number: number, address: address, byteCount: body.count,
        object: object))
    if let source = body.baseAddress, body.count > 0 {
      memcpy(memory + MemoryLayout<Mail>.size, source, body.count)
    }
    return queue.push(memory)
  }

  /// Takes all posted messages, oldest first. The caller iterates with `next(after:)`, which frees them. Reactor thread
  /// only.
  @usableFromInline
  func takeAll() -> UnsafeMutablePointer<Mail>? { queue.takeAll()?.assumingMemoryBound(to: Mail.self) }

  /// Frees the message and returns the next one.
  @usableFromInline
  static func next(after mail: UnsafeMutablePointer<Mail>) -> UnsafeMutablePointer<Mail>? {
    let next = MPSCQueue.next(after: mail)
    if let object = mail.pointee.object { Unmanaged<AnyObject>.fromOpaque(object).release() }
    Glibc.free(mail)
    return next?.assumingMemoryBound(to: Mail.self)
  }

  /// Frees the queue; no thread may post afterwards. Remaining messages are dropped, and their sockets are closed.
  package func free() {
    queue.leave()
    var mail = takeAll()
    while let current = mail {
      if current.pointee.kind == .adopt { close(current.pointee.number) }
      if current.pointee.kind == .move {
        var record = current.movedRecord
        record.discard()
      }
      mail = Mailbox.next(after: current)
    }
    close(eventDescriptor)
    queue.free()
  }
}

extension UnsafeMutablePointer where Pointee == Mail {
  /// The message's body, valid until the message is freed.
  package var body: UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(
      start: UnsafeRawPointer(self) + MemoryLayout<Mail>.size, count: pointee.byteCount)
  }

  var movedRecord: ReactorConnection { body.loadUnaligned(as: ReactorConnection.self) }

  /// The object of a delivery or handshake message, which the message retains.
  @usableFromInline
  package var object: AnyObject? {
    pointee.object.map { Unmanaged<AnyObject>.fromOpaque($0).takeUnretainedValue() }
  }
}

extension ReplyAddress {
  static var none: ReplyAddress {
    ReplyAddress(reactor: 0, method: 0, slot: .max, generation: 0, stream: 0, startedAt_ns: 0)
  }
}
