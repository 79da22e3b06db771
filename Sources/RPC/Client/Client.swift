// The client for programs that use async/await. Calls from any number of tasks are pipelined over the connections of
// one `ClientDriver`.

import NeedletailMessages
import NeedletailTLS

/// A client of a Needletail cluster.
///
///     let client = try Client(endpoints: [Endpoint("127.0.0.1:2379")])
///     try await client.put("greeting", "hello")
///     let pair = try await client.get("greeting")
///
/// Any number of tasks can use one client concurrently. Requests go round-robin to the healthy endpoints. If a server
/// is unavailable, reads are retried on another. Writes are retried only if they were certainly not executed.
/// When a member has been unresponsive or without a leader for 3 s, reads, watches and renewals move to a healthy one.
/// Writes that were sent to it wait until their deadline.
public final class Client: Sendable {
  let driver: ClientDriver
  let timeout: Duration
  let dialTimeout: Duration
  let endpoints: [Endpoint]

  /// Creates a client for the given endpoints.
  ///
  /// - Parameters:
  ///   - endpoints: The servers to use, at least one.
  ///   - timeout: The time limit for each call, including retries.
  ///   - dialTimeout: The time limit for each connection attempt.
  public convenience init(
    endpoints: [Endpoint], timeout: Duration = .seconds(5), dialTimeout: Duration = .seconds(2)
  ) throws(ClientError) {
    try self.init(endpoints: endpoints, routing: Routing(), timeout: timeout, dialTimeout: dialTimeout)
  }

  /// Creates a client that uses TLS for all endpoints except those that begin with `http://`.
  ///
  /// Throws `ClientError.unreachable` if a certificate or key file cannot be used.
  public convenience init(
    endpoints: [Endpoint], security: TLSConfiguration, timeout: Duration = .seconds(5),
    dialTimeout: Duration = .seconds(2)
  ) throws(ClientError) {
    try self.init(
      endpoints: endpoints, routing: Routing(), security: security, timeout: timeout, dialTimeout: dialTimeout)
  }

  /// Creates a client for servers that have authentication enabled. Pass `security` to use TLS.
  ///
  /// If the user name or password is wrong, calls throw `ClientError.server` with `StatusError.authenticationFailed`.
  public convenience init(
    endpoints: [Endpoint], credentials: Credentials, security: TLSConfiguration? = nil, timeout: Duration = .seconds(5),
    dialTimeout: Duration = .seconds(2)
  ) throws(ClientError) {
    try self.init(
      endpoints: endpoints, routing: Routing(), credentials: credentials, security: security, timeout: timeout,
      dialTimeout: dialTimeout)
  }

  /// Creates a client with a routing policy, which selects the member for each request.
  public init(
    endpoints: [Endpoint], routing: Routing, credentials: Credentials? = nil, security: TLSConfiguration? = nil,
    timeout: Duration = .seconds(5), dialTimeout: Duration = .seconds(2)
  ) throws(ClientError) {
    var endpoints = endpoints
    if let credentials {
      let identity = ClientIdentity(credentials)
      endpoints = endpoints.map { $0.called(by: identity) }
    }
    if let security {
      do throws(TLSFileError) {
        let made = try ClientSecurity(security, flags: ("authorities", "certificate", "key"))
        endpoints = endpoints.map { $0.secured(by: made) }
      } catch { throw .unreachable(error.description) }
    }
    guard !endpoints.isEmpty else { throw .unreachable("no endpoints are given") }
    var options = DispatcherOptions()
    options.routing = routing
    options.dialTimeout = dialTimeout
    self.timeout = timeout
    self.dialTimeout = dialTimeout
    self.endpoints = endpoints
    driver = try ClientDriver(endpoints, options)
  }

  deinit { driver.close() }

  /// Closes the client. A write that was already sent throws `ClientError.outcomeUnknown`, and every other call
  /// throws `ClientError.closed`.
  public func close() { driver.close() }

  /// Reads the key-value pairs in a range. The whole response is held in memory; use `rangeStream(_:)` for large
  /// ranges.
  ///
  /// Throws `ClientError.server` with `StatusError.compacted` or `.futureRevision` if the requested revision is not
  /// available.
  public func range(_ request: RangeRequest) async throws(ClientError) -> RangeResponse {
    let body = try await call(.range, request.encoded(), .read)
    return try decode(body) { bytes throws(ProtoError) in try RangeResponse(bytes) }
  }

  /// Sets the value of a key.
  ///
  /// Throws `ClientError.server` if the server rejects the request, for example for an empty key, an unknown lease or
  /// an exceeded quota. After `.outcomeUnknown` or `.deadlineExceeded`, the put may have been executed.
  public func put(_ request: PutRequest) async throws(ClientError) -> PutResponse {
    let body = try await call(.put, request.encoded(), .write)
    return try decode(body) { bytes throws(ProtoError) in try PutResponse(bytes) }
  }

  /// Deletes a range of keys at one revision. The response holds their number. Throws the same errors as `put`.
  public func deleteRange(_ request: DeleteRangeRequest) async throws(ClientError) -> DeleteRangeResponse {
    let body = try await call(.deleteRange, request.encoded(), .write)
    return try decode(body) { bytes throws(ProtoError) in try DeleteRangeResponse(bytes) }
  }

  /// Evaluates the comparisons and executes one branch, atomically and at one revision. Throws the same errors as
  /// `put`.
  public func txn(_ request: TxnRequest) async throws(ClientError) -> TxnResponse {
    let body = try await call(.txn, request.encoded(), request.isReadOnly ? .read : .write)
    return try decode(body) { bytes throws(ProtoError) in try TxnResponse(bytes) }
  }

