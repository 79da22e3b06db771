// Reads that their reactor could not serve from memory. The `load` methods wait for the disk.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension KVServer {
  /// Moves a validated read-only transaction or LeaderRequest to a `reads` thread.
  package func readFromDisk(_ rpc: RPC, _ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller?)
    throws(StatusError)
  {
    guard rpc == .txn else { return try leaderInBackground([UInt8](body), reply, caller) }
    try readInBackground([UInt8](body), reply, caller)
  }

  /// See `Store.load`. The request has been validated and authorized.
  package func load(_ rpc: RPC, _ body: UnsafeRawBufferPointer, _ view: SnapshotView) -> Bool {
    switch rpc {
    case .txn: (try? Transaction(parsing: body)).map { store.load(view, $0) } ?? true
    case .leader: (try? LeaderRequest(body)).map { loadCandidates($0.name, view) } ?? true
    default: (try? RangeRequestView(body)).flatMap(RangeQuery.init).map { store.load(view, $0) } ?? true
    }
  }

  private func loadCandidates(_ election: [UInt8], _ view: SnapshotView) -> Bool {
    let (prefix, end) = QueueKeys.bounds(election)
    return prefix.withUnsafeBytes { key in end.withUnsafeBytes { store.load(view, RangeQuery(key: key, rangeEnd: $0)) }
    }
  }

  package func load(_ query: V2Query, _ view: SnapshotView) -> Bool {
    var out = OutBuffer.fallible
    defer { out.free() }
    // Without fingers, as in `Store.load`.
    let view = view.concurrent
    return (try? store.getV2(view, query, nodesMax: Self.inlineNodesMax, bytesMax: MemoryLimit.loadBytes, into: &out))
      != nil
  }
}
