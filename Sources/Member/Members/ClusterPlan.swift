// Who founds a cluster, or joins one, as whoever starts a member says it.
import NeedletailMVCC
import NeedletailMessages

/// What a start is told of the cluster.
package struct ClusterPlan: Sendable, Equatable {
  package struct Founder: Sendable, Equatable {
    package var name: String
    package var peerURLs: [String]

    package init(name: String, peerURLs: [String]) {
      self.name = name
      self.peerURLs = peerURLs
    }
  }

  /// This member.
  package var name = "default"
  package var peerURLs = ["http://localhost:2380"]
  package var clientURLs: [String] = []
  package var token = "etcd-cluster"
  /// All founders, this member among them. Empty: it is alone.
  package var founders: [Founder] = []
  /// `--initial-cluster-state existing`.
  package var joins = false
  /// Ids that others have given this member: it joins them.
  package var joined: StoreIdentity?

  package init() {}

  /// The founders, also where this member is the only one.
  package var everybody: [Founder] {
    founders.isEmpty ? [Founder(name: name, peerURLs: peerURLs)] : founders
  }

  /// What a new directory is to be.
  package var identity: StoreIdentity {
    if let joined { return joined }
    return StoreIdentity(
      clusterID: MemberID.ofCluster(everybody.map { MemberID.of($0.peerURLs, salt: token) }),
      memberID: MemberID.of(everybody.first { $0.name == name }?.peerURLs ?? peerURLs, salt: token))
  }

  // MARK: As people write it

  /// `name=URL` parts; a name that comes twice has two addresses.
  package static func founders(_ parts: [String]) throws(ClusterPlanError) -> [Founder] {
    var founders: [Founder] = []
    for part in parts {
      let words = part.split(separator: "=", maxSplits: 1).map(String.init)
      guard words.count == 2, PeerURL.isOne(words[1]) else {
        throw ClusterPlanError(description: "'\(part)' is not name=http://host:port")
      }
      if founders.contains(where: { $0.peerURLs.contains(words[1]) }) {
        throw ClusterPlanError(description: "\(words[1]) has duplicate url")
      }
      if let place = founders.firstIndex(where: { $0.name == words[0] }) {
        founders[place].peerURLs.append(words[1])
      } else {
        founders.append(Founder(name: words[0], peerURLs: [words[1]]))
      }
    }
    return founders
  }

  /// Takes the spelling of this member's URLs from `founders`, if both name the same endpoints. IDs derive from that spelling.
  package mutating func adoptFounderURLs(_ resolve: PeerURL.Resolver) {
    adoptURLs(from: founders.filter { $0.name == name }.map(\.peerURLs), resolve)
  }

  /// Takes the spelling of this member's URLs from the member list in a running cluster's response to a probe.
  package mutating func adoptMemberURLs(in hello: PeerHello, _ resolve: PeerURL.Resolver) {
    let members = hello.members.withUnsafeBytes { try? MemberResponse($0) }?.members ?? []
    adoptURLs(from: members.map(\.peerURLs), resolve)
  }

  /// A name with several addresses may match several members. Then none is chosen.
  private mutating func adoptURLs(from candidates: [[String]], _ resolve: PeerURL.Resolver) {
    guard !candidates.contains(where: { Set($0) == Set(peerURLs) }) else { return }
    let matches = candidates.filter { PeerURL.areEquivalent($0, peerURLs, resolve) }
    if matches.count == 1 { peerURLs = matches[0] }
  }

  /// Why nobody could found a cluster or join one with this.
  package var objection: String? {
    for url in peerURLs where !PeerURL.isOne(url) {
      return "--initial-advertise-peer-urls: '\(url)' is not http://host:port"
    }
    guard !founders.isEmpty else { return nil }
    guard let own = founders.first(where: { $0.name == name }) else {
      return "couldn't find local name \"\(name)\" in the initial cluster configuration: "
        + "set --name to one of the names in --initial-cluster"
    }
    guard Set(own.peerURLs) != Set(peerURLs) else { return nil }
    return "--initial-cluster has \(name)=\(own.peerURLs.joined(separator: ",")) but missing from "
      + "--initial-advertise-peer-urls=\(peerURLs.joined(separator: ",")): give both the same URLs"
  }
}

package struct ClusterPlanError: Error, CustomStringConvertible {
  package let description: String
}
