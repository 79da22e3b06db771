// The relay on real sockets. This process plays every member.
import CNeedletail
import Glibc
import Testing

@testable import BenchDrivers

struct RelayTests {
  /// A connection from member 0 to member 1 through a relay.
  private final class Rig {
    let relay: Relay
    private let listener: Int32
    var sockets: [Int32] = []

    init(rtt: String, dialerIsMember: Bool = true) throws {
      listener = try listenOnLoopback(port: 0)
      let port = UInt16(nt_local_port(listener))
      relay = try Relay(to: [port, port], rtt: try #require(RoundTrips(rtt)))
      if dialerIsMember { relay.register(member: 0, process: getpid()) }
      relay.place([Site(0), Site(1)])
      sockets = [try connectToLoopback(port: relay.ports[1]), nt_accept(listener)]
    }

    deinit {
      relay.stop()
      for socket in sockets + [listener] { close(socket) }
    }

    func send(_ bytes: [UInt8], from side: Int) {
      #expect(bytes.withUnsafeBytes { write(sockets[side], $0.baseAddress, $0.count) } == bytes.count)
    }

    /// Fewer bytes only at the end of the connection.
    func receive(_ count: Int, at side: Int) -> [UInt8] {
      [UInt8](unsafeUninitializedCapacity: count) { buffer, received in
        while received < count, let start = buffer.baseAddress,
          case let more = read(sockets[side], start + received, count - received), more > 0
        {
          received += more
        }
      }
    }
  }

  @Test func anExchangeTakesAtLeastTheRoundTripBetweenTheSites() throws {
    let rig = try Rig(rtt: "1us/40ms")
    // The first exchange also waits for the handshake.
    for number: UInt8 in 0..<3 {
      let start = nanoseconds()
      for side in 0..<2 {
        rig.send([number], from: side)
        #expect(rig.receive(1, at: 1 - side) == [number])
      }
      // The kernel's timestamps come from another clock, which is read a moment apart.
      #expect(nanoseconds() - start >= 39_000_000)
    }
    let timing = rig.relay.takeTiming()
    #expect(timing.betweenSites.deliveries == 6 && timing.betweenSites.measured >= 40e6)
    #expect(timing.withinSite.deliveries == 0 && rig.relay.takeTiming().betweenSites.deliveries == 0)
  }

  @Test func moreBytesThanTheRelayHoldsArriveInOrderAndBeforeTheEnd() throws {
    let rig = try Rig(rtt: "10ms")
    let block = (0..<1_000_003).map { UInt8(truncatingIfNeeded: $0 % 251) }
    let count = 2 * DelayLine.bytesMax / block.count
    let intact = try onThreads(2) { side in
      guard side == 0 else { return (0..<count).count { _ in rig.receive(block.count, at: 1) == block } }
      for _ in 0..<count { rig.send(block, from: 0) }
      return Int(shutdown(rig.sockets[0], Int32(SHUT_WR)))
    }
    #expect(intact == [0, count] && rig.receive(1, at: 1).isEmpty)
  }

  @Test func aConnectionFromAnotherProcessThanAMemberIsClosed() throws {
    let rig = try Rig(rtt: "10ms", dialerIsMember: false)
    #expect(rig.receive(1, at: 0).isEmpty && rig.relay.hasMetStrangers)
  }

  @Test func bothWaysOfFindingASocketGiveItsInode() throws {
    let rig = try Rig(rtt: "10ms")
    var status = stat()
    fstat(rig.sockets[0], &status)
    let (source, destination) = (UInt16(nt_local_port(rig.sockets[0])), rig.relay.ports[1])
    // The table can skip a socket while other processes open theirs.
    #expect((0..<10).contains { _ in SocketOwner.listedInode(from: source, to: destination) == "\(status.st_ino)" })
    // Some kernels are built without socket diagnostics.
    #expect(SocketOwner.diagnosedInode(from: source, to: destination).map { ino_t($0) == status.st_ino } != false)
  }

  @Test func aDescendantsSocketBelongsToItsMember() throws {
    let rig = try Rig(rtt: "10ms")
    let inode = try #require(SocketOwner.inode(from: UInt16(nt_local_port(rig.sockets[0])), to: rig.relay.ports[1]))
    #expect(SocketOwner.index(ofOwner: inode, among: [0, getppid()]) == 1)
  }
}
