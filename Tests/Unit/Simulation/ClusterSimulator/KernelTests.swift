// The simulator's own parts: time, network, and the command codec.
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailSimulator

@Suite struct KernelTests {
  @Test func simulatedEventsRunInOrderOfTimeThenOfInsertion() {
    for seed in 1...50 as ClosedRange<UInt64> {
      var random = SimulatedRandom(seed)
      var queue = EventQueue<Int>()
      var expected: [(time: Int64, number: Int)] = []
      var taken: [Int] = []
      var number = 0
      while number < 300 || !queue.isEmpty {
        if number < 300, random.chance(perMille: 600) {
          let delay = random.between(0...20)
          expected.append((queue.now_ns + delay, number))
          queue.add(number, after: delay)
          number += 1
        } else if let event = queue.next() {
          taken.append(event)
        }
      }
      expected.sort { ($0.time, $0.number) < ($1.time, $1.number) }
      #expect(taken == expected.map(\.number), "seed \(seed)")
      #expect(queue.next() == nil)
    }
  }

  @Test func networkFaultsAffectOnlyTheirLinksAndDirections() {
    var network = SimulatedNetwork(random: SimulatedRandom(1))
    let (out, back) = (SimulatedNetwork.Link(from: 1, to: 2), SimulatedNetwork.Link(from: 2, to: 1))
    func state(at now_ns: Int64 = 0) -> [Bool] {
      [out, back].flatMap { [network.carries($0, now_ns: now_ns), network.canDial($0, now_ns: now_ns)] }
    }
    network.partition([1], from: [2, 3], isOneWay: true)
    #expect(state() == [false, false, true, false])
    network.heal()
    network.partition([1], from: [2, 3], isOneWay: false)
    #expect(state() == [false, false, false, false])
    network.heal()
    network.blockDialing(out)
    #expect(state() == [true, false, true, true])
    network.heal()
    network.stall(out, until_ns: 10)
    #expect(state(at: 9) == [false, false, true, false] && state(at: 10) == [true, true, true, true])
    network.limit(out, bytesPerSecond: 5)
    #expect(network.bytesPerSecond(out) == 5 && network.bytesPerSecond(back) == nil)
    network.latency_ns = 1_000_000_000
    network.heal()
    #expect(network.delay_ns() > 1_000_000_000 && network.bytesPerSecond(out) == nil)
  }

  @Test func theTraceHashDependsOnTheOrderOfEvents() {
    var one = TraceHash()
    var other = TraceHash()
    one.add(1)
    one.add(2)
    other.add(2)
    other.add(1)
    #expect(one != other)
  }
}
