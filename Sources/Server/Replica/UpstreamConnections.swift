// A replica's two gRPC connections to its upstream. They turn effects into calls, and responses into events.
import Glibc
import NeedletailClient
import NeedletailMember
import NeedletailMessages
import NeedletailThreads

/// Used only by the upstream thread.
final class UpstreamConnections {
  private let setup: ReplicaSetup
  private let signal: Signal
  /// In the order of `UpstreamLine`. Empty while disconnected.
  private var lines: [UpstreamConnection] = []
  /// By endpoint. A dial that outlasts its attempt serves the next one, so that a slow resolver cannot prevent all.
  private var dials: [Int: UpstreamDial] = [:]
  private var awaitedDial: Int?
  private var hasReportedOpen = false
  private var events: [ReplicaEvent] = []
  var areEventsPaused = false

  init(_ setup: ReplicaSetup, _ signal: Signal) { (self.setup, self.signal) = (setup, signal) }

  func connect(endpoint index: Int) {
    awaitedDial = index
    if dials[index] == nil { dials[index] = UpstreamDial(setup, endpoint: index, signal) }
  }

  func disconnect() { (lines, awaitedDial, hasReportedOpen, events, areEventsPaused) = ([], nil, false, [], false) }

  private func takeDialed() {
    guard let index = awaitedDial, let result = dials[index]?.take() else { return }
    (dials[index], awaitedDial) = (nil, nil)
    do { lines = try result.get().map(UpstreamConnection.init) } catch { events.append(.closed(why: "\(error)")) }
  }

  func useToken(_ token: String) {
    for line in lines { _ = line.connection.submit(.credential, CredentialRequest(token)) }
  }

  func send(_ call: UpstreamCall, _ rpc: RPC, _ body: [UInt8]) { line(of: call)?.send(call, rpc, body) }

  func cancel(_ call: UpstreamCall) { line(of: call)?.cancel(call) }

  private func line(of call: UpstreamCall) -> UpstreamConnection? { lines.isEmpty ? nil : lines[call.line.rawValue] }

  /// Sends what is queued, and waits for a connection, for the signal or for the timeout. Returns the events.
  func exchange(timeout_ms: Int32) -> [ReplicaEvent] {
    takeDialed()
    // Sending first saves a call of `poll`, because the socket nearly always has room.
    for line in UpstreamLine.allCases where hasReportedOpen && isPolled(line) { advance(line, 0) }
    var polled = [pollfd(fd: signal.descriptor, events: Int16(POLLIN), revents: 0)]
    for line in UpstreamLine.allCases {
      let connection = isPolled(line) ? lines[line.rawValue].connection : nil
      polled.append(pollfd(fd: connection?.descriptor ?? -1, events: connection?.pollEvents ?? 0, revents: 0))
    }
    _ = poll(&polled, nfds_t(polled.count), events.isEmpty ? timeout_ms : 0)
    if polled[0].revents != 0 { signal.clear() }
    for (line, entry) in zip(UpstreamLine.allCases, polled.dropFirst()) where entry.revents != 0 && isPolled(line) {
      if entry.revents & Int16(POLLIN) != 0 { events.append(.heard(line)) }
      advance(line, entry.revents)
    }
    if !hasReportedOpen, !lines.isEmpty, lines.allSatisfy(\.connection.isReady) {
      hasReportedOpen = true
      events.append(.connected)
    }
    defer { events = [] }
    return events
  }

  private func isPolled(_ line: UpstreamLine) -> Bool { !lines.isEmpty && !(line == .events && areEventsPaused) }

  private func advance(_ line: UpstreamLine, _ pollEvents: Int16) {
    do { try lines[line.rawValue].advance(pollEvents, into: &events) } catch {
      events.append(.closed(why: "\(error)"))
      lines = []
    }
  }
}

/// Opens both connections on a thread of its own, because name resolution blocks. Sendable: the lock hands them over.
private final class UpstreamDial: @unchecked Sendable {
  private let monitor = Monitor()
  private var result: Result<[ClientConnection], any Error>?

  init(_ setup: ReplicaSetup, endpoint index: Int, _ signal: Signal) {
    do {
      try Thread("upstream-dial") {
        let result = Result {
          let endpoint = try setup.endpoint(index)
          return try UpstreamLine.allCases.map { _ in try ClientConnection(to: endpoint) }
        }
        self.monitor.locked { self.result = result }
        signal.send()
      }.detach()
    } catch {
      result = .failure(error)
    }
  }

  func take() -> Result<[ClientConnection], any Error>? { monitor.locked { result.take() } }
}

/// One connection, and the streams of its calls.
private final class UpstreamConnection {
  let connection: ClientConnection
  private var calls: [UInt32: UpstreamCall] = [:]
  private var streams: [UpstreamCall: (number: UInt32, method: Method)] = [:]

  init(_ connection: ClientConnection) { self.connection = connection }

  func send(_ call: UpstreamCall, _ rpc: RPC, _ body: [UInt8]) {
    guard let method = Method(rawValue: rpc.methodNumber) else { preconditionFailure("\(rpc) has no frame") }
    let number = body.withUnsafeBytes {
      rpc == .watch ? connection.openStream(method, $0) : connection.submit(method, encoded: $0)
    }
    (calls[number], streams[call]) = (call, (number, method))
  }

  func cancel(_ call: UpstreamCall) {
    guard let (number, method) = streams.removeValue(forKey: call) else { return }
    calls[number] = nil
    connection.endStream(number, method)
  }

  func advance(_ pollEvents: Int16, into events: inout [ReplicaEvent]) throws(ClientError) {
    var failure: ClientError?
    do { try connection.advance(pollEvents) } catch { failure = error }
    // Responses that arrived before a failure are valid.
    while let frame = try connection.next() {
      guard let call = calls[frame.stream] else { continue }
      var error = frame.error
      if frame.isEndOfStream {
        if streams[call]?.method == .watch { error = error ?? StatusError(.unavailable, "the watch has ended") }
        (calls[frame.stream], streams[call]) = (nil, nil)
      }
      events.append(.response(call, error.map { .failure($0) } ?? .success([UInt8](frame.body))))
    }
    if let failure { throw failure }
  }
}
