// Queries a running cluster for its members before a new member joins. The new member learns its own ID this way.
import NeedletailMember
import NeedletailNames

package struct JoinError: Error, Equatable, CustomStringConvertible {
  package let description: String

  package init(_ description: String) { self.description = description }
}

package enum JoinProbe {
  private static let patience_ms: Int32 = 3_000

  /// The IDs that the cluster has assigned to the member in `plan`. `urls` are the peer URLs of the other members.
  package static func invitation(
    for plan: ClusterPlan, asking urls: [String], _ security: PeerSecurity?
  ) throws(JoinError) -> ClusterPlan.Invitation {
    var why = "--initial-cluster names no other member"
    for url in urls {
      do throws(PeerError) {
        let hello = try ask(url, security)
        var plan = plan
        plan.adoptMemberURLs(in: hello, HostLookup.addresses)
        return try Bootstrap.invitation(for: plan, in: hello)
      } catch {
        why = "\(url): \(error)"
      }
    }
    throw JoinError("cannot join the cluster: \(why)")
  }

  /// Returns the peer's hello, which holds its identity and the member list.
  private static func ask(_ url: String, _ security: PeerSecurity?) throws(PeerError) -> PeerHello {
    var hello = PeerHello(clusterID: 0, from: 0, to: 0)
    hello.channel = .probe
    return try BlockingPeerConnection(url, security, patience_ms: patience_ms).performHandshake(hello)
  }
}
