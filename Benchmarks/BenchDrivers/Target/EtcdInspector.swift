// Queries etcd or Needletail, over gRPC or the native protocol.
import Foundation
import NeedletailTransport

struct EtcdInspector: TargetInspector {
  let server: RunningServer

  /// Paginated, so that the target never builds a large response.
  func keys(under prefix: String, limit: Int) throws -> [[UInt8]] {
    let (access, start) = (try server.access(), Array(prefix.utf8))
    // UTF-8 has no byte 0xFF, so this cannot overflow. "\0" is the lowest key; as a range end it means no upper bound.
    let end = Array(start.dropLast()) + [start.last.map { $0 + 1 } ?? 0]
    var keys: [[UInt8]] = []
    while keys.count < limit {
      // A linearizable RangeRequest: key (1), range_end (2), limit (3), keys_only (8).
      let from = keys.last.map { $0 + [0] } ?? (start.isEmpty ? [0] : start)
      let page = protobuf(3, number: min(limit - keys.count, 5_000)) + protobuf(8, number: 1)
      let response = try access.call(.range, protobuf(1, from) + protobuf(2, end) + page).withUnsafeBytes {
        try RangeResponse($0)
      }
      keys += response.kvs.map { Array($0.key) }
      if !response.more || response.kvs.isEmpty { break }
    }
    return keys
  }

  func space() -> TargetSpace {
    let status = try? server.access().call(.status).withUnsafeBytes { try StatusResponse($0) }
    let metrics = (try? metrics()) ?? [:]
    var space = TargetSpace()
    // Status has no quota before etcd 3.6. Needletail reports 0 there if it has no quota.
    let quotas = [status.map { Int($0.dbSizeQuota) }, metrics["etcd_server_quota_backend_bytes"]]
    if let quota = quotas.compactMap({ $0 }).first(where: { $0 != 0 }) {
      space.quota = quota > 0 ? .bytes(quota) : .unlimited
    }
    // etcd's quota limits the size of the file, Needletail's the bytes in use.
    let isNeedletail = server.name.isNeedletailSystem || metrics.keys.contains { $0.hasPrefix("needletail_") }
    let metric = isNeedletail ? "etcd_mvcc_db_total_size_in_use_in_bytes" : "etcd_mvcc_db_total_size_in_bytes"
    space.usedBytes = max(0, status.map { Int(isNeedletail ? $0.dbSizeInUse : $0.dbSize) } ?? metrics[metric] ?? 0)
    space.hasNoSpaceAlarm = status?.errors.contains { $0.contains("NOSPACE") } ?? false
    return space
  }

  /// The samples of `/metrics` that are integers. etcd prints large ones as `2.147483648e+09`.
  private func metrics() throws -> [String: Int] {
    var samples: [String: Int] = [:]
    for line in try server.access().page("/metrics").split(whereSeparator: \.isNewline) {
      let words = line.split(separator: " ")
      if words.count >= 2, let value = Double(words[1]) { samples[String(words[0])] = Int(exactly: value) }
    }
    return samples
  }
}
