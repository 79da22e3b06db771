// The v2 API over HTTP/1.1: request dispatch, immediate and deferred responses, and watches.
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

extension HTTPFrontend {
  func isV2(_ calls: inout Calls, _ head: HTTPRequestHeader) -> Bool {
    head.path.hasPrefix("/v2/") && calls.server.v2 != nil
  }

  mutating func beginV2(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ head: HTTPRequestHeader,
    _ responseOptions: HTTPResponseOptions
  ) {
    var responseOptions = responseOptions
    if let (code, text) = v2Rejection(&calls) {
      if head.hasBody { responseOptions.keepsAlive = false }
      return respond(connection, responseOptions, code, text, type: HTTPFrontend.json)
    }
    var isLarge = false
    if case .bytes(let count) = head.body { isLarge = count > textMax }
    guard !isLarge, !head.hasUnknownCoding, !head.isPacked else {
      responseOptions.keepsAlive = false
      let (code, text) =
        isLarge ? (413, "the request is too large\n") : (501, "unsupported content encoding\n")
      return respond(connection, responseOptions, code, text)
    }
    let state = HTTPConnection.made(for: connection)
    state.lastNumber &+= 1
    let exchange = V2Exchange(state.lastNumber, head, responseOptions, startedAt_ns: calls.now_ns)
    state.v2 = exchange
    if exchange.reader.isComplete { return serve(&calls, connection, exchange) }
    if head.expectsContinue { connection.pointee.output.append("HTTP/1.1 100 Continue\r\n\r\n") }
    connection.pointee.isUnfinished = true
  }

  /// The v2 API has no users, so it is served only while authentication is known to be disabled.
  private func v2Rejection(_ calls: inout Calls) -> (code: Int, text: String)? {
    if calls.state.isCatchingUp { return (503, "{\"message\":\(quoted([StatusError.catchingUp.message]))}") }
    if calls.state == .diverged { return (503, "{\"message\":\(quoted([StatusError.corrupt.message]))}") }
    // Pin first, which reloads `isAuthEnabled`. The request must not read data that is newer than that setting.
    _ = calls.view()
    return calls.isAuthEnabled ? (401, "{\"message\":\"Insufficient credentials\"}") : nil
  }

  /// Continues the request in flight. Nil if it can consume nothing more now.
  mutating func continueExchange(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ rest: UnsafeRawBufferPointer
  ) -> Int? {
    if rest.isEmpty { return nil }
    switch exchange.phase {
    case .body: return takeBody(&calls, connection, exchange, rest)
    case .waiting:
      connection.pointee.hold()
      return nil
    case .watching:
      // Requests pipelined after a watch are discarded, and the connection closes when the watch ends.
      exchange.responseOptions.keepsAlive = false
      return rest.count
    }
  }

  private mutating func takeBody(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ bytes: UnsafeRawBufferPointer
  ) -> Int {
    let taken = try? exchange.reader.take(bytes, limit: textMax, into: &exchange.text)
    guard let taken, !exchange.text.isRejected, exchange.text.count <= textMax else {
      exchange.responseOptions.keepsAlive = false
      let responseOptions = exchange.responseOptions
      release(connection, exchange)
      respond(connection, responseOptions, taken == nil ? 400 : 413, taken == nil ? "malformed body\n" : "too large\n")
      return bytes.count
    }
    if exchange.reader.isComplete { serve(&calls, connection, exchange) }
    return taken
  }

  private mutating func serve(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange) {
    connection.pointee.isUnfinished = false
    // Authentication may have been enabled while the body arrived, or while a quorum read waited.
    if let (code, text) = v2Rejection(&calls) { return end(connection, exchange, code, text, type: HTTPFrontend.json) }
    var wrong: ArraySlice<UInt8> = []
    guard let path = V2Form.unescaped(exchange.path, wrong: &wrong) else {
      return end(connection, exchange, 400, "400 Bad Request", type: HTTPFrontend.plainText)
    }
    let prefix = Array("/v2/keys".utf8)
    guard path.starts(with: prefix), path.count == prefix.count || path[prefix.count] == UInt8(ascii: "/") else {
      return serveV2Endpoint(&calls, connection, exchange, String(decoding: path, as: UTF8.self))
    }
    guard allow(V2KeyRequest.methods, connection, exchange) else { return }
    do throws(V2Failure) {
      let form = try V2Form(body: exchange.form, query: exchange.query)
      let key = V2Path(cleaning: Array(path[prefix.count...]))
      let request = try V2KeyRequest(exchange.method, key, form, now_ns: V2Clock.now_ns())
      exchange.text.free()
      try serve(&calls, connection, exchange, request)
    } catch {
      fail(&calls, connection, exchange, error)
    }
  }

