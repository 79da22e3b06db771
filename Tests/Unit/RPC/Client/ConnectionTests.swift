// The low-level connection: batches, reordered responses, full sockets and faulty servers.

import FakeServer
import Foundation
import NeedletailTransport
import TestSupport
import Testing

@testable import NeedletailClient

/// A put request whose bytes live as long as `body` runs.
private func submitPut(_ connection: ClientConnection, _ key: String, _ value: [UInt8]) -> UInt32 {
  let body = PutRequest(key: [UInt8](key.utf8), value: value).encoded()
  return body.withUnsafeBytes { connection.submit(.put, encoded: $0) }
}

private var soon: Instant { Instant.now + .seconds(20) }

@Suite struct ConnectionTests {
  @Test func pipelinedRequestsEachGetOneResponse() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let connection = try ClientConnection.connect(to: server.endpoint, deadline: soon)
    var streams: Set<UInt32> = []
    for at in 0..<2_000 { streams.insert(submitPut(connection, "key\(at)", [1])) }
    #expect(streams.count == 2_000 && connection.inFlight == 2_000)
    try connection.flush(deadline: soon)
    #expect(connection.sentBytes == connection.submittedBytes)
    while !streams.isEmpty {
      let response = try connection.receive(deadline: soon)
      #expect(response.code == .ok && response.isEndOfStream)
      #expect(streams.remove(response.stream) != nil)
    }
    #expect(connection.inFlight == 0)
    #expect(server.contents.count == 2_000)
    #expect(connection.hello?.version == 1)
  }

  @Test func streamIDsSkipOpenStreamsWhenTheyWrapAround() throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { $0.method == .put ? .serve : .ignore }
    let connection = try ClientConnection.connect(to: server.endpoint, deadline: soon)
    let empty = UnsafeRawBufferPointer(start: nil, count: 0)
    let watch = connection.openStream(.watch, empty)
    let finished = submitPut(connection, "key", [])
    let lock = connection.submit(.lock, encoded: empty)
    #expect([watch, finished, lock] == [1, 2, 3])
    #expect(try connection.receive(deadline: soon).stream == finished)

    connection.lastStream = UInt32.max - 1
    let streams = (0..<3).map { _ in submitPut(connection, "key", []) }
    #expect(streams == [UInt32.max, finished, 4])
  }

  @Test func pipelinedResponsesAreReturnedInArrivalOrderNotRequestOrder() throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { _ in .reverse(count: 100) }
    let connection = try ClientConnection.connect(to: server.endpoint, deadline: soon)
    let streams = (0..<100).map { submitPut(connection, "key\($0)", []) }
    // `receive` also sends the submitted requests.
    let answered = try (0..<100).map { _ in try connection.receive(deadline: soon).stream }
    #expect(answered == streams.reversed())
  }

  /// Both sides send more than the socket buffers hold before either reads, so `flush` must receive responses
  /// meanwhile.
  @Test func flushDoesNotDeadlockWhenBothSocketBuffersAreFull() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let connection = try ClientConnection.connect(to: server.endpoint, deadline: soon)
    let big = [UInt8](repeating: 7, count: 1 << 20)
    _ = submitPut(connection, "big", big)
    _ = try connection.receive(deadline: soon)
    let get = RangeRequest(.key(Array("big".utf8))).encoded()
    for _ in 0..<24 {
      _ = submitPut(connection, "other", big)
      _ = get.withUnsafeBytes { connection.submit(.range, encoded: $0) }
    }
    try connection.flush(deadline: soon)
    var bytes = 0
    for _ in 0..<48 {
      let response = try connection.receive(deadline: soon)
      if response.rawMethod == Method.range.rawValue {
        bytes += try RangeResponse(response.body).kvs.reduce(0) { $0 + $1.value.count }
      }
    }
    #expect(bytes == 24 << 20)
  }

  @Test func aClientConnectionCompletesAPutOverAUnixSocket() throws {
    let server = try FakeServer(unixPath: "/tmp/needletail-client-test-\(UUID().uuidString).sock")
    defer { server.stop() }
    let connection = try ClientConnection.connect(to: server.endpoint, deadline: soon)
    _ = submitPut(connection, "a", [1])
    #expect(try connection.receive(deadline: soon).code == .ok)
  }

  @Test func unknownMethodLeavesTheConnectionAlive() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let connection = try ClientConnection.connect(to: server.endpoint, deadline: soon)
    let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
    let stream = connection.submit(.txn, encoded: nothing)
    let response = try connection.receive(deadline: soon)
    #expect(response.stream == stream && response.code == .unimplemented)
    _ = submitPut(connection, "a", [1])
    #expect(try connection.receive(deadline: soon).code == .ok)
  }

  @Test func aClosedPortIsReportedAsUnreachable() throws {
    let server = try FakeServer()
    server.stop()
    do {
      _ = try ClientConnection.connect(to: server.endpoint, deadline: soon)
      Issue.record("connected to a closed port")
    } catch {
      #expect(error == .unreachable("\(server.endpoint): connection refused"))
    }
  }

  @Test func receiveTimesOutOnASilentServer() throws {
    let server = try FakeServer()
    defer { server.stop() }
    server.onRequest { _ in .ignore }
    let connection = try ClientConnection.connect(to: server.endpoint, deadline: soon)
    _ = submitPut(connection, "a", [1])
    do {
      _ = try connection.receive(deadline: Instant.now + .milliseconds(50))
      Issue.record("an answer came from nowhere")
    } catch {
      #expect(error == .deadlineExceeded("waiting for \(server.endpoint)"))
    }
  }

  /// The error that the server sends before it closes reaches the caller.
  @Test func aClientThatSendsAnOversizedRequestGetsTheServersErrorBeforeTheDisconnect() throws {
    let server = try FakeServer()
    defer { server.stop() }
    let connection = try ClientConnection.connect(to: server.endpoint, deadline: soon)
    let tooBig = [UInt8](repeating: 0, count: FrameLimits.requestBodyBytes)
    _ = submitPut(connection, "a", tooBig)
    do {
      while true { _ = try connection.receive(deadline: soon) }
    } catch {
      // The error was sent before any reset. Whichever call detects the close reads the error before it reports the
      // close.
      #expect(error.description.contains("over the limit"), "\(error)")
    }
  }

  @Test(arguments: seeds(2)) func randomResponseBytesGiveAProtocolErrorOrDisconnect(seed: UInt64) throws {
    var state = seed
    for _ in 0..<60 {
      let bytes = (0..<Int(state % 97)).map { _ -> UInt8 in
        state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return UInt8(truncatingIfNeeded: state >> 56)
      }
      state = state &* 6_364_136_223_846_793_005 &+ 1
      let server = try FakeServer()
      defer { server.stop() }
      // Garbage first; the request after it ends the connection.
      server.onRequest { $0.key == Array("a".utf8) ? .raw(bytes) : .hangUp }
      let connection = try ClientConnection.connect(to: server.endpoint, deadline: soon)
      _ = submitPut(connection, "a", [1])
      _ = submitPut(connection, "b", [1])
      do {
        while true { _ = try connection.receive(deadline: soon) }
      } catch {
        switch error {
        case .protocolViolation, .disconnected: break
        default: Issue.record("\(error) for \(bytes)")
        }
      }
    }
  }
}
