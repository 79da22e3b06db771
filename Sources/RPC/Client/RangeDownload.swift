// Reads a range of any size in chunks, with KV.RangeStream on a dedicated connection. A slow consumer thus blocks no
// other call, and TCP backpressure paces the server.
//
// All chunks are read at one revision, which a first request determines. After a lost connection, the download resumes
// after the last key received, on any server.

import NeedletailMessages

/// The state of one download. Only the caller's thread uses it.
struct RangeDownload {
  private let endpoints: [Endpoint]
  private let timeout: Duration?
  private let dialTimeout: Duration
  private var request: RangeRequest
  private var at = 0
  /// The response to the initial count request, which covers the whole range.
  private var total: RangeResponse?
  private var given: Int64 = 0
  private var consecutiveFailures = 0
  /// The endpoint that is known to lack RangeStream. A new connection need not spend a request on finding that out.
  private var pagedEndpoint: Int?
  private var pairsMax: Int64 = 128
  var begin: (ResponseHeader) -> Void = { _ in }

  /// - Parameter timeout: The time limit for each chunk.
  init(_ endpoints: [Endpoint], _ request: RangeRequest, timeout: Duration?, dialTimeout: Duration) {
    self.endpoints = endpoints
    self.request = request
    self.timeout = timeout
    self.dialTimeout = dialTimeout
  }

  private enum Step {
    case over(RangeResponse)
    case stopped
  }

  /// Passes all key-value pairs to `take`, and returns the Range response without them. If `take` returns false, the
  /// download stops and the result is nil.
  mutating func run(_ take: ([KeyValue]) -> Bool) throws(ClientError) -> RangeResponse? {
    while true {
      do throws(ClientError) {
        switch try attempt(take) {
        case .over(let response): return response
        case .stopped: return nil
        }
      } catch {
        guard passes(error), consecutiveFailures < 2 * endpoints.count else { throw error }
        consecutiveFailures += 1
        at = (at + 1) % endpoints.count
      }
    }
  }

  /// Whether a retry may succeed.
  private func passes(_ error: ClientError) -> Bool {
    switch error {
    case .disconnected, .unreachable, .outcomeUnknown: true
    case .server(.notForLearners): true
    // The consumer paused while other ranges waited.
    case .server(.responseNotRead): true
    // This member lags behind the one on which the download began.
    case .server(.futureRevision): total != nil
    case .server(let status):
      status.code == .unavailable || status.requiresLogin && endpoints[at].identity?.canLogIn == true
    default: false
    }
  }

  private mutating func attempt(_ take: ([KeyValue]) -> Bool) throws(ClientError) -> Step {
    while true {
      let connection = try ClientConnection.connect(to: endpoints[at], deadline: Instant.now + dialTimeout)
      defer { connection.close() }
      let before = (total == nil, pagedEndpoint, given)
      do { return try read(connection, take) } catch {
        // A proxy drained a connection that made progress, so stay on this endpoint.
        guard connection.isDraining, passes(error), before != (total == nil, pagedEndpoint, given) else { throw error }
      }
    }
  }

  private mutating func read(_ connection: ClientConnection, _ take: ([KeyValue]) -> Bool) throws(ClientError) -> Step {
    let whole: RangeResponse
    if let total { whole = total } else { whole = try ask(connection) }
    if total == nil { begin(whole.header) }
    total = whole
    if request.revision <= 0 { request.revision = whole.header.revision }
    // The limit had already been reached when the connection was lost.
    if request.limit < 0 { return .over(summary(whole, more: whole.count > given)) }
    if pagedEndpoint == at { return try readPages(connection, whole, take) }
    do {
      return try stream(connection, whole, take)
    } catch {
      guard connection.isTranslated, case .server(let status) = error, status.code == .unimplemented else {
        throw error
      }
      pagedEndpoint = at
      return try readPages(connection, whole, take)
    }
  }

  private mutating func stream(
    _ connection: ClientConnection, _ whole: RangeResponse, _ take: ([KeyValue]) -> Bool
  ) throws(ClientError) -> Step {
    try submit(.rangeStream, request, connection)
    while true {
      let response = try receive(connection)
      let piece: RangeResponse
      do { piece = try RangeResponse(streamed: response.body) } catch {
        throw connection.reject("malformed response: \(error)")
      }
      consecutiveFailures = 0
      if !piece.kvs.isEmpty {
        guard take(piece.kvs) else { return .stopped }
        advance(behind: piece.kvs)
      }
      if response.isEndOfStream { return .over(summary(whole, more: piece.more)) }
    }
  }

