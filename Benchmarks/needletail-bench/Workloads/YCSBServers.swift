// YCSB on a server: a connection for each client, which waits for every answer before it asks again. One thread drives them all.
import CNeedletail
import Glibc
import NeedletailTransport

extension YCSBTarget {
  static func server(_ process: ServerProcess, pinned: String) -> YCSBTarget {
    func drive(_ clients: [() -> YCSBOperation?]) throws -> YCSBPart {
      do {
        return switch process.name.face {
        case "native": try YCSBConnections<NativeWire>(process.access, clients).run()
        case "grpc": try YCSBConnections<GRPCWire>(process.access, clients).run()
        default: try YCSBConnections<RedisWire>(process.access, clients).run()
        }
      } catch {
        throw BenchError("\(process.label): \(error)\n\(process.lastWords)")
      }
    }
    return YCSBTarget(
      label: process.label, kind: "server", name: process.name.rawValue,
      configuration: process.name.configuration + (process.access.tls == nil ? "; " : "; TLS; ") + pinned,
      canScan: !process.name.isRedis,
      load: { records, numbers in _ = try drive(loading(records, numbers)) },
      run: { run in
        let before = try process.processorNanoseconds()
        let share = run.operations / run.clients.count
        let part = try drive(run.clients.map { asking($0, share) })
        var result = YCSBResult([part])
        result.serverNanoseconds = try process.processorNanoseconds() - before
        return result
      },
      close: { process.stop() },
      reads: !process.name.isEtcdCompatible ? nil : process.access.isSerializable ? "serializable" : "linearizable")
  }

  /// Many at a time: a server's puts wait for the disk together.
  private static func loading(_ records: YCSBRecords, _ numbers: Range<UInt64>) -> [() -> YCSBOperation?] {
    numbers.prefix(256).map { first in
      var number = first
      return {
        guard number < numbers.upperBound else { return nil }
        defer { number += 256 }
        return YCSBOperation(step: .insert, id: records.id(number))
      }
    }
  }

  private static func asking(_ client: YCSBClient, _ operations: Int) -> () -> YCSBOperation? {
    var (client, left) = (client, operations)
    return {
      guard left > 0 else { return nil }
      left -= 1
      return client.next()
    }
  }
}

private final class YCSBConnections<Wire: ServerWire> {
  private final class Client {
    var connection: ServerConnection<Wire>
    let next: () -> YCSBOperation?
    var operation = YCSBOperation(step: .read, id: 0)
    var since: UInt64 = 0
    /// The second half of a read-modify-write.
    var isWritingBack = false
    var inserted = 0

    init(_ access: ServerAccess, _ next: @escaping () -> YCSBOperation?) throws {
      connection = try ServerConnection(access, access.addresses[0], depth: 1)
      self.next = next
    }

    /// False when there is nothing left to do.
    func begin(at time: UInt64) -> Bool {
      guard let operation = next() else { return false }
      (self.operation, since, isWritingBack) = (operation, time, false)
      if operation.step == .insert { inserted += 1 }
      ask(ServerOperation(operation))
      return true
    }

    func ask(_ operation: ServerOperation) {
      connection.wire.write(operation, slot: 0, to: &connection.channel.output)
    }

    /// Only one request is in flight, so waiting for the socket cannot block a response.
    func flush() throws { repeat { try connection.channel.flush() } while connection.channel.hasUnsent }
  }

  private let clients: [Client]
  private let poll: Int32
  private var part = YCSBPart()

  init(_ access: ServerAccess, _ operations: [() -> YCSBOperation?]) throws {
    poll = epoll_create1(Int32(EPOLL_CLOEXEC))
    guard poll >= 0 else { throw BenchError("epoll_create1: \(String(cString: strerror(errno)))") }
    clients = try operations.map { try Client(access, $0) }
    for (number, client) in clients.enumerated() {
      var event = epoll_event(events: EPOLLIN.rawValue, data: epoll_data_t(u64: UInt64(number)))
      guard epoll_ctl(poll, EPOLL_CTL_ADD, client.connection.channel.socket, &event) == 0 else {
        throw BenchError("epoll_ctl: \(String(cString: strerror(errno)))")
      }
    }
  }

  deinit { close(poll) }

  func run() throws -> YCSBPart {
    let started = nanoseconds()
    var active = 0
    for client in clients {
      if client.begin(at: nanoseconds()) { active += 1 }
      try client.flush()
    }
    var events = [epoll_event](repeating: epoll_event(), count: clients.count)
    while active > 0 {
      let ready = epoll_wait(poll, &events, Int32(events.count), 60_000)
      if ready == 0 { throw BenchError("no response for 60 s") }
      if ready < 0, errno != EINTR { throw BenchError("epoll_wait: \(String(cString: strerror(errno)))") }
      for event in events.prefix(max(0, Int(ready))) where try !serve(clients[Int(event.data.u64)]) { active -= 1 }
    }
    part.nanoseconds = nanoseconds() &- started
    part.timed = part.operations
    part.inserted = clients.map(\.inserted).min() ?? 0
    return part
  }

  /// Takes what has come, and asks for the next. False when the client has ended.
  private func serve(_ client: Client) throws -> Bool {
    guard try client.connection.channel.receive() else { throw BenchError("the server closed a connection") }
    var goesOn = true
    while let answer = try client.connection.nextAnswer() {
      guard answer.status == 0 else { throw answer.failure }
      goesOn = try take(answer, client)
    }
    try client.flush()
    return goesOn
  }

  private func take(_ answer: Answer, _ client: Client) throws -> Bool {
    let step = client.operation.step
    if step == .scan {
      part.checksum &+= try Self.digest(pairs: answer.body)
    } else if step == .read || step == .readModifyWrite, !client.isWritingBack {
      let value = Wire.self == RedisWire.self ? answer.body : try rangedValue(of: answer.body)
      guard value.count == Record.valueLength, let start = value.baseAddress else {
        throw BenchError("a record is missing")
      }
      part.checksum &+= Record.digest(start, value.count)
      if step == .readModifyWrite {
        client.isWritingBack = true
        client.ask(ServerOperation(test: .put, id: client.operation.id))
        return true
      }
    }
    let now = nanoseconds()
    part.record(step, now &- client.since)
    part.operations += 1
    return client.begin(at: now)
  }

  /// The same sum that an engine's scan gives.
  private static func digest(pairs message: UnsafeRawBufferPointer) throws -> UInt64 {
    var sum: UInt64 = 0
    try forEachPair(of: message) { key, value in
      if let start = key.baseAddress { sum &+= Record.digest(key: start, key.count) }
      if let start = value.baseAddress { sum &+= Record.digest(start, value.count) }
      return true
    }
    return sum
  }
}
