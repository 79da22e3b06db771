// The synchronous client. It has no thread or task of its own: each call runs the dispatcher on the caller's thread.

import NeedletailMessages

/// Each call blocks until its response arrives. Not thread-safe.
package final class BlockingClient {
  package let endpoints: [Endpoint]
  /// The time limit for each call, including retries. Nil means no limit.
  package var timeout: Duration?

  /// The encoded response of the last successful call.
  package private(set) var response: [UInt8] = []

  package let dispatcher: Dispatcher
  let dialTimeout: Duration

  package init(
    _ endpoints: [Endpoint], timeout: Duration? = .seconds(5), options: DispatcherOptions = DispatcherOptions()
  ) {
    self.endpoints = endpoints
    self.timeout = timeout
    dialTimeout = options.dialTimeout
    dispatcher = Dispatcher(endpoints, options)
  }

  package func range(_ request: RangeRequest) throws(ClientError) -> RangeResponse {
    let body = try call(.range, request.encoded(), .read)
    return try decode(body) { bytes throws(ProtoError) in try RangeResponse(bytes) }
  }

  package func put(_ request: PutRequest) throws(ClientError) -> PutResponse {
    let body = try call(.put, request.encoded(), .write)
    return try decode(body) { bytes throws(ProtoError) in try PutResponse(bytes) }
  }

  package func deleteRange(_ request: DeleteRangeRequest) throws(ClientError) -> DeleteRangeResponse {
    let body = try call(.deleteRange, request.encoded(), .write)
    return try decode(body) { bytes throws(ProtoError) in try DeleteRangeResponse(bytes) }
  }

  package func txn(_ request: TxnRequest) throws(ClientError) -> TxnResponse {
    let body = try call(.txn, request.encoded(), request.isReadOnly ? .read : .write)
    return try decode(body) { bytes throws(ProtoError) in try TxnResponse(bytes) }
  }

  package func compact(_ revision: Int64, physical: Bool) throws(ClientError) -> CompactionResponse {
    let body = try call(.compact, CompactionRequest(revision, physical).encoded(), .write)
    return try decode(body) { bytes throws(ProtoError) in try CompactionResponse(bytes) }
  }

  package func grantLease(ttl: Int64, id: Int64 = 0) throws(ClientError) -> LeaseResponse {
    try lease(.leaseGrant, LeaseGrantRequest(ttl: ttl, id: id), .write)
  }

  /// Revokes a lease and deletes its keys.
  @discardableResult
  package func revokeLease(_ id: Int64) throws(ClientError) -> LeaseResponse {
    try lease(.leaseRevoke, LeaseRequest(id), .write)
  }

  /// Renews a lease once. The TTL in the response is 0 if the lease does not exist.
  package func keepLeaseAlive(_ id: Int64) throws(ClientError) -> LeaseResponse {
    try lease(.leaseKeepAlive, LeaseRequest(id), .read)
  }

  /// The TTL in the response is -1 if the lease does not exist.
  package func leaseTimeToLive(_ id: Int64, keys: Bool = false) throws(ClientError) -> LeaseResponse {
    try lease(.leaseTimeToLive, LeaseRequest(id, keys: keys), .read)
  }

  package func listLeases() throws(ClientError) -> LeaseListResponse {
    let body = try call(.leaseLeases, [], .read)
    return try decode(body) { bytes throws(ProtoError) in try LeaseListResponse(bytes) }
  }

  private func lease(
    _ method: Method, _ request: some ProtoEncodable, _ kind: Operation.Kind
  ) throws(ClientError) -> LeaseResponse {
    let body = try call(method, request.encoded(), kind)
    return try decode(body) { bytes throws(ProtoError) in try LeaseResponse(bytes) }
  }

  /// Sends one request to all endpoints concurrently. Returns the results in endpoint order, each with its latency.
  package func callAll(
    _ method: Method, _ body: [UInt8] = []
  ) -> [(result: Result<[UInt8], ClientError>, took: Duration)] {
    let start = Instant.now
    var responses: [(result: Result<[UInt8], ClientError>, took: Duration)] = endpoints.map { _ in
      (.failure(.closed), .zero)
    }
    var left = endpoints.count
    for at in endpoints.indices {
      dispatcher.submit(
        Operation(method, body: body, kind: .read, endpoint: at, deadline: deadline) { result in
          responses[at] = (result, Instant.now - start)
          left -= 1
        })
    }
    while left > 0 { dispatcher.step(until: .never) }
    return responses
  }

  /// Returns the endpoints with a healthy one first, for work that needs a dedicated connection.
  package func rankedEndpoints() -> [Endpoint] {
    var ranked: [Endpoint] = []
    dispatcher.rankEndpoints(isSerializable: false, deadline: deadline) { ranked = $0 }
    while ranked.isEmpty { dispatcher.step(until: .never) }
    return ranked
  }

  var deadline: Instant { timeout.map { Instant.now + $0 } ?? .never }

  func call(_ method: Method, _ body: [UInt8], _ kind: Operation.Kind) throws(ClientError) -> [UInt8] {
    var result: Result<[UInt8], ClientError>?
    dispatcher.submit(Operation(method, body: body, kind: kind, deadline: deadline) { result = $0 })
    while true {
      if let result {
        response = try result.get()
        return response
      }
      dispatcher.step(until: .never)
    }
  }
}

/// Decodes a response. A malformed message is reported as a protocol violation.
package func decode<Message>(
  _ body: [UInt8], _ read: (UnsafeRawBufferPointer) throws(ProtoError) -> Message
) throws(ClientError) -> Message {
  try body.withUnsafeBytes { bytes in Result { () throws(ClientError) in try decode(bytes, read) } }.get()
}

func decode<Message>(
  _ body: UnsafeRawBufferPointer, _ read: (UnsafeRawBufferPointer) throws(ProtoError) -> Message
) throws(ClientError) -> Message {
  do { return try read(body) } catch {
    throw .protocolViolation("malformed response: \(error)")
  }
}
