// A replica's gRPC connections to its upstream. They turn effects into calls, and responses into events.
import Glibc
import NeedletailClient
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

/// Used only by the upstream thread.
final class UpstreamConnections {
  private static let lookup_ms: Int32 = 200

  private let signal: Signal
  private var resolver: UpstreamResolver
  private var open: [UpstreamConnection] = []
  /// The connections that wait for their URL's addresses.
  private var unresolved: [(id: UpstreamConnectionID, endpoint: UpstreamEndpoint, since_ns: UInt64)] = []
  private var events: [ReplicaEvent] = []

  init(_ setup: ReplicaSetup, _ signal: Signal) { (self.signal, resolver) = (signal, UpstreamResolver(setup, signal)) }

  /// Nil if the connection has failed. The core learns that in its next turn.
  subscript(id: UpstreamConnectionID) -> UpstreamConnection? { open.first { $0.id == id } }

  func connect(_ id: UpstreamConnectionID, to endpoint: UpstreamEndpoint) {
    unresolved.append((id, endpoint, monotonicNanoseconds()))
    resolver.begin(url: endpoint.url)
  }

  func close(_ id: UpstreamConnectionID) {
    open.removeAll { $0.id == id }
    unresolved.removeAll { $0.id == id }
  }

  /// A URL with an open connection keeps its addresses if the lookup is slow or fails. A GOAWAY must not make the replica
  /// depend on DNS, which may itself depend on the replica.
  private func addresses(of url: Int) -> Result<UpstreamResolver.Found, any Error>? {
    let result = resolver.take(url: url)
    let due_ns = (unresolved.first { $0.endpoint.url == url }?.since_ns ?? 0) + UInt64(Self.lookup_ms) * 1_000_000
    guard result != nil || monotonicNanoseconds() >= due_ns, open.contains(where: { $0.url == url }) else {
      return result
    }
    return resolver.known[url].map { .success($0) } ?? result
  }

  private func dialResolved() {
    for url in Set(unresolved.map(\.endpoint.url)) {
      guard let result = addresses(of: url) else { continue }
      if let found = try? result.get() { events.append(.resolved(url: url, addresses: found.addresses.map(\.host))) }
      for (id, endpoint, _) in unresolved where endpoint.url == url {
        do {
          let (target, addresses) = try result.get()
          let connection = try ClientConnection(to: target, at: addresses[endpoint.address % addresses.count])
          open.append(UpstreamConnection(id, url: url, connection))
        } catch {
          report(error, on: id)
        }
      }
      unresolved.removeAll { $0.endpoint.url == url }
    }
  }

  /// Sends what is queued, and waits for a connection, for the signal or for the timeout. Returns the events.
  func exchange(timeout_ms: Int32) -> [ReplicaEvent] {
    if !unresolved.isEmpty { dialResolved() }
    // Sending first saves a call of `poll`, because the socket nearly always has room.
    for each in open where each.hasReportedOpen && !each.isPaused { advance(each, 0) }
    let watched = open
    var polled = [pollfd(fd: signal.descriptor, events: Int16(POLLIN), revents: 0)]
    for each in watched {
      polled.append(
        pollfd(fd: each.isPaused ? -1 : each.connection.descriptor, events: each.connection.pollEvents, revents: 0))
    }
    let timeout_ms = unresolved.isEmpty ? timeout_ms : min(timeout_ms < 0 ? .max : timeout_ms, Self.lookup_ms)
    _ = poll(&polled, nfds_t(polled.count), events.isEmpty ? timeout_ms : 0)
    if polled[0].revents != 0 { signal.clear() }
    for (each, entry) in zip(watched, polled.dropFirst()) where entry.revents != 0 {
      if entry.revents & Int16(POLLIN) != 0 { events.append(.heard(each.id)) }
      advance(each, entry.revents)
    }
    defer { events = [] }
    return events
  }

  private func advance(_ connection: UpstreamConnection, _ pollEvents: Int16) {
    do { try connection.advance(pollEvents, into: &events) } catch {
      report(error, on: connection.id)
      close(connection.id)
    }
  }

  /// The description of `unreachable` says that no endpoint can be reached, but only one was tried.
  private func report(_ error: any Error, on id: UpstreamConnectionID) {
    guard case ClientError.unreachable(let why) = error else { return events.append(.closed(id, why: "\(error)")) }
    events.append(.closed(id, why: why))
  }
}

/// One connection, and the streams of its calls.
final class UpstreamConnection {
  fileprivate let id: UpstreamConnectionID
  fileprivate let url: Int
  fileprivate let connection: ClientConnection
  var isPaused = false
  fileprivate private(set) var hasReportedOpen = false
  private var hasReportedDraining = false
  private var calls: [UInt32: UpstreamCall] = [:]
  private var streams: [UpstreamCall: (number: UInt32, method: Method)] = [:]

  init(_ id: UpstreamConnectionID, url: Int, _ connection: ClientConnection) {
    (self.id, self.url, self.connection) = (id, url, connection)
  }

  func useToken(_ token: String) { _ = connection.submit(.credential, CredentialRequest(token)) }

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

  fileprivate func advance(_ pollEvents: Int16, into events: inout [ReplicaEvent]) throws(ClientError) {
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
    if connection.isReady, !exchange(&hasReportedOpen, with: true) { events.append(.connected(id)) }
    if connection.isDraining, !exchange(&hasReportedDraining, with: true) { events.append(.draining(id)) }
    if let failure { throw failure }
  }
}
