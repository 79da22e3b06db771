// etcd's gRPC proxy, between a simulated replica and its upstream.
import NeedletailMember
import NeedletailMessages

struct SimulatedProxy {
  /// The fields in which a replica's reads differ.
  struct Read: Hashable {
    let keys: [[UInt8]]
    let revision: Int64
    let limit: Int64
    let countOnly: Bool

    init(_ request: RangeRequestView) {
      keys = [[UInt8](request.key), [UInt8](request.rangeEnd)]
      (revision, limit, countOnly) = (request.revision, request.limit, request.countOnly)
    }
  }

  /// The responses to all reads, also to linearizable ones. They never expire.
  var cache: [Read: [UInt8]] = [:]
  /// The last compaction that has passed through the proxy. It knows of no other, and of no restore.
  var compacted: Int64 = 0
}

extension ReplicaSimulation {
  /// `result` is the upstream's. Only a serializable read gets another.
  func readThroughProxy(_ request: RangeRequestView, _ result: Result<[UInt8], StatusError>)
    -> Result<[UInt8], StatusError>
  {
    guard let proxy else { return result }
    let read = SimulatedProxy.Read(request)
    let isCompacted = request.revision > 0 && request.revision < proxy.compacted
    if !isCompacted, proxy.cache[read] != nil, result == .failure(.compacted) { note("outdated read in the proxy") }
    if request.serializable {
      if isCompacted { return .failure(.compacted) }
      if let response = proxy.cache[read] { return .success(response) }
    }
    if case .success(let response) = result, request.revision > proxy.compacted { self.proxy?.cache[read] = response }
    return result
  }

  /// The proxy keeps only the message of the upstream's error.
  func passThroughProxy(_ rpc: RPC, _ result: Result<[UInt8], StatusError>) -> Result<[UInt8], StatusError> {
    guard proxy != nil, [.range, .txn, .put, .compact].contains(rpc), case .failure(let error) = result,
      error != .notProcessed
    else { return result }
    note("error through the proxy")
    return .failure(StatusError(.unknown, error.message))
  }

  /// Another client has watched the lowest key from the beginning. A later watch of that key only gets its events.
  func joinsWatchInProxy(_ request: WatchCreateView) -> Bool {
    guard proxy != nil, request.rangeEnd.isEmpty else { return false }
    note("watch of one key through the proxy")
    return request.key.elementsEqual([0])
  }

  /// Call after a watch has got events. The proxy may merge it with another client's watch of all keys, which is either
  /// current or about to be canceled as compacted. Returns false if the watch has ended.
  ///
  /// etcd's first response holds more revisions than a replica repeats, so a merged watch has sent a new one.
  func mergeInProxy(_ call: UpstreamCall, next: inout UInt64, on connection: Connection) -> Bool {
    guard proxy != nil, call.kind == .watch, let process, process.apply.waiting.isEmpty else { return true }
    let (applied, history) = (process.status.applied.load(ordering: .relaxed), upstream.current)
    guard applied > 0, next > applied + 1 else { return true }
    if next <= history.revision, random.chance(perMille: 500) {
      note("watch merged with a current one")
      next = history.revision + 1
    } else if history.compacted > 1, history.compacted <= applied, random.chance(perMille: 20) {
      note("watch merged with a compacted one")
      var response = WatchResponse()
      (response.header, response.canceled, response.compactRevision) = (history.header, true, Int64(history.compacted))
      respond(on: connection, .response(call, .success(response.encoded())))
      return false
    }
    return true
  }
}
