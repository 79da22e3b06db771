// The term in a response header. As in etcd, it is that of the last applied entry, and not Raft's current term.
//
// Clients such as Patroni reject a member whose term is lower than one that they have seen. With the current term, a
// member that lags would pass that test with old data, and an isolated candidate would make all others fail it.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension NodeStatus {
  /// `stored` and `revision` are the words of one view. A replica's store has no term, nor has a store before its first
  /// entry.
  @inline(__always)
  func headerTerm(stored: UInt64, revision: UInt64) -> UInt64 {
    if mutant(.headerHasCurrentTerm) { return term.load(ordering: .relaxed) }
    return _fastPath(stored != 0) ? stored : appliedTerm(atRevision: revision)
  }

  @inline(__always)
  package func headerTerm(of view: SnapshotView) -> UInt64 {
    headerTerm(stored: view.word(StoreWord.appliedTerm), revision: view.word(StoreWord.revision))
  }

  package func header(of view: SnapshotView, _ identity: StoreIdentity) -> ResponseHeader {
    ResponseHeader(
      clusterID: identity.clusterID, memberID: identity.memberID,
      revision: Int64(clamping: view.word(StoreWord.revision)), raftTerm: headerTerm(of: view))
  }
}

extension KVServer {
  package func header(of view: SnapshotView) -> ResponseHeader { status.header(of: view, store.identity) }

  /// For the responses that carry no revision.
  var headerWithoutRevision: ResponseHeader {
    ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID,
      raftTerm: status.appliedTerm(atRevision: .max))
  }
}
