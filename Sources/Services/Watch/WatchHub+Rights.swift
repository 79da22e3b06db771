// Who may watch what: asked when a watch begins, and of all again when users or roles have changed.
import NeedletailMember
import NeedletailMessages

extension WatchHub {
  /// Why one may not watch these keys; nil where he may. The words are those that etcd's clients compare.
  func refusal(of interest: WatchInterest, to asker: WatchAsker, isNew: Bool = true) -> String? {
    guard status.users.isEnabled.load(ordering: .acquiring) else { return nil }
    let version = status.users.version.load(ordering: .acquiring)
    if version != rightsVersion {
      rights = RightsBook(status.users.table)
      rightsVersion = version
    }
    do throws(StatusError) {
      if let failure = asker.failure { throw failure }
      var standing: UserStanding?
      if let caller = asker.caller { standing = try rights.standing(of: caller) }
      // Who watches need not log in again as long as he may.
      if !isNew { standing?.isOld = false }
      try interest.keys.judge(RequestJudge(standing, .later))
      return nil
    } catch {
      return "rpc error: code = \(error.code.name) desc = \(error.message)"
    }
  }

  /// What was not sent yet is for nobody who may not see it any more.
  func judgeAll() {
    for stream in Array(streams.values) {
      for watcher in Array(stream.watchers.values) {
        if let refusal = refusal(of: watcher.interest, to: watcher.asker, isNew: false) { end(watcher, refusal) }
      }
    }
    deactivateIfIdle()
  }
}

extension WatchedKeys {
  fileprivate func judge(_ judge: RequestJudge) throws(StatusError) {
    if isSingle { return try judge.read(begin, UnsafeRawBufferPointer(start: nil, count: 0)) }
    if let end { return try judge.read(begin, end) }
    let refusal: StatusError? = withUnsafeBytes(of: UInt8(0)) { end in
      do throws(StatusError) { try judge.read(begin, end) } catch { return error }
      return nil
    }
    if let refusal { throw refusal }
  }
}
