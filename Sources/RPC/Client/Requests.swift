// The public request types, which own their bytes, and aliases for the response types.

import NeedletailMessages

/// A key and its value, with their revisions, version and lease.
public typealias KeyValue = NeedletailMessages.KeyValue
/// The responding member, and the store's revision at the time of the response.
public typealias ResponseHeader = NeedletailMessages.ResponseHeader
/// The response to a range request.
public typealias RangeResponse = NeedletailMessages.RangeResponse
/// The response to a put.
public typealias PutResponse = NeedletailMessages.PutResponse
/// The response to a delete request.
public typealias DeleteRangeResponse = NeedletailMessages.DeleteRangeResponse
/// The response to a compaction.
public typealias CompactionResponse = NeedletailMessages.CompactionResponse
/// The response to a request on one lease.
public typealias LeaseResponse = NeedletailMessages.LeaseResponse
/// The response to `Client/listLeases()`.
public typealias LeaseListResponse = NeedletailMessages.LeaseListResponse
/// A change to one key.
public typealias WatchEvent = NeedletailMessages.WatchEvent
/// A batch of events, or a notification about a watch.
public typealias WatchResponse = NeedletailMessages.WatchResponse
/// The status of one server.
public typealias StatusResponse = NeedletailMessages.StatusResponse
/// The gRPC status code of a server error.
public typealias StatusCode = NeedletailMessages.StatusCode
/// A server error: a status code and a message.
public typealias StatusError = NeedletailMessages.StatusError
/// The direction in which a range is sorted.
public typealias SortOrder = NeedletailMessages.SortOrder
/// The field by which a range is sorted.
public typealias SortTarget = NeedletailMessages.SortTarget

/// A contiguous range of keys.
public enum KeyRange: Sendable, Equatable {
  case key([UInt8])
  /// start ≤ key < end
  case range([UInt8], end: [UInt8])
  case prefix([UInt8])
  /// key ≥ start
  case from([UInt8])
  case all

  /// The `key` and `range_end` fields, by etcd's rules. An empty end selects a single key, and a zero byte as the end
  /// means no upper bound. An empty start is encoded as a zero byte, because servers reject an empty key.
  package var bounds: (key: [UInt8], rangeEnd: [UInt8]) {
    switch self {
    case .key(let key): (key, [])
    case .range(let start, let end): (start, end)
    case .prefix(let prefix): prefix.isEmpty ? ([0], [0]) : (prefix, KeyRange.end(ofPrefix: prefix))
    case .from(let start): (start.isEmpty ? [0] : start, [0])
    case .all: ([0], [0])
    }
  }

  /// The first key after all keys with `prefix`: increments the last byte below 0xFF and drops the bytes after it. If
  /// all bytes are 0xFF, there is no upper bound.
  static func end(ofPrefix prefix: [UInt8]) -> [UInt8] {
    guard let last = prefix.lastIndex(where: { $0 < 0xFF }) else { return [0] }
    return prefix[..<last] + [prefix[last] + 1]
  }
}

/// A request to read a range of keys.
public struct RangeRequest: Sendable, Equatable {
  /// The keys to read.
  public var keys: KeyRange
  /// The maximum number of keys to return, or 0 for no limit.
  public var limit: Int64 = 0
  /// The revision to read at, or 0 for the newest.
  public var revision: Int64 = 0
  /// The field to sort by. Any field but the key makes the server read the whole range, regardless of `limit`.
  public var sortTarget = SortTarget.key
  /// The sort direction.
  public var sortOrder = SortOrder.none
  /// Whether the member may respond from its local state, which can be stale. By default, reads are linearizable.
  public var serializable = false
  /// Whether to omit the values.
  public var keysOnly = false
  /// Whether to return only the number of keys.
  public var countOnly = false
  /// Returns only keys last modified at or after this revision. 0 disables the filter.
  public var minModRevision: Int64 = 0
  /// Returns only keys last modified at or before this revision. 0 disables the filter.
  public var maxModRevision: Int64 = 0
  /// Returns only keys created at or after this revision. 0 disables the filter.
  public var minCreateRevision: Int64 = 0
  /// Returns only keys created at or before this revision. 0 disables the filter.
  public var maxCreateRevision: Int64 = 0

