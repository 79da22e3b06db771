// When a client must assume that its lease has expired.

import FakeServer
import Glibc
import NeedletailClient
import NeedletailTransport
import Synchronization
import Testing

@Suite struct LeaseKeeperTests {
  @Test func aLateResponseDoesNotExtendALeaseBeyondTheServersExpiry() throws {
    final class Renewal: Sendable { let received = Mutex(Instant.never) }
    let (server, renewal) = (try FakeServer(), Renewal())
    defer { server.stop() }
    server.onRequest { request in
      guard request.method == .leaseKeepAlive else { return .serve }
      renewal.received.withLock { $0 = min($0, .now) }
      usleep(20_000)
      var (response, out) = (LeaseResponse(), OutBuffer())
      defer { out.free() }
      (response.id, response.ttl) = (7, 3_600)
      let at = out.openFrame()
      response.encode(to: &out)
      out.closeFrame(
        at: at, rawMethod: Method.leaseKeepAlive.rawValue, flags: FrameFlags.response, stream: request.stream, status: 0
      )
      return .raw([UInt8](out.bytes))
    }
    let client = BlockingClient([server.endpoint], timeout: .seconds(20))
    let keeper = LeaseKeeper(client.dispatcher)
    var isOver = false
    let lease = keeper.keep(7, onResponse: { _ in isOver = true }, ended: { _ in isOver = true })
    while !isOver { client.dispatcher.step(until: keeper.turn()) }
    #expect(lease.ttl == 3_600 && lease.end <= renewal.received.withLock { $0 } + .seconds(3_600))
  }
}