  /// Whether the request's method is in `methods`. If not, responds with 405.
  mutating func allow(_ methods: [String], _ connection: ConnectionPointer, _ exchange: V2Exchange) -> Bool {
    if methods.contains(exchange.method) { return true }
    end(
      connection, exchange, 405, "Method Not Allowed\n", type: HTTPFrontend.plainText,
      fields: "Allow: \(methods.joined(separator: ","))\r\n")
    return false
  }

  private mutating func serve(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ request: V2KeyRequest
  ) throws(V2Failure) {
    let reply = address(&calls, connection, exchange)
    exchange.phase = .waiting
    do throws(StatusError) {
      switch request {
      case .watch(let watch):
        let stream = ResponseStream(reply)
        exchange.phase = .watching(stream)
        calls.server.v2?.watch(watch, on: stream)
        return
      case .get(let query, let isQuorum):
        exchange.kind = .gets
        if isQuorum, calls.readsWait {
          calls.hasClientRead = true
          try calls.wait(connection, stream: exchange.number)
          return
        }
        return try get(&calls, connection, exchange, query, reply)
      case .change(let command, let isSilent):
        exchange.kind = V2Metrics.Kind(command.action)
        exchange.isSilent = isSilent
        try calls.server.changeV2(command, reply: reply)
      }
      connection.pointee.deferResponse()
    } catch {
      throw V2Failure(.raft, error.message)
    }
  }

  private mutating func get(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ query: V2Query,
    _ reply: ReplyAddress
  ) throws(StatusError) {
    var out = OutBuffer.fallible
    defer { out.free() }
    do throws(StatusError) {
      let view = calls.readView()
      exchange.term = calls.server.status.headerTerm(of: view)
      guard try calls.server.getV2(view, query, reply: reply, mayWait: calls.mayWaitForDisk, into: &out)
      else {
        return connection.pointee.deferResponse()
      }
    } catch {
      guard error == .notInMemory else { throw error }
      return try calls.waitForDisk(query, connection, id: exchange.number)
    }
    guard !out.isRejected else { throw StatusError.outOfMemory }
    end(&calls, connection, exchange, out.bytes)
  }

  /// Resumes a read that has waited for ReadIndex or the disk. The request is parsed again from its path and query.
  mutating func resume(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ failure: StatusError?
  ) {
    if let failure { return fail(&calls, connection, exchange, V2Failure(.raft, failure.message)) }
    serve(&calls, connection, exchange)
  }

  func address(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange) -> ReplyAddress {
    calls.address(connection, method: 0, stream: exchange.number, startedAt_ns: exchange.startedAt_ns)
  }

  // MARK: - Responses

  /// Ends the exchange, and resumes the requests that were held back.
  private func release(_ connection: ConnectionPointer, _ exchange: V2Exchange) {
    exchange.text.free()
    connection.pointee.isUnfinished = false
    connection.pointee.release()
    HTTPConnection.of(connection)?.v2 = nil
    connection.pointee.heldBytes = 0
  }

  mutating func end(
    _ connection: ConnectionPointer, _ exchange: V2Exchange, _ code: Int, _ text: String, type: String?,
    fields: String = ""
  ) {
    release(connection, exchange)
    respond(connection, exchange.responseOptions, code, text, type: type, fields: fields)
  }

  mutating func fail(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ failure: V2Failure
  ) {
    var out = OutBuffer()
    defer { out.free() }
    failure.append(to: &out)
    end(&calls, connection, exchange, out.bytes)
  }

