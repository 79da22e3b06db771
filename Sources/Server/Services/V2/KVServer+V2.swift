// Handlers of the v2 API's key requests, which arrive decoded and validated.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension KVServer {
  /// The most nodes of a directory that are listed on the calling thread.
  static let inlineNodesMax = 1_000

  package var memberOptions: MemberOptions { member }

  /// Appends the response and returns true, or returns false and responds through the reply sink. Throws
  /// `notInMemory` only if the caller `mayWait`.
  package func getV2(
    _ view: SnapshotView, _ query: V2Query, reply: ReplyAddress, mayWait: Bool = false, into out: inout OutBuffer
  ) throws(StatusError) -> Bool {
    let mark = out.count
    do throws(MVCCError) {
      try store.getV2(view, query, nodesMax: KVServer.inlineNodesMax, bytesMax: store.inlineLimit, into: &out)
      return true
    } catch {
      out.truncate(to: mark)
      switch error {
      case .scanLimitExceeded, .responseTooLarge: break
      case .storage(.notInMemory) where !mayWait: break
      default: throw StatusError(error)
      }
    }
    let store = store
    try reads.read(reply, requestBytes: query.path.bytes.count) { attempt, out in
      try store.getV2(
        attempt.view, query, nodesMax: store.reads.transactionRecords, bytesMax: attempt.bytesMax,
        goesOn: attempt.goesOn, into: &out)
    }
    return false
  }

  /// Proposes a change. The response goes to the reply sink.
  package func changeV2(_ command: V2Command, reply: ReplyAddress) throws(StatusError) {
    let cost = command.needsSpace ? KVServer.cost(of: command) : 0
    guard try admit(cost, reply: reply) else { return }
    let rejection: StatusError? = command.encoded().withUnsafeBytes { body in
      do throws(StatusError) {
        try propose(.v2, body, reply, claim: cost)
        return nil
      } catch {
        return error
      }
    }
    if let rejection { throw rejection }
  }

  /// An estimate: the node, its event with the previous node, and their overhead.
  private static func cost(of command: V2Command) -> Int {
    3 * (command.path.bytes.count + command.value.count) + 512
  }
}
