// Requests of the v2 API that read or change keys, judged and decoded.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension KVServer {
  /// Nodes of a directory that are listed where the request came in.
  private static let nodesAtOnce = 1_000

  package var memberOptions: MemberOptions { member }

  /// Appends the answer, or has it come through the reply sink: false.
  package func getV2(
    _ view: SnapshotView, _ query: V2Query, reply: ReplyAddress, into out: inout OutBuffer
  ) throws(StatusError) -> Bool {
    let mark = out.count
    do throws(MVCCError) {
      try store.getV2(view, query, nodesMax: KVServer.nodesAtOnce, bytesMax: store.inlineLimit, into: &out)
      return true
    } catch {
      out.truncate(to: mark)
      switch error {
      case .tooMuchToRead, .answerTooLarge: break
      default: throw StatusError(error)
      }
    }
    let store = store
    try reads.read(reply) { (view, goesOn, out) throws(StatusError) in
      do throws(MVCCError) {
        try store.getV2(view, query, nodesMax: store.reads.transactionRecords, goesOn: goesOn, into: &out)
      } catch {
        throw StatusError(error)
      }
    }
    return false
  }

  /// Proposes a change; its answer comes through the reply sink.
  package func changeV2(_ command: V2Command, reply: ReplyAddress) throws(StatusError) {
    let cost = command.needsSpace ? KVServer.cost(of: command) : 0
    guard try admit(cost, reply: reply) else { return }
    let refusal: StatusError? = command.encoded().withUnsafeBytes { body in
      do throws(StatusError) {
        try propose(.v2, body, reply, claim: cost)
        return nil
      } catch {
        return error
      }
    }
    if let refusal { throw refusal }
  }

  /// About: the node, its event with the node before it, and what is around them.
  private static func cost(of command: V2Command) -> Int {
    3 * (command.path.bytes.count + command.value.count) + 512
  }
}
