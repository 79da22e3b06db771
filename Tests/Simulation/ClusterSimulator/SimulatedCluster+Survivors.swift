// Wiped initial members beside survivors that know their former disks.
//
// H5: a wiped member neither campaigns nor votes if a survivor responds within the member's wait for its peers.
//
// An unreachable survivor cannot prevent an election. So the operator kills a process that no survivor has rejected,
// just before its wait ends.

import NeedletailMember
import NeedletailRaft
import NeedletailSimulator

extension SimulatedCluster {
  func superviseWiped(_ member: SimulatedMember) {
    queue.add(
      .operatorStep { [life = member.life] cluster in
        guard member.life == life, member.process?.isRejectedBySurvivor == false else { return }
        cluster.note("\(member) has reached no survivor")
        cluster.stop(member, powerCut: false)
      }, after: Int64(options.peerTimeout_ns - options.heartbeat_ns))
  }

  func noteRejection(by sender: SimulatedMember, of member: SimulatedMember) {
    if member.survivors.contains(sender.number) { member.process?.isRejectedBySurvivor = true }
  }

  /// Checks H5.
  func checkAbstention(of member: SimulatedMember, sending message: Message) throws {
    guard !member.survivors.isEmpty else { return }
    switch message.type {
    case .preVote, .vote, .preVoteResponse, .voteResponse:
      throw Violation("the wiped member \(member) takes part in an election beside a survivor")
    default: break
    }
  }
}
