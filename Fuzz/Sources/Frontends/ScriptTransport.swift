// What a reactor needs of the kernel, played from a script: one connection, whose client has said everything beforehand.
import CNeedletail
import Glibc

@testable import NeedletailSystem
@testable import NeedletailMessages
@testable import NeedletailTransport

struct ScriptTransport: Transport {
  var table: ConnectionTable
  let mailbox: Mailbox
  private let chunks: [[UInt8]]
  private let isPolite: Bool
  private let idleTurnsMax: Int
  /// The start of what the client has received.
  private(set) var received: [UInt8] = []
  private var given = 0
  private var hasNews = false
  private var resumedLeft = 0
  private var connection: ConnectionPointer?
  /// Turns of two milliseconds without anything to do: some answers come only when others act.
  private var idleTurns = 0

  /// The table lasts: answers may come late, and must find that theirs has gone.
  init(_ group: ReactorGroup, _ table: ConnectionTable, _ chunks: [[UInt8]], isPolite: Bool, idleTurnsMax: Int) {
    self.idleTurnsMax = idleTurnsMax
    mailbox = group.mailbox(0)
    self.chunks = chunks
    self.isPolite = isPolite
    self.table = table
    _ = group.assign(acceptor: 0, capacity: .max)
    connection = self.table.open(AcceptedSocket(descriptor: open("/dev/null", O_RDWR | O_CLOEXEC), security: 0))
  }

  static let limits: ReactorLimits = {
    var limits = ReactorLimits()
    limits.connections = 1
    return limits
  }()

  mutating func wait() throws(ReactorError) -> Bool {
    guard let connection, table.count > 0 else { return false }
    let hasSaidAll = given == chunks.count
    if hasSaidAll || !table.wantsInput(connection), table.resumedCount == 0 {
      let isOver = hasSaidAll && (!isPolite || connection.pointee.isQuiet)
      if isOver || idleTurns > idleTurnsMax { table.kill(connection) } else { waitForMail() }
    }
    table.beginBatch()
    hasNews = table.wantsInput(connection)
    resumedLeft = table.resumedCount
    return true
  }

  private mutating func waitForMail() {
    var entry = pollfd(fd: mailbox.eventDescriptor, events: Int16(POLLIN), revents: 0)
    // Read before the mail is taken: no signal is lost.
    var signals: UInt64 = 0
    if poll(&entry, 1, 2) > 0 { _ = read(mailbox.eventDescriptor, &signals, 8) } else { idleTurns += 1 }
  }

  mutating func next() -> Arrival? {
    if hasNews, given < chunks.count, let connection {
      hasNews = false
      let bytes = chunks[given]
      given += 1
      // In memory of just its size: whoever reads on is found.
      let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
      copy.copyBytes(from: bytes)
      return Arrival(connection: connection, chunk: UnsafeRawBufferPointer(copy), buffer: 0)
    }
    guard resumedLeft > 0 else { return nil }
    resumedLeft -= 1
    guard let connection = table.takeResumed() else { return nil }
    return Arrival(connection: connection, chunk: UnsafeRawBufferPointer(start: nil, count: 0), buffer: -1)
  }

  mutating func finished(_ arrival: Arrival) { if arrival.buffer == 0 { arrival.chunk.deallocate() } }

  // There is one connection on one reactor: nothing to look ahead at, and nowhere to move.
  var place: UInt32 { 0 }
  func peek(_ place: inout UInt32) -> Arrival? { nil }
  mutating func depart(_ connection: ConnectionPointer) { table.depart(connection) }
  mutating func arrive(_ mail: UnsafeMutablePointer<Mail>) -> ConnectionPointer? { table.arrive(mail) }

  mutating func adopt(_ accepted: AcceptedSocket) { close(accepted.descriptor) }
  mutating func closeListeners() {}

  /// The client takes every answer at once.
  mutating func flush() {
    while let connection = table.takeTouched() {
      table.killIfBroken(connection)
      if !connection.pointee.flags.contains(.dead) {
        received += connection.pointee.output.bytes.prefix(4096 - received.count)
        connection.pointee.output.removeAll()
      }
      table.settle(connection)
      if connection.pointee.flags.contains(.lingering) { table.kill(connection) }
      guard connection.pointee.flags.contains(.dead), !connection.pointee.flags.contains(.touched) else { continue }
      table.bury(connection)
      self.connection = nil
    }
  }

  mutating func endAll(_ closed: (ConnectionPointer) -> Void) -> Int { table.free(closed) }
}
