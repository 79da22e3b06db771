// Requests of the Maintenance service that reach the store: alarms and hashes. And what alarms and the quota let
// through.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension KVServer {
  /// A request for the list is answered from the view that `pin` gives: its AlarmResponse is appended and this is true.
  /// Raising and taking back are proposed, and this is false. Only members raise alarms: of others there is no end. What an older
  /// release let others raise can be taken back.
  package func alarm(
    _ body: UnsafeRawBufferPointer, pin: () -> SnapshotView, reply: ReplyAddress, by caller: Caller? = nil,
    into out: inout OutBuffer
  ) throws(StatusError) -> Bool {
    let request: AlarmRequest
    do { request = try AlarmRequest(body) } catch { throw malformed("AlarmRequest", error) }
    guard let action = AlarmRequest.Action(rawValue: request.rawAction) else {
      throw StatusError(.invalidArgument, "needletail: unknown alarm action \(request.rawAction)")
    }
    let kind = Alarm.Kind(rawValue: UInt32(bitPattern: request.member.alarm))
    guard kind != nil || request.member.alarm == 0 else {
      throw StatusError(.invalidArgument, "needletail: unknown alarm type \(request.member.alarm)")
    }
    guard action != .activate || kind == nil || isMember(request.member.memberID) else {
      throw StatusError.memberNotFound
    }
    guard action == .get else {
      try propose(.alarm, body, reply, by: caller)
      return false
    }
    let term = status.term.load(ordering: .relaxed)
    do { try store.listAlarms(pin(), kind, term: term, into: &out) } catch { throw StatusError(error) }
    return true
  }

  /// The hash of pairs and events at a revision. The answer comes through the reply sink, as that of `hash`.
  package func hashKV(_ body: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError) {
    let request: HashKVRequest
    do { request = try HashKVRequest(body) } catch { throw malformed("HashKVRequest", error) }
    try hashes.hash(request.revision, reply: reply)
  }

  /// The hash of everything.
  package func hash(reply: ReplyAddress) throws(StatusError) { try hashes.hash(nil, reply: reply) }

  /// There is no version to downgrade to, so the result is always one of etcd's errors.
  package func downgrade(_ body: UnsafeRawBufferPointer) -> StatusError {
    let request: DowngradeRequest
    do { request = try DowngradeRequest(body) } catch { return malformed("DowngradeRequest", error) }
    return switch request.action {
    case 0, 1: StatusError(.invalidArgument, "etcdserver: invalid downgrade target version")
    case 2: StatusError(.failedPrecondition, "etcdserver: no inflight downgrade job")
    default: StatusError(.unknown, "etcdserver: unknown method")
    }
  }

  /// Whether a request that may cost so many bytes goes ahead; then it has claimed them, and `propose` must be given
  /// the claim, or `quota` have it back. False: the alarm was proposed in its place; its answer, the refusal, comes
  /// when the alarm is raised.
  func admit(_ cost: Int, reply: ReplyAddress) throws(StatusError) -> Bool {
    do throws(MVCCError) {
      let isRemoving = status.isRemoving.load(ordering: .relaxed)
      if try quota.admit(cost, alarms: status.alarms.kinds, isRemoving: isRemoving) { return true }
    } catch {
      throw StatusError(error)
    }
    try raiseNoSpace(reply: reply)
    return false
  }

  private func raiseNoSpace(reply: ReplyAddress) throws(StatusError) {
    let alarm = AlarmMember(Alarm(.noSpace, member: store.identity.memberID))
    let refusal: StatusError? = alarm.encoded().withUnsafeBytes { body in
      do throws(StatusError) {
        try propose(.noSpace, body, reply)
        return nil
      } catch {
        return error
      }
    }
    if let refusal { throw refusal }
  }
}
