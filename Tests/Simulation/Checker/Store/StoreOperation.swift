// The requests and responses of the store model. Keys, values and leases are numbers from `StoreNames`. Keys are
// numbered in sorted order, so a range of keys is a range of numbers.

/// A key-value pair in a response.
struct ObservedPair: Equatable {
  var key: Int
  /// Nil for a keys-only request.
  var value: Int32?
  var create: Int64
  var mod: Int64
  var version: Int64
  /// Nil if the key has no lease.
  var lease: Int?
}

struct RangeQuery {
  var keys: Range<Int>
  /// Nil for the current revision.
  var revision: Int64?
  /// 0 means no limit.
  var limit = 0
  var isCountOnly = false
  var isKeysOnly = false
}

struct RangeResult: Equatable {
  var count: Int64
  var pairs: [ObservedPair]
}

struct StoreComparison {
  enum Target { case value(Int32), create(Int64), mod(Int64), version(Int64), lease(Int?) }
  enum Relation { case equal, notEqual, less, greater }

  var key: Int
  var target: Target
  var relation: Relation
}

/// A single operation, alone or in a transaction.
enum StoreAction {
  case put(key: Int, value: Int32, lease: Int?)
  case delete(Range<Int>)
  case range(RangeQuery)
}

enum StoreRequest {
  case single(StoreAction)
  case transaction(comparisons: [StoreComparison], success: [StoreAction], failure: [StoreAction])
  case compact(Int64)
  case grant(lease: Int, ttl_ns: Int64)
  case revoke(lease: Int)
  /// An internal operation of the store, which no client requests.
  case expire(lease: Int)
  case keepAlive(lease: Int)
  case timeToLive(lease: Int)
}

/// The result of an action: the pair that a put replaced, the deleted pairs, or the pairs found.
enum ActionResult {
  case put(previous: Reported<ObservedPair?>)
  case delete(count: Int64, previous: Reported<[ObservedPair]>)
  case range(RangeResult)
}

/// A value that a response contains only on request.
enum Reported<Value> {
  case not
  case yes(Value)
}

enum StoreRejection: String, Error {
  case compacted
  case futureRevision = "future-revision"
  case leaseNotFound = "lease-not-found"
  case leaseExists = "lease-exists"
}

enum StoreResponse {
  /// `revision` is from the response header. Nil if it was not recorded.
  case single(ActionResult, revision: Int64?)
  case transaction(succeeded: Bool, [ActionResult], revision: Int64?)
  /// The response to a compaction, a grant or a revocation.
  case done(revision: Int64?)
  /// The response to a keep-alive: the lease was renewed with this TTL.
  case kept(ttl_ns: Int64)
  /// The response to a keep-alive or a time-to-live request: the lease does not exist, or is expiring.
  case gone
  case lives(keys: [Int]?)
  case rejected(StoreRejection)

  var revision: Int64? {
    switch self {
    case .single(_, let revision), .transaction(_, _, let revision), .done(let revision): revision
    case .kept, .gone, .lives, .rejected: nil
    }
  }
}
