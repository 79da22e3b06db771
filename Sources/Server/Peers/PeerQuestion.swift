// Asking a running cluster who its members are, before a new one joins it: that tells it its own id.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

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
      do throws(PeerFrameError) { return try identity(of: plan, try ask(url, security)) } catch {
        why = "\(url): \(error)"
      }
    }
    throw JoinError("cannot join the cluster: \(why)")
  }

  private static func identity(of plan: ClusterPlan, _ answer: PeerHello) throws(PeerFrameError) -> StoreIdentity {
    let list = answer.members.withUnsafeBytes { try? MemberResponse($0) }
    guard let members = list?.members else { throw PeerFrameError("the response has no member list") }
    let mine = Set(plan.peerURLs)
    guard let own = members.first(where: { Set($0.peerURLs) == mine }) else {
      throw PeerFrameError(
        "no member has the peer URLs \(plan.peerURLs.joined(separator: ",")): add the member with needletailctl "
          + "member add, or correct --initial-advertise-peer-urls")
    }
    guard own.name.isEmpty else {
      throw PeerFrameError(
        "member \(String(own.id, radix: 16)) has started before, but its data directory is empty: remove the member, "
          + "and add it again"
      )
    }
    return StoreIdentity(clusterID: answer.clusterID, memberID: own.id)
  }

  /// Who it is, and who the members are.
  static func ask(_ url: String, _ security: PeerSecurity?) throws(PeerFrameError) -> PeerHello {
    let talk = try PeerConversation(url, security, patience_ms: patience_ms)
    var hello = PeerHello(clusterID: 0, from: 0, to: 0)
    hello.channel = .question
    talk.socket.send(.hello) { $0 += hello.bytes }
    return try PeerHello(try talk.next().body)
  }
}
