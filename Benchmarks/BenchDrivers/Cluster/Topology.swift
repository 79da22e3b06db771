// Where the members of a cluster are, and how far apart. No I/O.
import Foundation

/// A group of members that are close to each other. Sites are named `a`, `b`, `c` and so on.
package struct Site: Hashable, Sendable, CustomStringConvertible {
  package let number: Int

  package init(_ number: Int) { self.number = number }

  package init?(name: String) {
    guard name.utf8.count == 1, let letter = name.utf8.first, (97...122).contains(letter) else { return nil }
    number = Int(letter) - 97
  }

  package var description: String { String(UnicodeScalar(UInt8(97 + number))) }
}

/// The members that a load's connections go to.
package enum MemberChoice: Hashable, Sendable, CustomStringConvertible {
  case leader, follower, all
  /// A follower in that site, or the leader if it is alone there.
  case site(Site)

  package static let expected = "leader, follower, all, or a site such as a"

  package init?(_ text: String) {
    let named = [Self.leader, .follower, .all].first { $0.description == text }
    guard let choice = named ?? Site(name: text).map(Self.site) else { return nil }
    self = choice
  }

  package var description: String {
    switch self {
    case .leader: "leader"
    case .follower: "follower"
    case .all: "all"
    case .site(let site): site.description
    }
  }

  /// `the leader` or `site b`
  package var title: String {
    switch self {
    case .leader: "the leader"
    case .follower: "a follower"
    case .all: "all members"
    case .site(let site): "site \(site)"
    }
  }
}

/// The round-trip times between members, in nanoseconds.
package struct RoundTrips: Hashable, Sendable, CustomStringConvertible {
  package static let none = RoundTrips(withinSite: 0, betweenSites: 0)
  package static let expected =
    "a time with its unit, up to 2s, such as 20ms; or 1ms/60ms for within a site and, no shorter, between sites"

  package let withinSite: UInt64
  package let betweenSites: UInt64

  init(withinSite: UInt64, betweenSites: UInt64) { (self.withinSite, self.betweenSites) = (withinSite, betweenSites) }

  package var longest: UInt64 { betweenSites }

  /// `20ms` or `1ms/60ms`
  package init?(_ text: String) {
    let times = text.components(separatedBy: "/").map { Self.time($0.trimmingCharacters(in: .whitespaces)) }
    guard times.count <= 2, let within = times[0], let between = times[times.count - 1], within <= between else {
      return nil
    }
    self.init(withinSite: within, betweenSites: between)
  }

  private static func time(_ text: String) -> UInt64? {
    if ["0", "0us", "0ms", "0s"].contains(text) { return 0 }
    return LatencyLimit.seconds(text).flatMap { $0 <= 2 ? UInt64(($0 * 1e9).rounded()) : nil }
  }

  package var description: String {
    (withinSite == betweenSites ? [withinSite] : [withinSite, betweenSites]).map(Self.text).joined(separator: "/")
  }

  private static func text(_ time: UInt64) -> String { time == 0 ? "0" : Metric.digits(Double(time) / 1e6) + "ms" }
}

package struct Topology: Hashable, Sendable {
  package static let membersMax = 7

  /// The number of members in each site.
  package var sites = [1]
  /// As it was given. `delays` has the times that apply.
  package var rtt = RoundTrips.none
  /// Nil for the first site.
  package var leader: Site?

  package init() {}

  /// `3` or `2+1`
  package static func sites(_ text: String) -> [Int]? {
    let parts = text.components(separatedBy: "+").map { $0.trimmingCharacters(in: .whitespaces) }
    let counts = parts.compactMap { parseCount($0, 1...membersMax) }
    return counts.count == parts.count && counts.reduce(0, +) <= membersMax ? counts : nil
  }

  package static func sum(_ sites: [Int]) -> String { sites.map(String.init).joined(separator: "+") }

  package var members: Int { sites.reduce(0, +) }
  package var leaderSite: Site { leader ?? Site(0) }

  /// The round trips of the pairs of members that exist.
  package var delays: RoundTrips {
    if members == 1 { return .none }
    let between = sites.count > 1 ? rtt.betweenSites : rtt.withinSite
    return RoundTrips(withinSite: members > sites.count ? rtt.withinSite : between, betweenSites: between)
  }

  package var hasDelay: Bool { delays != .none }

  /// Whether it matters which member is where. The benchmark then chooses the leader.
  package var isPlaced: Bool { hasDelay || sites.count > 1 }

  package func has(_ site: Site) -> Bool { site.number < sites.count }

  /// `2+1 members, rtt 1ms/60ms, leader in site a`
  package var summary: String {
    "\(Self.sum(sites)) members" + (hasDelay ? ", rtt \(delays)" : "")
      + (sites.count > 1 ? ", leader in site \(leaderSite)" : "")
  }
}

/// Gives each member a site, and chooses the leader. A member is known by its index.
struct Placement: Equatable {
  /// The site of each member.
  let sites: [Site]
  /// The leader, the followers in its site, and then the members of the other sites.
  let order: [Int]
  let distantHaveHighIDs: Bool

  /// Servers break ties between members by ID, so a fixed order could hide a bad choice of member, or always show it.
  init(_ topology: Topology, ids: [UInt64], distantHaveHighIDs: Bool) {
    precondition(ids.count == topology.members && topology.has(topology.leaderSite))
    let all = topology.sites.enumerated().flatMap { repeatElement(Site($0), count: $1) }
    let places = all.filter { $0 == topology.leaderSite } + all.filter { $0 != topology.leaderSite }
    let order = ids.indices.sorted { distantHaveHighIDs ? ids[$0] < ids[$1] : ids[$0] > ids[$1] }
    sites = zip(order, places).sorted { $0.0 < $1.0 }.map(\.1)
    (self.order, self.distantHaveHighIDs) = (order, distantHaveHighIDs)
  }

  var leader: Int { order[0] }

  /// The followers come before the leader.
  func members(in site: Site) -> [Int] { (order.dropFirst() + [leader]).filter { sites[$0] == site } }
}