  /// Creates a request that reads `keys` at the newest revision.
  public init(_ keys: KeyRange) { self.keys = keys }

  package func encoded() -> [UInt8] {
    let (key, rangeEnd) = keys.bounds
    return key.withUnsafeBytes { key in
      rangeEnd.withUnsafeBytes { rangeEnd in
        var view = RangeRequestView()
        view.key = key
        view.rangeEnd = rangeEnd
        view.limit = limit
        view.revision = revision
        view.rawSortTarget = sortTarget.rawValue
        // As in etcd's clients, omit the default order, so that a read with a limit stays cheap.
        view.rawSortOrder = sortTarget == .key && sortOrder == .ascend ? 0 : sortOrder.rawValue
        view.serializable = serializable
        view.keysOnly = keysOnly
        view.countOnly = countOnly
        view.minModRevision = minModRevision
        view.maxModRevision = maxModRevision
        view.minCreateRevision = minCreateRevision
        view.maxCreateRevision = maxCreateRevision
        return view.encoded()
      }
    }
  }
}

/// A request to set the value of a key.
public struct PutRequest: Sendable, Equatable {
  /// The key, which must not be empty.
  public var key: [UInt8]
  /// The value, which may be empty.
  public var value: [UInt8]
  /// The lease to attach the key to, or 0 for none.
  public var lease: Int64 = 0
  /// Whether the response includes the previous key-value pair.
  public var prevKV = false
  /// Keeps the value and changes only the lease.
  public var ignoreValue = false
  /// Keeps the lease and changes only the value.
  public var ignoreLease = false

  /// Creates a request that sets `key` to `value`, without a lease.
  public init(key: [UInt8], value: [UInt8]) {
    self.key = key
    self.value = value
  }

  package func encoded() -> [UInt8] {
    key.withUnsafeBytes { key in
      value.withUnsafeBytes { value in
        var view = PutRequestView()
        view.key = key
        view.value = value
        view.lease = lease
        view.prevKV = prevKV
        view.ignoreValue = ignoreValue
        view.ignoreLease = ignoreLease
        return view.encoded()
      }
    }
  }
}

/// A request to watch a range of keys for changes.
public struct WatchRequest: Sendable, Equatable {
  /// The keys to watch.
  public var keys: KeyRange
  /// The first revision to report, or 0 for future changes only.
  public var startRevision: Int64 = 0
  /// Whether each event includes the previous key-value pair.
  public var prevKV = false
  /// Whether the server sends periodic progress notifications while the watch is idle.
  public var progressNotify = false
  /// Whether to filter out put events.
  public var skipsPuts = false
  /// Whether to filter out delete events.
  public var skipsDeletes = false

  /// Creates a request for all future changes to `keys`.
  public init(_ keys: KeyRange) { self.keys = keys }

  /// Encodes the request that creates the watch at `revision`. It allows the server to fragment large responses.
  func encoded(from revision: Int64) -> [UInt8] {
    let (key, rangeEnd) = keys.bounds
    return key.withUnsafeBytes { key in
      rangeEnd.withUnsafeBytes { rangeEnd in
        var view = WatchCreateView()
        view.key = key
        view.rangeEnd = rangeEnd
        view.startRevision = revision
        view.progressNotify = progressNotify
        view.skipsPuts = skipsPuts
        view.skipsDeletes = skipsDeletes
        view.prevKV = prevKV
        view.fragment = true
        return WatchRequestView.create(view).encoded()
      }
    }
  }
}

/// A request to delete a range of keys.
public struct DeleteRangeRequest: Sendable, Equatable {
  /// The keys to delete.
  public var keys: KeyRange
  /// Whether the response includes the deleted key-value pairs.
  public var prevKV = false

  /// Creates a request that deletes `keys`.
  public init(_ keys: KeyRange) { self.keys = keys }

  package func encoded() -> [UInt8] {
    let (key, rangeEnd) = keys.bounds
    return key.withUnsafeBytes { key in
      rangeEnd.withUnsafeBytes { rangeEnd in
        var view = DeleteRangeRequestView()
        view.key = key
        view.rangeEnd = rangeEnd
        view.prevKV = prevKV
        return view.encoded()
      }
    }
  }
}