  /// `bytes` holds a `V2ResponseHeader` followed by the response body.
  private mutating func end(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ bytes: UnsafeRawBufferPointer
  ) {
    release(connection, exchange)
    guard let head = V2ResponseHeader(bytes) else { return connection.pointee.breakOff() }
    let isSuccess = head.status < 300
    if let kind = exchange.kind { calls.server.v2?.figures.count(kind, isSuccess: isSuccess) }
    let (text, options) = (bytes.after(V2ResponseHeader.size), exchange.responseOptions)
    let fields = fields(&calls, index: head.index, term: exchange.term, isSuccess: isSuccess)
    guard exchange.isSilent, isSuccess, exchange.kind != .delete, exchange.kind != .compareAndDelete,
      let comma = text.find(",")
    else { return respond(connection, options, Int(head.status), text, type: HTTPFrontend.json, fields: fields) }
    // Keep only the first member of {"action":"set","node":…}.
    let action = String(decoding: text[..<comma], as: UTF8.self) + "}\n"
    respond(connection, options, Int(head.status), action, type: HTTPFrontend.json, fields: fields)
  }

  private func fields(_ calls: inout Calls, index: UInt64, term: UInt64? = nil, isSuccess: Bool) -> String {
    let status = calls.server.status
    var fields = HTTPFrontend.clusterField(&calls) + "X-Etcd-Index: \(index)\r\n"
    if isSuccess {
      fields += "X-Raft-Index: \(status.applied.load(ordering: .relaxed))\r\n"
      fields += "X-Raft-Term: \(term ?? status.appliedTerm(atRevision: .max))\r\n"
    }
    return fields
  }

  static func clusterField(_ calls: inout Calls) -> String {
    "X-Etcd-Cluster-Id: \(String(calls.server.store.identity.clusterID, radix: 16))\r\n"
  }

  /// Handles a deferred response.
  mutating func complete(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ mail: UnsafeMutablePointer<Mail>
  ) {
    guard exchange.number == mail.pointee.address.stream else { return }
    if let name = exchange.changedMember { return completeChange(&calls, connection, exchange, name, mail) }
    if mail.pointee.status == 0 { return end(&calls, connection, exchange, mail.body) }
    fail(&calls, connection, exchange, V2Failure(.raft, String(decoding: mail.body, as: UTF8.self)))
  }

  // MARK: - Watches

  mutating func deliver(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange,
    _ items: ArraySlice<StreamDelivery.Item>, of delivery: StreamDelivery
  ) {
    var message = OutBuffer.fallible
    defer { message.free() }
    for item in items where item.hasMessage {
      // The previous item may have ended the watch.
      guard case .watching(let stream) = exchange.phase, stream === item.stream, !connection.pointee.isFinishing else {
        return
      }
      message.removeAll()
      delivery.append(item, to: &message)
      guard let head = V2ResponseHeader(message.bytes) else { return connection.pointee.breakOff() }
      exchange.unsentBytes += item.byteCount
      if head.status != 200 { return end(&calls, connection, exchange, message.bytes) }
      if !exchange.hasBegun {
        exchange.hasBegun = true
        beginChunks(connection, exchange.responseOptions, fields: fields(&calls, index: head.index, isSuccess: true))
      }
      let text = UnsafeRawBufferPointer(rebasing: message.bytes[V2ResponseHeader.size...])
      if !exchange.responseOptions.isHead { appendChunk(connection, exchange.responseOptions, text) }
      if head.isLast { return endWatch(connection, exchange) }
    }
    connection.pointee.notifyWhenDrained()
  }

  private func endWatch(_ connection: ConnectionPointer, _ exchange: V2Exchange) {
    exchange.phase = .waiting
    release(connection, exchange)
    endChunks(connection, exchange.responseOptions)
  }

  func drained(_ exchange: V2Exchange) {
    guard case .watching(let stream) = exchange.phase else { return }
    _ = stream.take(exchange.unsentBytes)
    exchange.unsentBytes = 0
  }

  /// Ends the exchange's watch, if it has one.
  func closed(_ calls: inout Calls, _ exchange: V2Exchange) {
    if case .watching(let stream) = exchange.phase { calls.server.v2?.end(stream) }
  }

  /// On shutdown, a pending response is still awaited. Other requests end immediately.
  mutating func stopping(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange) {
    exchange.responseOptions.keepsAlive = false
    switch exchange.phase {
    case .waiting: break
    case .watching where exchange.hasBegun:
      closed(&calls, exchange)
      endWatch(connection, exchange)
    case .body, .watching:
      closed(&calls, exchange)
      fail(&calls, connection, exchange, V2Failure(.raft, StatusError.stopped.message))
    }
  }
}
