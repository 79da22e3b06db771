// Topologies that cannot be measured, or not well. They are reported before any server starts.
import BenchDrivers

extension Topology {
  /// Why the choice selects no member. Nil if it selects one.
  func problem(with choice: MemberChoice) -> String? {
    if choice == .follower, members == 1 { return "follower needs more than 1 member" }
    guard case .site(let site) = choice, !has(site) else { return nil }
    let names = sites.indices.map { "\(Site($0))" }
    let known =
      sites.count == 1
      ? "only the site a; a sum such as 2+1 has more"
      : "the sites " + names.dropLast().joined(separator: ", ") + " and " + names[sites.count - 1]
    return "names the site \(site), but 'members: \(Self.sum(sites))' has \(known)"
  }
}

extension Setup<ServerName> {
  /// `variants` are those of one configuration. A delay may have no effect on some, as with `members: [1, 3]`.
  static func checkTopologies(_ variants: [Setup], _ settings: Settings) throws {
    for variant in variants { try variant.checkTopology(settings) }
    let topologies = variants.map(\.server.topology)
    if topologies.contains(where: { $0.rtt != .none }), topologies.allSatisfy({ $0.members == 1 }) {
      let remedy = variants[0].base.isEtcdCompatible ? "set 'members' to 3 or more" : "it needs needletail or etcd"
      throw settings.error("rtt", "is the round trip between members, but '\(variants[0].label)' has one: \(remedy)")
    }
    if topologies.contains(where: { $0.rtt.withinSite != $0.rtt.betweenSites }),
      topologies.allSatisfy({ $0.sites.count == 1 })
    {
      throw settings.error(
        "rtt", "has a time between sites, but there is one site: write 'members' as a sum such as 2+1")
    }
  }

  private func checkTopology(_ settings: Settings) throws {
    let topology = server.topology
    for (name, choice) in [("leader", .site(topology.leaderSite)), ("endpoint", server.endpoint)] {
      if let problem = topology.problem(with: choice) { throw settings.error(name, problem) }
    }
    // A pre-vote and a vote must both fit into one timeout.
    guard let timeout = electionTimeout_ms, 2 * longestRoundTrip_ms > timeout else { return }
    throw settings.error("rtt", "is too long to elect a leader within \(timeoutAdvice)")
  }

  private var longestRoundTrip_ms: Double { Double(server.topology.delays.longest) / 1e6 }

  /// The default of Needletail and of etcd. Nil if a file may set it.
  private var electionTimeout_ms: Double? {
    value(ofFlag: "config-file") != nil ? nil : Double(value(ofFlag: "election-timeout") ?? "1000")
  }

  private var timeoutAdvice: String {
    let heartbeat = Int(longestRoundTrip_ms.rounded(.up))
    return "the election timeout of \(JSONLine.figure(electionTimeout_ms ?? 0)) ms. The timeout should be ten round "
      + "trips: give '\(label)' the flags --election-timeout \(10 * heartbeat) --heartbeat-interval \(heartbeat)"
  }

  fileprivate var timeoutWarning: String? {
    guard let timeout = electionTimeout_ms, 10 * longestRoundTrip_ms > timeout else { return nil }
    return "a round trip of \(JSONLine.figure(longestRoundTrip_ms)) ms is long for \(timeoutAdvice)"
  }
}

extension Matrix {
  func checkBackgroundEndpoints(_ load: Load) throws {
    for endpoint in load.backgrounds.joined().compactMap(\.endpoint) {
      for setup in servers {
        let problem =
          setup.server.isTarget
          ? "cannot select a member of a target" : setup.server.topology.problem(with: endpoint)
        guard let problem else { continue }
        throw BenchError("\(load.backgroundPlace) does not suit '\(setup.label)': its endpoint \(problem)")
      }
    }
  }

  mutating func warnAboutTopologies() {
    var seen: Set<[String]> = []
    for setup in servers where seen.insert(["\(setup.server.topology.delays)"] + setup.words).inserted {
      if let warning = setup.timeoutWarning { warnings.append(warning) }
    }
    let topologies = servers.map(\.server.topology)
    if topologies.contains(where: \.isPlaced), !topologies.contains(where: \.hasDelay) {
      warnings.append("the sites have no distance between them: add 'rtt', such as 1ms/60ms")
    }
    // A request may wait for two round trips. Too few slots would look like a saturated server.
    let wait = 2 * Double(servers.map(\.server.topology.delays.longest).max() ?? 0) / 1e9
    for load in loads where load.isOpen {
      let slots = (load.connections.min() ?? 1) * (load.depth?.min() ?? 16)
      guard let rate = load.rates?.max(), rate * wait > Double(slots) else { continue }
      warnings.append(
        (load.line.map { "line \($0): " } ?? "") + "\(grouped(JSONLine.figure(rate))) requests/s can need "
          + "\(grouped(JSONLine.figure((rate * wait).rounded(.up)))) in flight with this 'rtt', but the load allows "
          + "\(grouped("\(slots)")): raise its connections or their depth")
    }
  }
}
