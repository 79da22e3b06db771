// Keeps a member within its history, rescues its database, and advises the operator when the cluster cannot recover by
// itself.
import NeedletailMessages
import NeedletailRaft

extension MemberCore {
  // MARK: Histories

  mutating func agreeOnHistory(_ effects: inout Effects) {
    if let inherited = peers.inheritedHistory(leader: node.standing.leader) {
      history.adopt(inherited)
    } else if isLeading, !node.standing.isChangingMembers, peers.allLackHistory(in: node.standing.term) {
      // Use this process's incarnation as the new ID, because it is random and unique.
      history.adopt(peers.incarnation)
    }
    announceHistory(&effects)
  }

  mutating func announceHistory(_ effects: inout Effects) {
    let term = node.isInstalling ? nil : try? node.entries.term(at: node.standing.applied)
    peers.announce(history.claim(appliedTerm: term ?? 0), now_ns: now_ns, &effects)
  }

  /// Stops this member if a peer's rejection requires it. A fatal rejection from its own history always does.
  /// Rejections that may come from another history do only if the rejecting voters leave it no quorum. A joining member
  /// also obeys a single unproven peer, because it has no data to lose. So does an empty member.
  mutating func rejected(_ rejection: PeerRejection, by historyMatch: Handshake.HistoryMatch, _ effects: inout Effects)
  {
    if obeysAnyPeer, rejection.showsUsedID { return obey(rejection, &effects) }
    let isJoining = membership.table.records.isEmpty && !node.isRescuing
    let isBinding = historyMatch == .own || (historyMatch == .unproven && isJoining) || mutant(.obeysAnyRejection)
    guard (rejection.code.isFatal && isBinding) || (rejection.isOpposition(by: historyMatch) && peers.isOutvoted) else {
      return
    }
    obey(rejection, &effects)
  }

  /// Exits, and records nothing: the next start asks the peers again.
  mutating func obey(_ rejection: PeerRejection, _ effects: inout Effects) {
    var why = rejection.text
    if firstContact.isEmpty(node) {
      why +=
        ". This member has no data, and can join only after needletailctl member add, with an empty data directory. If "
        + "the cluster has lost its quorum, first start a member that has the data once with --force-new-cluster. To "
        + "create a new cluster instead, stop all old members"
      // A removed member's core runs until its process has stopped.
      node.abstains = true
    }
    guard rejection.code == .removed else { return fail(why, &effects) }
    confirmRemovals(of: [identity.memberID], &effects)
    lifecycle.remove(why, &effects)
  }

  /// Stops this member permanently: see `Handshake.isSuperseded`. It does nothing in a forced history, or while entries
  /// wait for disk space, because one of those entries may add the peer.
  mutating func superseded(by peer: NodeID, _ effects: inout Effects) {
    guard !history.isForced, !store.isStalled, !mutant(.emptiedFirstMemberServes) else { return }
    let why = "member \(hex(peer)) has contacted this member. \(RecoveryError.supersededAdvice)"
    fail(.superseded(why, history.superseded), &effects)
  }

  // MARK: Empty members

  var obeysAnyPeer: Bool {
    mutating get { firstContact.isEmpty(node) && !mutant(.emptyMemberIgnoresPeer) }
  }

  mutating func awaitPeers(_ effects: inout Effects) {
    guard lifecycle.state != .removed else { return }
    firstContact.update(node, missing: peers.unreachedPeers, now_ns: now_ns, &effects)
    node.abstains = firstContact.isWaiting
  }

  // MARK: Rescue

  /// Fetches a snapshot from any connected peer. The handshake has checked the peer's history, and
  /// `RaftNode.objection(toRescueWith:)` will check its snapshot.
  mutating func continueRescue(_ effects: inout Effects) {
    // A copy is installed, and Raft restarts with it as soon as the WAL has space.
    guard case .none = installed else { return }
    snapshots.fetch(fromOneOf: peers.routedPeers, now_ns: now_ns, &effects)
  }

  /// Serves a peer's request for a snapshot chunk, unless this member has no data of its own yet, or the wrong data.
  mutating func serveSnapshot(_ request: MemberRequest, _ effects: inout Effects) {
    guard !history.isDiverged else { return effects.reject(request.reply, .corrupt) }
    guard !membership.table.records.isEmpty else {
      return effects.reject(request.reply, StatusError(.notFound, "needletail: this member has no data yet"))
    }
    effects.append(.serve(.peerRequest(request)))
  }

  // MARK: Advice

  mutating func advise(_ effects: inout Effects) {
    guard leadership.isAdviceDue(now_ns: now_ns) else { return }
    guard !node.isRescuing else {
      guard snapshots.isIdle, case .none = installed else { return }
      return effects.log(
        .warning,
        "the database is lost, and no peer has supplied a copy yet. Start the other members. If none has the data, "
          + "restore a snapshot", ["connected": peers.routedPeers.map(hex).joined(separator: ",")])
    }
    let voters = membership.table.config.voters
    let missing = voters.filter { $0 != identity.memberID && !peers.isActive($0) }
    // A joining member logs no advice: it has no data for --force-new-cluster, and its peers' rejections are already
    // logged.
    guard !missing.isEmpty, lifecycle.state != .joining else { return }
    effects.log(
      .warning,
      "no leader can be elected. Start the unreachable voters, or repair the network. If they are lost or were removed, "
        + "start the survivor that has the highest last-term, and then last-index, once with --force-new-cluster",
      [
        "voters": voters.count, "unreachable": missing.map(hex).joined(separator: ","),
        "last-term": node.entries.last.term, "last-index": node.entries.lastIndex,
      ])
  }
}

extension PeerRejection {
  /// Whether the sender knows an empty member's ID with another disk, or as removed. A restored cluster reports only
  /// its other origin, but it has a history ID only once each initial member has published a disk ID or was removed.
  fileprivate var showsUsedID: Bool {
    code == .wiped || code == .removed || (code == .otherOrigin && sender?.history.id ?? 0 != 0)
  }

  /// Whether it counts toward `PeerTable.isOutvoted`.
  func isOpposition(by historyMatch: Handshake.HistoryMatch) -> Bool {
    code == .otherOrigin || (code.isFatal && historyMatch == .unproven)
  }
}
