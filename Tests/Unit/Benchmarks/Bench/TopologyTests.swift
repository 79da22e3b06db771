// Topologies, the placement of members, and the relay's delay line, without sockets.
import Testing

@testable import BenchDrivers

struct TopologyTests {
  private func topology(_ members: String, _ rtt: String = "0", leader: String? = nil) throws -> Topology {
    var topology = Topology()
    (topology.sites, topology.rtt) = (try #require(Topology.sites(members)), try #require(RoundTrips(rtt)))
    topology.leader = leader.flatMap(Site.init(name:))
    return topology
  }

  @Test(arguments: ["", "0", "8", "2+", "+2", "2+0", "4+4", "2+x", "2,1", "1.5+1.5"])
  func aSumMustHaveOneToSevenMembers(_ text: String) { #expect(Topology.sites(text) == nil) }

  @Test(arguments: ["", "20", "1ms/", "/1ms", "1/60ms", "1ms/2ms/3ms", "3s", "-1ms", "nan", "1e400ms"])
  func aRoundTripNeedsAUnitAndAtMostTwoTimes(_ text: String) { #expect(RoundTrips(text) == nil) }

  @Test(arguments: [
    ("3", "20ms", "20ms"), ("3", "1ms/60ms", "1ms"), ("2 + 1", "1ms / 60ms", "1ms/60ms"), ("1+1+1", "1ms/60ms", "60ms"),
    ("2+1", "0/0.06s", "0/60ms"), ("3", "250us", "0.25ms"), ("1", "20ms", "0"),
  ])
  func onlyTheRoundTripsOfExistingPairsApply(_ members: String, _ rtt: String, _ delays: String) throws {
    #expect(try topology(members, rtt).delays.description == delays)
  }

  @Test(arguments: [true, false]) func distantMembersGetTheHighOrTheLowIDs(_ high: Bool) throws {
    let ids: [UInt64] = [30, .max, 10, 40, 20]
    let placement = Placement(try topology("2+2+1", leader: "b"), ids: ids, distantHaveHighIDs: high)
    func site(_ number: Int) -> [UInt64] { placement.members(in: Site(number)).map { ids[$0] } }
    #expect(ids[placement.leader] == (high ? 10 : .max))
    // A site's endpoint is its first member, which is a follower.
    #expect([site(1), site(0), site(2)] == (high ? [[20, 10], [30, 40], [.max]] : [[40, .max], [30, 20], [10]]))
  }

  @Test func aLeaderThatIsAloneInItsSiteIsThatSitesEndpoint() throws {
    let placement = Placement(try topology("2+1", leader: "b"), ids: [3, 2, 1], distantHaveHighIDs: true)
    #expect(placement.members(in: Site(1)) == [placement.leader])
  }

  @Test func chunksWaitForTheHandshakeAndKeepTheirOrderWhenTheDelayShrinks() {
    var line = DelayLine(openingAt: 300)
    line.add([1, 2, 3], arrival: 10, delay: 100)
    line.add([4], arrival: 400, delay: 100)
    line.add([], arrival: 410, delay: 1)
    #expect(!line.takesMore)
    var seen: [String] = []
    while let chunk = line.first, !chunk.isEnd {
      seen.append("\(Array(chunk.bytes)) at \(chunk.due)")
      line.remove(min(2, chunk.bytes.count))
    }
    #expect(seen == ["[1, 2, 3] at 300", "[3] at 300", "[4] at 500"] && line.first?.due == 500)
  }

  @Test(arguments: [1, 256 << 10]) func aLineHoldsABoundedAmountAndTakesMoreOnceItHasDelivered(_ size: Int) {
    var (line, count) = (DelayLine(openingAt: 0), 0)
    while line.takesMore {
      line.add([UInt8](repeating: 0, count: size), arrival: 0, delay: 1)
      count += 1
    }
    #expect(count * max(size, 100) <= DelayLine.bytesMax + size)
    line.remove(size)
    #expect(line.takesMore)
  }

  @Test(arguments: [([40, 50, 60, 75], false), ([40, 60, 80, 100], true)] as [([UInt64], Bool)])
  func aRiseWithinTheSpreadOfRoundTripsIsNoBacklog(_ lowest: [UInt64], _ isGrowing: Bool) {
    var trend = BacklogTrend(length: 400, spread: 40)
    for (quarter, latency) in lowest.enumerated() { trend.record(due: 100 * UInt64(quarter), latency: latency) }
    #expect(trend.isGrowing == isGrowing)
  }

  @Test(arguments: [(0, false), (49_000, false), (51_000, true)])
  func theRelayIsLateIfItAddsOverATenthOfTheDelay(_ lateness: UInt64, _ isLate: Bool) {
    var timing = RelayTiming()
    timing.withinSite = RelayTiming.Link(asked: 1_000_000, deliveries: 10, late: 10 * lateness)
    timing.betweenSites.asked = 60_000_000
    #expect(timing.isLate == isLate && timing.withinSite.measured == Double(1_000_000 + 2 * lateness))
  }
}
