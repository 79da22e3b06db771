// Asking a running cluster who its members are, before a new one joins it: that tells it its own id.
import NeedletailMVCC
import NeedletailMember
import NeedletailNames

package struct JoinError: Error, Equatable, CustomStringConvertible {
  package let description: String

  package init(_ description: String) { self.description = description }
}

package enum PeerQuestion {
  private static let patience_ms: Int32 = 3_000

  /// The ids that the cluster has for a member with these addresses. `urls`: where its other members are.
  package static func identity(
    of plan: ClusterPlan, asking urls: [String], _ security: PeerSecurity?
  ) throws(JoinError) -> StoreIdentity {
    var why = "--initial-cluster names no other member"
    for url in urls {
      do throws(PeerError) {
        let hello = try ask(url, security)
        var plan = plan
        plan.adoptMemberURLs(in: hello, HostLookup.addresses)
        return try Bootstrap.identity(of: plan, in: hello)
      } catch {
        why = "\(url): \(error)"
      }
    }
    throw JoinError("cannot join the cluster: \(why)")
  }

  /// Who it is, and who the members are.
  static func ask(_ url: String, _ security: PeerSecurity?) throws(PeerError) -> PeerHello {
    var hello = PeerHello(clusterID: 0, from: 0, to: 0)
    hello.channel = .probe
    return try PeerConversation(url, security, patience_ms: patience_ms).shakeHands(hello)
  }
}