  /// Discards the history before `revision`. If `physical` is true, returns only after the space has been freed.
  @discardableResult
  public func compact(_ revision: Int64, physical: Bool = false) async throws(ClientError) -> CompactionResponse {
    let body = try await call(.compact, CompactionRequest(revision, physical).encoded(), .write)
    return try decode(body) { bytes throws(ProtoError) in try CompactionResponse(bytes) }
  }

  // MARK: Leases. TTLs are in seconds, and the server raises short ones to its minimum.

  /// Grants a lease with a TTL of `ttl` seconds. If `id` is 0, the server chooses the ID. Throws `ClientError.server`
  /// if the ID is in use.
  public func grantLease(ttl: Int64, id: Int64 = 0) async throws(ClientError) -> LeaseResponse {
    try await lease(.leaseGrant, LeaseGrantRequest(ttl: ttl, id: id), .write)
  }

  /// Revokes a lease and deletes its keys.
  @discardableResult
  public func revokeLease(_ id: Int64) async throws(ClientError) -> LeaseResponse {
    try await lease(.leaseRevoke, LeaseRequest(id), .write)
  }

  /// Renews a lease once. The TTL in the response is 0 if the lease does not exist.
  public func keepLeaseAlive(_ id: Int64) async throws(ClientError) -> LeaseResponse {
    try await lease(.leaseKeepAlive, LeaseRequest(id), .read)
  }

  /// Returns the remaining TTL of a lease, and its keys if `keys` is true. The TTL is -1 if the lease does not exist.
  public func leaseTimeToLive(_ id: Int64, keys: Bool = false) async throws(ClientError) -> LeaseResponse {
    try await lease(.leaseTimeToLive, LeaseRequest(id, keys: keys), .read)
  }

  /// Lists all leases.
  public func listLeases() async throws(ClientError) -> LeaseListResponse {
    let body = try await call(.leaseLeases, [], .read)
    return try decode(body) { bytes throws(ProtoError) in try LeaseListResponse(bytes) }
  }

  private func lease(
    _ method: Method, _ request: some ProtoEncodable, _ kind: Operation.Kind
  ) async throws(ClientError) -> LeaseResponse {
    let body = try await call(method, request.encoded(), kind)
    return try decode(body) { bytes throws(ProtoError) in try LeaseResponse(bytes) }
  }

  /// Returns the status of one server. `endpoint` is an index into the endpoints passed to `init`; nil selects any.
  public func status(endpoint: Int? = nil) async throws(ClientError) -> StatusResponse {
    let body = try await call(.status, [], .read, endpoint)
    return try decode(body) { bytes throws(ProtoError) in try StatusResponse(bytes) }
  }

  // MARK: Convenience methods for single keys

  /// Returns the key-value pair for `key`, or nil if the key does not exist.
  public func get(_ key: String) async throws(ClientError) -> KeyValue? {
    var key = key
    return try await get(encoded: key.withUTF8 { Self.getRequest(UnsafeRawBufferPointer($0)) })
  }

  /// Returns the key-value pair for the bytes of `key`, or nil if the key does not exist.
  @_disfavoredOverload
  public func get(_ key: [UInt8]) async throws(ClientError) -> KeyValue? {
    try await get(encoded: key.withUnsafeBytes(Self.getRequest))
  }

  private static func getRequest(_ key: UnsafeRawBufferPointer) -> [UInt8] {
    var view = RangeRequestView()
    view.key = key
    return view.encoded()
  }

  @inline(__always)
  private func get(encoded request: [UInt8]) async throws(ClientError) -> KeyValue? {
    try await perform(Operation(.range, body: request, kind: .read, endpoint: nil, deadline: .now + timeout)) {
      .get($0)
    }
  }

  /// Sets `key` to `value` and returns the revision of the write.
  @discardableResult
  public func put(_ key: String, _ value: String) async throws(ClientError) -> Int64 {
    try await put([UInt8](key.utf8), [UInt8](value.utf8))
  }

  /// Sets the bytes of `key` to `value` and returns the revision of the write.
  @discardableResult @_disfavoredOverload
  public func put(_ key: [UInt8], _ value: [UInt8]) async throws(ClientError) -> Int64 {
    try await put(PutRequest(key: key, value: value)).header.revision
  }

  /// Deletes `key` and returns whether it existed.
  @discardableResult
  public func delete(_ key: String) async throws(ClientError) -> Bool {
    try await delete([UInt8](key.utf8))
  }

  /// Deletes the key with these bytes and returns whether it existed.
  @discardableResult @_disfavoredOverload
  public func delete(_ key: [UInt8]) async throws(ClientError) -> Bool {
    try await deleteRange(DeleteRangeRequest(.key(key))).deleted > 0
  }

  func call(
    _ method: Method, _ body: [UInt8], _ kind: Operation.Kind, _ endpoint: Int? = nil
  ) async throws(ClientError) -> [UInt8] {
    if let endpoint, !driver.endpointIndices.contains(endpoint) {
      throw .unreachable("there is no endpoint number \(endpoint)")
    }
    let operation = Operation(method, body: body, kind: kind, endpoint: endpoint, deadline: .now + timeout)
    return try await perform(operation) { .task($0) }
  }

  private func perform<Value: Sendable>(
    _ operation: Operation,
    _ completion: (UnsafeContinuation<Result<Value, ClientError>, Never>) -> Operation.Completion
  ) async throws(ClientError) -> Value {
    let result = await withTaskCancellationHandler {
      await withUnsafeContinuation { driver.submit(operation, completion($0)) }
    } onCancel: {
      driver.cancel(operation)
    }
    return try result.get()
  }
}
