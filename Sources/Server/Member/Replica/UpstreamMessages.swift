// The requests that a replica makes for itself, and what it needs to know of the responses.
//
// No read is serializable. etcd's gRPC proxy responds to such a read from a cache that never expires.
import NeedletailMVCC
import NeedletailMessages

package enum UpstreamRequest {
  /// A read-only Txn whose branch that never runs has a linearizable Range of all keys. The upstream reads nothing, but
  /// confirms its quorum, authorizes the whole key space, and returns its cluster ID and revision.
  package static let probe = field(3, field(1, range(from: [0])))

  /// Some releases of etcd 3.5 reject every Txn while their quota is exceeded. This probe makes them count all keys.
  package static let costlyProbe = range(from: [0], limit: 1) + field(8, 1)

  /// A linearizable Range of the keys from `key` on.
  static func range(from key: [UInt8], limit: Int = 0, revision: UInt64 = 0) -> [UInt8] {
    field(1, key) + field(2, [0]) + field(3, UInt64(limit)) + field(4, revision)
  }

  /// A linearizable Range of one key, without its value.
  static func read(at revision: UInt64) -> [UInt8] {
    field(1, [0]) + field(4, revision) + field(7, mutant(.replicaReadsFromCache) ? 1 : 0) + field(9, 1)
  }

  /// Without progress notifications, which older releases of etcd send early, and without fragments, which cost etcd
  /// time that is quadratic in their events.
  static func watch(from revision: UInt64) -> [UInt8] { field(1, field(1, [0]) + field(2, [0]) + field(3, revision)) }

  /// A watch whose only purpose is to be canceled with the compacted revision.
  static func watch(_ key: [UInt8], from revision: UInt64) -> [UInt8] { field(1, field(1, key) + field(3, revision)) }

  private static func field(_ number: Int, _ value: [UInt8]) -> [UInt8] {
    ProtoWriter.bytes(ProtoWriter.size(bytes: value.count)) { $0.field(number, value) }
  }

  private static func field(_ number: Int, _ value: UInt64) -> [UInt8] {
    ProtoWriter.bytes(ProtoWriter.size(field: value)) { $0.field(number, value) }
  }
}

/// A WatchResponse without its events.
struct WatchOutcome {
  private(set) var isCanceled = false
  private(set) var compactRevision: UInt64 = 0
  private(set) var reason = ""
  private(set) var isFragment = false
  private(set) var hasEvents = false

  init(_ body: [UInt8]) throws {
    try body.withUnsafeBytes { body in
      var reader = ProtoReader(body)
      while let tag = try reader.nextTag() {
        switch tag.field {
        case 4: isCanceled = try reader.bool(tag)
        case 5: compactRevision = UInt64(clamping: try reader.int64(tag))
        case 6: reason = try reader.string(tag)
        case 7: isFragment = try reader.bool(tag)
        default:
          if tag.field == 11 { hasEvents = true }
          try reader.skip(tag)
        }
      }
    }
  }
}

/// A RangeResponse without its values.
struct PageSummary {
  private(set) var pairs = 0
  private(set) var lastKey: [UInt8] = []
  private(set) var hasMore = false
  /// The number of keys from the page's first on.
  private(set) var remaining: UInt64 = 0

  init(_ body: [UInt8]) throws {
    try body.withUnsafeBytes { body in
      var last = UnsafeRawBufferPointer(start: nil, count: 0)
      try UpstreamPair.forEach(in: body) { (pairs, last) = (pairs + 1, $0.key) }
      lastKey = [UInt8](last)
      var reader = ProtoReader(body)
      while let tag = try reader.nextTag() {
        switch tag.field {
        case 3: hasMore = try reader.bool(tag)
        case 4: remaining = try reader.uint64(tag)
        default: try reader.skip(tag)
        }
      }
    }
  }
}

extension StatusError {
  /// The upstream's errors on which a replica acts.
  private static let understood: [StatusError] = [
    .compacted, .noSpace, .permissionDenied, .invalidAuthToken, .oldAuthRevision, .emptyUserName, .userNotFound,
    .authenticationFailed, .authenticationNotEnabled,
  ]

  /// etcd's gRPC proxy passes on the errors of KV calls with the code `Unknown`, so only their messages identify them.
  package var withOriginalCode: StatusError {
    guard code == .unknown, !mutant(.replicaTrustsProxyCode) else { return self }
    return Self.understood.first { $0.message == message } ?? self
  }

  /// The upstream has executed nothing, and a new login may help.
  var isAboutToken: Bool { self == .invalidAuthToken || self == .oldAuthRevision || self == .emptyUserName }

  /// A timeout or a lost leader is no denial.
  package var isDenial: Bool {
    code == .permissionDenied || code == .unauthenticated || self == .emptyUserName || self == .authenticationFailed
      || self == .userNotFound || message.hasPrefix("auth: authentication failed")
  }

  /// The response exceeds the replica's or the upstream's limit.
  var isOversized: Bool { code == .resourceExhausted && message.contains(" larger than ") }
}

/// The version in a StatusResponse, if that release of etcd can omit deletions from a slow watch.
func versionThatOmitsDeletions(_ status: [UInt8]) -> String? {
  guard let version = status.withUnsafeBytes({ try? StatusResponse($0) })?.version else { return nil }
  let numbers = version.split { $0 == "." || $0 == "-" }.prefix(3).compactMap { Int($0) }
  guard numbers.count == 3 else { return nil }
  return numbers.lexicographicallyPrecedes(numbers[1] == 5 ? [3, 5, 18] : [3, 4, 36]) ? version : nil
}