  /// For etcd, which has no RangeStream. etcd counts the rest of the range for each page, so pages grow to about 16
  /// MiB.
  private mutating func readPages(
    _ connection: ClientConnection, _ whole: RangeResponse, _ take: ([KeyValue]) -> Bool
  ) throws(ClientError) -> Step {
    while true {
      var page = request
      // With any explicit order, etcd loads the whole range for each page. Ascending is its default.
      if page.sortOrder != .descend {
        page.sortOrder = .none
        page.limit = request.limit > 0 ? min(request.limit, pairsMax) : pairsMax
      }
      let piece = try range(page, connection)
      consecutiveFailures = 0
      guard piece.kvs.isEmpty || take(piece.kvs) else { return .stopped }
      advance(behind: piece.kvs)
      if !piece.more || piece.kvs.isEmpty || request.limit < 0 { return .over(summary(whole, more: piece.more)) }
      let bytes = piece.kvs.reduce(0) { $0 + $1.key.count + $1.value.count + 64 }
      pairsMax = max(1, min(4 * pairsMax, Int64(piece.kvs.count * (16 << 20) / bytes)))
    }
  }

  /// Requests the revision to read at and the number of keys in the range. Needletail counts them without a scan.
  private func ask(_ connection: ClientConnection) throws(ClientError) -> RangeResponse {
    var counting = RangeRequest(request.keys)
    counting.revision = request.revision
    counting.serializable = request.serializable
    counting.countOnly = true
    return try range(counting, connection)
  }

  private func range(_ request: RangeRequest, _ connection: ClientConnection) throws(ClientError) -> RangeResponse {
    try submit(.range, request, connection)
    let response = try receive(connection)
    do {
      return try RangeResponse(response.body)
    } catch {
      throw connection.reject("malformed response: \(error)")
    }
  }

  private func submit(_ method: Method, _ request: RangeRequest, _ connection: ClientConnection) throws(ClientError) {
    let body = request.encoded()
    if let error = connection.endpoint.limits.error(sending: body.count) { throw .server(error) }
    _ = body.withUnsafeBytes { connection.submit(method, encoded: $0) }
  }

  private func receive(_ connection: ClientConnection) throws(ClientError) -> ResponseFrame {
    let response = try connection.receive(deadline: timeout.map { Instant.now + $0 } ?? .never)
    guard let error = connection.endpoint.limits.error(in: response) else { return response }
    // Discard the token, so that the next attempt logs in.
    if error.requiresLogin { endpoints[at].identity?.forget(connection.login.token) }
    throw .server(error)
  }

  /// Narrows `request` to the part that is still unread, for the next page or a retry.
  private mutating func advance(behind pairs: [KeyValue]) {
    guard let last = pairs.last else { return }
    given += Int64(pairs.count)
    let (start, end) = request.keys.bounds
    if end.isEmpty {
      // The request was for a single key, so the remaining range is empty.
      request.keys = .range(last.key, end: last.key)
    } else if request.sortOrder == .descend {
      request.keys = .range(start, end: last.key)
    } else {
      request.keys = end == [0] ? .from(last.key + [0]) : .range(last.key + [0], end: end)
    }
    guard request.limit > 0 else { return }
    request.limit -= Int64(pairs.count)
    // -1 marks the limit as reached, because 0 means no limit.
    if request.limit == 0 { request.limit = -1 }
  }

  private func summary(_ whole: RangeResponse, more: Bool) -> RangeResponse {
    var summary = whole
    summary.more = more
    return summary
  }
}

extension RangeResponse {
  /// Decodes a RangeStreamResponse, whose field 1 is `range_response`.
  fileprivate init(streamed message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      if tag.field == 1 { self = try RangeResponse(reader.bytes(tag)) } else { try reader.skip(tag) }
    }
  }
}

extension BlockingClient {
  /// Reads a range of any size in chunks, in key order and at one revision. Passes the key-value pairs to `take`, and
  /// returns the Range response without them. If `take` returns false, the download stops and the result is nil.
  /// `begin` gets the response's header before the first chunk. `timeout` applies to each chunk.
  @discardableResult package func readRange(
    _ request: RangeRequest, _ take: ([KeyValue]) -> Bool, begin: @escaping (ResponseHeader) -> Void = { _ in }
  ) throws(ClientError) -> RangeResponse? {
    var download = RangeDownload(rankedEndpoints(), request, timeout: timeout, dialTimeout: dialTimeout)
    download.begin = begin
    return try download.run(take)
  }
}
