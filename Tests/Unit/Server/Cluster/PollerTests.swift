// The events that wake the consensus thread.
import CNeedletail
import Glibc
import Testing

@testable import NeedletailServer

struct PollerTests {
  /// A WAL write may be reaped before its signal is seen. That signal must not keep the thread awake.
  @Test func anEventFDSignalWakesThePollerExactlyOnce() throws {
    let signal = nt_eventfd()
    defer { close(signal) }
    let poller = try Poller(signals: [signal])
    for _ in 0..<3 {
      #expect(poller.wait(atMost_ms: 0).isEmpty)
      nt_eventfd_signal(signal)
      #expect(poller.wait(atMost_ms: 0).map { $0.data.u64 } == [Poller.signal])
    }
  }

  @Test func thePollerReportsASocketOnlyWhileReadyAndRegistered() throws {
    var pair: [Int32] = [0, 0]
    try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &pair) == 0)
    defer { for end in pair { close(end) } }
    let poller = try Poller(signals: [])
    #expect(poller.add(pair[0], tag: 7) && poller.wait(atMost_ms: 0).isEmpty)
    #expect(poller.set(pair[0], tag: 7, awaitsRoom: true) && poller.wait(atMost_ms: 0).count == 1)
    #expect(poller.set(pair[0], tag: 7, awaitsRoom: false) && poller.wait(atMost_ms: 0).isEmpty)
    #expect(write(pair[1], "x", 1) == 1)
    for _ in 0..<2 { #expect(poller.wait(atMost_ms: 0).map { $0.data.u64 } == [7]) }
    poller.remove(pair[0])
    #expect(poller.wait(atMost_ms: 0).isEmpty)
  }
}
