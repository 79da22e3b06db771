// Who founds a cluster, or joins one, as whoever starts a member says it.
import NeedletailMVCC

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
