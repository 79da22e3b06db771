import TestSupport
import Testing

@testable import NeedletailTransport

struct RingPolicyTests {
  /// The features of Linux 6.1, 6.12, 6.14 and 6.15.
  @Test(arguments: [(0x1FFF as UInt32, false), (0xFFFF, false), (0x1FFFF, false), (0x3FFFF, true)])
  func autoModePicksIOUringOnlyOnKernelsThatCanKeepItsWaitsOutOfTheIOWaitStatistic(features: UInt32, isAccepted: Bool) {
    #expect(ReactorKind.auto.accepts(ringFeatures: features) == isAccepted)
    #expect(ReactorKind.ioUring.accepts(ringFeatures: features))
  }

  @Test(.needsIOUring) func anAutoModeReactorUsesIOUringIfTheKernelsFeaturesQualifyAndOtherwiseEpoll() throws {
    let server = try EchoServer(.auto)
    defer { server.stop() }
    let isAccepted = ReactorKind.auto.accepts(ringFeatures: ioUringFeatures ?? 0)
    #expect(server.kinds == [isAccepted ? "io_uring" : "epoll (io_uring counts idle time as iowait before Linux 6.15)"])
  }

  @Test func theReceiveBuffersOfAllIOUringInstancesTotalAtMost16MiB() {
    for reactors in 1...64 {
      let buffers = ReceiveBuffers(reactors: reactors)
      #expect(reactors * Int(buffers.count * buffers.size) <= 16 << 20)
      #expect(buffers.count.nonzeroBitCount == 1 && buffers.count >= 128 && buffers.size >= 2048)
    }
    #expect(ReceiveBuffers(reactors: 4).size == 8192)
  }

  @Test(.needsIOUring) func aRequestLargerThanTheIOUringReceiveBuffersArrivesIntact() throws {
    let server = try EchoServer(.ioUring, reactors: 17)
    defer { server.stop() }
    // Before connecting, because the server closes a connection that sends nothing for five seconds.
    let large = request("E", [UInt8](count: 1_000_000) { $0 % 251 })
    let socket = try PlainSocket(server)
    try socket.send(large)
    let isWhole = try socket.receive(exactly: large.count) == large
    #expect(isWhole)
  }
}
