// The v2 API's /v2/members: the cluster calls of v3, with v2's JSON and status codes.
import NeedletailMessages
import NeedletailServices
import NeedletailTransport

private struct Rejection: Error {
  let code: Int
  let message: String
}

extension HTTPFrontend {
  /// `name` is the part of the path after /v2/members/.
  mutating func serveMembers(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ name: String
  ) {
    guard allow(["GET", "POST", "DELETE", "PUT"], connection, exchange) else { return }
    do throws(Rejection) {
      guard exchange.method == "GET" else { return try changeMembers(&calls, connection, exchange, name) }
      let text = try membersText(calls.server, name)
      end(&calls, connection, exchange, 200, json: text + "\n")
    } catch {
      end(&calls, connection, exchange, error.code, message: error.message)
    }
  }

  private func membersText(_ server: KVServer, _ name: String) throws(Rejection) -> String {
    if name.isEmpty { return "{\"members\":[\(server.members.map(described).joined(separator: ","))]}" }
    guard name == "leader" else { throw Rejection(code: 404, message: "Not found") }
    let leader = server.leaderID
    guard let member = server.members.first(where: { $0.id == leader }) else {
      throw Rejection(code: 503, message: "During election")
    }
    return described(member)
  }

  private func described(_ member: Member) -> String {
    "{\"id\":\"\(String(member.id, radix: 16))\",\"name\":\(quoted([member.name])),"
      + "\"peerURLs\":[\(quoted(member.peerURLs))],\"clientURLs\":[\(quoted(member.clientURLs))]}"
  }

  // MARK: - Changes

  private func changeMembers(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ name: String
  ) throws(Rejection) {
    let rpc: RPC = exchange.method == "POST" ? .memberAdd : exchange.method == "PUT" ? .memberUpdate : .memberRemove
    var message = OutBuffer.fallible
    defer { message.free() }
    if rpc == .memberAdd {
      var request = MemberAddRequest()
      request.peerURLs = try peerURLs(exchange)
      request.encode(to: &message)
    } else {
      guard let id = UInt64(name, radix: 16) else { throw rejection(.memberNotFound, name) }
      if rpc == .memberRemove, calls.server.wasRemoved(id) {
        throw Rejection(code: 410, message: "Member permanently removed: \(name)")
      }
      MemberUpdateRequest(id: id, peerURLs: rpc == .memberUpdate ? try peerURLs(exchange) : []).encode(to: &message)
    }
    guard !message.isRejected else { throw rejection(.outOfMemory, name) }
    guard message.count <= calls.context.requestBytesMax else { throw rejection(.requestTooLarge, name) }
    let reply = address(&calls, connection, exchange)
    do { try calls.server.changeMembers(rpc, message.bytes, reply: reply) } catch { throw rejection(error, name) }
    exchange.text.free()
    exchange.changedMember = name
    exchange.phase = .waiting
    connection.pointee.deferResponse()
  }

  private func peerURLs(_ exchange: V2Exchange) throws(Rejection) -> [String] {
    guard exchange.contentType.prefix(while: { $0 != ";" && $0 != " " }) == "application/json" else {
      throw Rejection(code: 415, message: "Bad Content-Type \(exchange.contentType), accept application/json")
    }
    var message = OutBuffer.fallible
    defer { message.free() }
    guard let shape = MessageTable.services.message(RPC.memberAdd.row.request),
      let outcome = try? JSONToProto.convert(exchange.text.bytes, shape, into: &message), outcome != .incomplete,
      let request = try? MemberAddRequest(message.bytes)
    else { throw Rejection(code: 400, message: "unexpected end of JSON input") }
    return request.peerURLs
  }

  /// Handles the result of a membership change for the member `name`.
  mutating func completeChange(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ name: String,
    _ mail: UnsafeMutablePointer<Mail>
  ) {
    let code = StatusCode(rawValue: mail.pointee.status) ?? .unknown
    if code != .ok {
      let rejection = rejection(StatusError(code, String(decoding: mail.body, as: UTF8.self)), name)
      end(&calls, connection, exchange, rejection.code, message: rejection.message)
    } else if exchange.method == "POST", let added = try? MemberResponse(mail.body, isAdd: true).added {
      end(&calls, connection, exchange, 201, json: described(added) + "\n")
    } else {
      end(connection, exchange, 204, "", type: nil, fields: HTTPFrontend.clusterField(&calls))
    }
  }

  private func rejection(_ error: StatusError, _ name: String) -> Rejection {
    switch error {
    case .memberNotFound: Rejection(code: 404, message: "No such member: \(name)")
    case .peerURLExists: Rejection(code: 409, message: error.message)
    default: Rejection(code: error.code == .invalidArgument ? 400 : 500, message: error.message)
    }
  }
}
