// A model of one history of an etcd cluster: the keys and the events of every revision. It shares no code with the store.
import NeedletailMessages

struct UpstreamHistory {
  typealias Keys = [[UInt8]: KeyValue]

  let clusterID: UInt64
  /// Indexed by revision. Revision 0 is unused.
  private(set) var states: [Keys] = [[:], [:]]
  private(set) var events: [[WatchEvent]] = [[], []]
  private(set) var compacted: UInt64 = 0

  init(clusterID: UInt64) { self.clusterID = clusterID }

  var revision: UInt64 { UInt64(states.count - 1) }

  var header: ResponseHeader {
    ResponseHeader(clusterID: clusterID, memberID: 1, revision: Int64(revision), raftTerm: 2)
  }

  /// Applies the changes as one revision, unless they change nothing. A nil value deletes its key.
  mutating func commit(_ changes: [(key: [UInt8], value: [UInt8]?)]) {
    var (keys, made, main) = (states[states.count - 1], [WatchEvent](), Int64(revision + 1))
    for (key, value) in changes where value != nil || keys[key] != nil {
      var event = WatchEvent()
      (event.kv.key, event.kv.modRevision) = (key, main)
      if let value {
        (event.kv.createRevision, event.kv.version) = (keys[key]?.createRevision ?? main, (keys[key]?.version ?? 0) + 1)
        (event.kv.value, event.kv.lease) = (value, main % 3)
      } else {
        event.kind = .delete
      }
      keys[key] = value == nil ? nil : event.kv
      made.append(event)
    }
    guard !made.isEmpty else { return }
    states.append(keys)
    events.append(made)
  }

  mutating func compact(to wanted: UInt64) { compacted = max(compacted, min(wanted, revision)) }

  /// The history that a restore of a backup at `backup` begins.
  func restored(to backup: UInt64) -> UpstreamHistory {
    var history = self
    history.states.removeLast(Int(revision - backup))
    history.events.removeLast(Int(revision - backup))
    history.compacted = min(compacted, backup)
    return history
  }

  /// In key order. Nil for a future revision.
  func pairs(at revision: UInt64) -> [KeyValue]? {
    revision > self.revision ? nil : states[Int(revision)].values.sorted { $0.key.lexicographicallyPrecedes($1.key) }
  }

  func range(_ request: RangeRequestView) -> Result<[UInt8], StatusError> {
    let at = request.revision == 0 ? revision : UInt64(request.revision)
    guard let all = pairs(at: at) else { return .failure(.futureRevision) }
    guard at >= compacted else { return .failure(.compacted) }
    let rest = request.countOnly ? [] : all.filter { !$0.key.lexicographicallyPrecedes(request.key) }
    var response = RangeResponse()
    // A server may return fewer keys than the limit. That makes small stores span several pages.
    response.kvs = Array(rest.prefix(min(3, Int(request.limit))))
    (response.header, response.more, response.count) = (header, response.kvs.count < rest.count, Int64(rest.count))
    return .success(response.encoded())
  }

  /// The next response of a watch that began at `start`, with no revision after `end`. Nil if it has nothing to send.
  func watch(from next: inout UInt64, start: UInt64, through end: UInt64) -> WatchResponse? {
    var response = WatchResponse()
    response.header = header
    guard next >= compacted else {
      (response.canceled, response.compactRevision) = (true, Int64(compacted))
      return response
    }
    guard next <= min(end, revision) else { return nil }
    for at in next...min(end, revision) {
      // Of the compacted revision, etcd before 3.4.36 has only the puts that remain. A replica allows for that only in the
      // first revision.
      response.events += events[Int(at)].filter {
        at != start || at != compacted || states[Int(at)][$0.kv.key] == $0.kv
      }
      next += 1
    }
    return response
  }
}
