// Handlers of the Maintenance requests that access the store (alarms and hashes), and admission by alarms and quota.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension KVServer {
  /// For a list request, appends the AlarmResponse from the view that `pin` returns, and returns true. A request to
  /// raise or disarm an alarm is proposed, and the result is false.
  ///
  /// To bound their number, alarms are raised only for a member or for ID 0, which stands for the whole cluster. As in
  /// etcd, that is a separate alarm: disarming it leaves those of members. Any ID can be disarmed, because an older
  /// release accepted any.
  package func alarm(
    _ body: UnsafeRawBufferPointer, pin: () -> SnapshotView, reply: ReplyAddress, by caller: Caller? = nil,
    into out: inout OutBuffer
  ) throws(StatusError) -> Bool {
    let request: AlarmRequest
    do { request = try AlarmRequest(body) } catch { throw malformed("AlarmRequest", error) }
    guard let action = AlarmRequest.Action(rawValue: request.rawAction) else {
      throw StatusError(.invalidArgument, "needletail: unknown alarm action \(request.rawAction)")
    }
    guard action == .get || !isReplica else { throw .notOnReplica }
    let kind = Alarm.Kind(rawValue: UInt32(bitPattern: request.member.alarm))
    guard kind != nil || request.member.alarm == 0 else {
      throw StatusError(.invalidArgument, "needletail: unknown alarm type \(request.member.alarm)")
    }
    guard action != .activate || kind == nil || request.memberID == 0 || isMember(request.memberID) else {
      throw StatusError.memberNotFound
    }
    guard action == .get else {
      try propose(.alarm, body, reply, by: caller)
      return false
    }
    let view = pin()
    do { try store.listAlarms(view, kind, term: status.headerTerm(of: view), into: &out) } catch {
      throw StatusError(error)
    }
    return true
  }

  /// Hashes the key-value pairs and events at a revision. The response goes to the reply sink.
  package func hashKV(_ body: UnsafeRawBufferPointer, reply: ReplyAddress) throws(StatusError) {
    let request: HashKVRequest
    do { request = try HashKVRequest(body) } catch { throw malformed("HashKVRequest", error) }
    try hashes.hash(request.revision, reply: reply)
  }

  /// Hashes the whole store. The response goes to the reply sink.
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

  /// Admits a request that may add `cost` bytes. On true, the bytes are claimed, and the caller must pass the claim to
  /// `propose` or release it to `quota`. On false, a NOSPACE alarm was proposed instead, and the client receives its
  /// error once the alarm is raised.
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
    let rejection: StatusError? = alarm.encoded().withUnsafeBytes { body in
      do throws(StatusError) {
        try propose(.noSpace, body, reply)
        return nil
      } catch {
        return error
      }
    }
    if let rejection { throw rejection }
  }
}
