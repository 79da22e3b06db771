// Queries etcd or Needletail, over gRPC or the native protocol.
import Foundation
import NeedletailTransport

struct EtcdInspector: TargetInspector {
  let address: Address
  let isNative: Bool

  func hasKeys(under prefix: String) throws -> Bool {
    let key = Array(prefix.utf8)
    precondition((1..<128).contains(key.count), "the length must fit a one-byte varint")
    // UTF-8 has no byte 0xFF, so this cannot overflow.
    let end = key.dropLast() + [key[key.count - 1] + 1]
    // A linearizable RangeRequest: key (1), range_end (2), limit (3) of 1, keys_only (8).
    var request: [UInt8] = [0x0A, UInt8(key.count)] + key
    request += [0x12, UInt8(end.count)] + end
    request += [0x18, 1, 0x40, 1]
    let response = try call(.range, path: "/etcdserverpb.KV/Range", request)
    return try !response.withUnsafeBytes { try RangeResponse($0) }.kvs.isEmpty
  }

  func space() -> TargetSpace {
    let status = try? call(.status, path: "/etcdserverpb.Maintenance/Status", []).withUnsafeBytes {
      try StatusResponse($0)
    }
    let metrics = (try? metrics()) ?? [:]
    var space = TargetSpace()
    // Status has no quota before etcd 3.6, and Needletail reports 0 there for none.
    let quotas = [status.map { Int($0.dbSizeQuota) }, metrics["etcd_server_quota_backend_bytes"]]
    if let quota = quotas.compactMap({ $0 }).first(where: { $0 != 0 }) {
      space.quota = quota > 0 ? .bytes(quota) : .unlimited
    }
    // etcd's quota limits the size of the file, Needletail's the bytes in use.
    let isNeedletail = isNative || metrics.keys.contains { $0.hasPrefix("needletail_") }
    let metric = isNeedletail ? "etcd_mvcc_db_total_size_in_use_in_bytes" : "etcd_mvcc_db_total_size_in_bytes"
    space.usedBytes = max(0, status.map { Int(isNeedletail ? $0.dbSizeInUse : $0.dbSize) } ?? metrics[metric] ?? 0)
    space.hasNoSpaceAlarm = status?.errors.contains { $0.contains("NOSPACE") } ?? false
    return space
  }

  private func call(_ method: NeedletailTransport.Method, path: String, _ request: [UInt8]) throws -> [UInt8] {
    let connection = try TargetConnection(address)
    guard isNative else {
      var wire = GRPCWire(depth: 1)
      try connection.send(GRPCWire.preface + wire.firstCall(path, request))
      return try connection.message(&wire)
    }
    let header = withUnsafeTemporaryAllocation(byteCount: FrameHeader.byteCount, alignment: 8) { bytes in
      FrameHeader(length: UInt32(request.count), rawMethod: method.rawValue, flags: 0, stream: 1, status: 0)
        .store(to: bytes.baseAddress.unsafelyUnwrapped)
      return Array(bytes)
    }
    var wire = NativeWire(depth: 1)
    try connection.send(NativeWire.preface + header + request)
    return try connection.message(&wire)
  }

  /// The samples of `/metrics` that are integers. etcd prints large ones as `2.147483648e+09`.
  private func metrics() throws -> [String: Int] {
    let connection = try TargetConnection(address)
    // HTTP/1.0, so that the body is not chunked.
    try connection.send(Array("GET /metrics HTTP/1.0\r\nHost: \(address)\r\nConnection: close\r\n\r\n".utf8))
    var samples: [String: Int] = [:]
    for line in String(decoding: try connection.remainder(), as: UTF8.self).split(whereSeparator: \.isNewline) {
      let words = line.split(separator: " ")
      if words.count >= 2, let value = Double(words[1]) { samples[String(words[0])] = Int(exactly: value) }
    }
    return samples
  }
}
