// The links between machines: their latency and their faults. Links are directed, so a partition may be one-way.
// Connections run over them, and keep their bytes in order.

package struct SimulatedNetwork {
  package struct Link: Hashable {
    let from: Int
    let to: Int

    package init(from: Int, to: Int) { (self.from, self.to) = (from, to) }
  }

  /// The one-way latency of every link. It is a property of the deployment, so healing keeps it.
  package var latency_ns: Int64 = 0
  private var cut: Set<Link> = []
  /// The time until which each link carries nothing.
  private var stalled: [Link: Int64] = [:]
  /// New connections fail, as behind a firewall. Those in the other direction work.
  private var undialable: Set<Link> = []
  private var bandwidths: [Link: Int] = [:]
  private var random: SimulatedRandom

  package init(random: SimulatedRandom) { self.random = random }

  /// A packet's delay. Occasionally the jitter is ten times as large.
  package mutating func delay_ns() -> Int64 {
    latency_ns + random.between(100_000...2_000_000) * (random.chance(perMille: 20) ? 10 : 1)
  }

  package func carries(_ link: Link, now_ns: Int64) -> Bool { !cut.contains(link) && stalled[link] ?? 0 <= now_ns }

  package func canDial(_ link: Link, now_ns: Int64) -> Bool {
    !undialable.contains(link) && carries(link, now_ns: now_ns)
      && carries(Link(from: link.to, to: link.from), now_ns: now_ns)
  }

  /// The bandwidth limit of each connection on the link. Nil if there is none.
  package func bytesPerSecond(_ link: Link) -> Int? { bandwidths[link] }

  // MARK: Faults

  /// Nothing passes from `side` to `others`. Unless `isOneWay`, nothing passes back either.
  package mutating func partition(_ side: [Int], from others: [Int], isOneWay: Bool) {
    for from in side {
      for to in others {
        cut.insert(Link(from: from, to: to))
        if !isOneWay { cut.insert(Link(from: to, to: from)) }
      }
    }
  }

  package mutating func stall(_ link: Link, until_ns: Int64) { stalled[link] = until_ns }

  package mutating func blockDialing(_ link: Link) { undialable.insert(link) }

  package mutating func limit(_ link: Link, bytesPerSecond: Int) { bandwidths[link] = bytesPerSecond }

  package mutating func heal() { (cut, stalled, undialable, bandwidths) = ([], [:], [], [:]) }
}
