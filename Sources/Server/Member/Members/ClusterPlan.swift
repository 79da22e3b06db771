// The bootstrap flags: the initial members of a new cluster, or the cluster to join.
import NeedletailMVCC
import NeedletailMessages

/// The cluster configuration with which a member is started.
package struct ClusterPlan: Sendable, Equatable {
  package struct InitialMember: Sendable, Equatable {
    package var name: String
    package var peerURLs: [String]

    package init(name: String, peerURLs: [String]) {
      self.name = name
      self.peerURLs = peerURLs
    }
  }

  /// The data that a running cluster has sent to a joining member.
  package struct Invitation: Sendable, Equatable {
    package let identity: StoreIdentity
    let history: HistoryRecord
  }

  /// This member.
  package var name = "default"
  package var peerURLs = ["http://localhost:2380"]
  package var clientURLs: [String] = []
  package var token = "etcd-cluster"
  /// All initial members, including this one. Empty for a single member.
  package var initialMembers: [InitialMember] = []
  /// `--initial-cluster-state existing`.
  package var joins = false
  /// Set only for the first start of a joining member.
  package var joined: Invitation?

  package init() {}

  /// The initial members. Unlike `initialMembers`, it also lists a single member.
  package var everybody: [InitialMember] {
    initialMembers.isEmpty ? [InitialMember(name: name, peerURLs: peerURLs)] : initialMembers
  }

  /// Whether an empty directory could be that of the wiped first member of a cluster that has grown. Members on other
  /// machines cannot reach the default peer URL.
  package var mayReplaceFirstMember: Bool { everybody.count == 1 && !joins && peerURLs != ClusterPlan().peerURLs }

  /// The IDs for a new data directory.
  package var identity: StoreIdentity {
    if let joined { return joined.identity }
    return StoreIdentity(
      clusterID: MemberID.ofCluster(everybody.map { MemberID.of($0.peerURLs, salt: token) }),
      memberID: MemberID.of(everybody.first { $0.name == name }?.peerURLs ?? peerURLs, salt: token))
  }

  // MARK: Parsing and validation

  /// Parses `name=URL` parts. A repeated name has several URLs. `member add` prints no name for a member that has not
  /// started.
  package static func initialMembers(_ parts: [String]) throws(ClusterPlanError) -> [InitialMember] {
    var initialMembers: [InitialMember] = []
    for part in parts {
      let words = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
      guard words.count == 2, PeerURL.isOne(words[1]) else {
        throw ClusterPlanError(description: "'\(part)' is not name=http://host:port")
      }
      if initialMembers.contains(where: { $0.peerURLs.contains(words[1]) }) {
        throw ClusterPlanError(description: "\(words[1]) has duplicate url")
      }
      if let place = initialMembers.firstIndex(where: { $0.name == words[0] }) {
        initialMembers[place].peerURLs.append(words[1])
      } else {
        initialMembers.append(InitialMember(name: words[0], peerURLs: [words[1]]))
      }
    }
    return initialMembers
  }

  /// Takes the spelling of this member's URLs from `initialMembers`, if both name the same endpoints. IDs derive from that spelling.
  package mutating func adoptInitialMemberURLs(_ resolve: PeerURL.Resolver) {
    adoptURLs(from: initialMembers.filter { $0.name == name }.map(\.peerURLs), resolve)
  }

  /// Takes the spelling of this member's URLs from the member list in a running cluster's response to a probe.
  package mutating func adoptMemberURLs(in hello: PeerHello, _ resolve: PeerURL.Resolver) {
    adoptURLs(from: hello.listed.map(\.member.peerURLs), resolve)
  }

  /// A name with several addresses may match several members. Then none is chosen.
  private mutating func adoptURLs(from candidates: [[String]], _ resolve: PeerURL.Resolver) {
    guard !candidates.contains(where: { Set($0) == Set(peerURLs) }) else { return }
    let matches = candidates.filter { PeerURL.areEquivalent($0, peerURLs, resolve) }
    if matches.count == 1 { peerURLs = matches[0] }
  }

  /// Why the plan can neither bootstrap nor join a cluster. Nil if it is valid.
  package var objection: String? {
    for url in peerURLs where !PeerURL.isOne(url) {
      return "--initial-advertise-peer-urls: '\(url)' is not http://host:port"
    }
    guard !initialMembers.isEmpty else { return nil }
    guard let own = initialMembers.first(where: { $0.name == name }) else {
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
