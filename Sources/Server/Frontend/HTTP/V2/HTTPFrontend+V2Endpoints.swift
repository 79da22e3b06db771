// The v2 API's endpoints other than keys and members: machines and statistics.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailTransport

extension HTTPFrontend {
  mutating func serveV2Endpoint(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ path: String
  ) {
    let members = "/v2/members"
    if path == members || path.hasPrefix(members + "/") {
      return serveMembers(&calls, connection, exchange, String(path.dropFirst(members.count + 1)))
    }
    var type = HTTPFrontend.json
    let text: String
    switch path {
    case "/v2/machines":
      type = HTTPFrontend.plainText
      text = calls.server.members.flatMap(\.clientURLs).sorted().joined(separator: ", ")
    case "/v2/stats/store": text = calls.server.v2?.figures.text ?? "{}"
    case "/v2/stats/self": text = selfText(&calls)
    case "/v2/stats/leader":
      guard calls.server.leads else { return end(&calls, connection, exchange, 403, message: "not current leader") }
      let followers = calls.server.status.peers.all.map(followerText).joined(separator: ",")
      text = "{\"leader\":\"\(memberID(&calls))\",\"followers\":{\(followers)}}"
    case "/v2/auth/enable" where exchange.method == "GET": text = "{\"enabled\":false}\n"
    case _ where path.hasPrefix("/v2/auth/"):
      let message = "needletail: v2 authentication is not supported"
      return end(connection, exchange, 501, "{\"message\":\"\(message)\"}", type: type)
    default: return end(connection, exchange, 404, "404 page not found\n", type: HTTPFrontend.plainText)
    }
    guard allow(path == "/v2/machines" ? ["GET", "HEAD"] : ["GET"], connection, exchange) else { return }
    end(connection, exchange, 200, text, type: type, fields: HTTPFrontend.clusterField(&calls))
  }

  private func memberID(_ calls: inout Calls) -> String { String(calls.server.store.identity.memberID, radix: 16) }

  private func selfText(_ calls: inout Calls) -> String {
    let started_ns = calls.server.v2?.figures.started_ns ?? 0
    let (start, id) = (V2Time.text(started_ns), memberID(&calls))
    let seconds = max(0, (V2Clock.now_ns() - started_ns) / 1_000_000_000)
    let uptime = "\(seconds / 3_600)h\(seconds / 60 % 60)m\(seconds % 60)s"
    let state = calls.server.leads ? "StateLeader" : "StateFollower"
    let leader = String(calls.server.leaderID, radix: 16)
    return "{\"name\":\(quoted([calls.server.memberOptions.name]))," + "\"id\":\"\(id)\",\"state\":\"\(state)\","
      + "\"startTime\":\"\(start)\",\"leaderInfo\":{\"leader\":\"\(leader)\",\"uptime\":\"\(uptime)\","
      + "\"startTime\":\"\(start)\"},\"recvAppendRequestCnt\":0,\"sendAppendRequestCnt\":0}"
  }

  private func followerText(_ peer: PeerMetrics) -> String {
    let pings = LatencySum(peer.roundTrips)
    let average_ms = Double(pings.sum_ns / max(1, pings.count)) / 1e6
    return "\"\(String(peer.id, radix: 16))\":{\"latency\":{\"average\":\(average_ms)},"
      + "\"counts\":{\"fail\":\(peer.failures.load(ordering: .relaxed)),\"success\":\(pings.count)}}"
  }

  /// The texts as JSON strings, separated by commas.
  func quoted(_ texts: [String]) -> String {
    texts.map { text in String(building: { $0.appendJSONString(text) }) }.joined(separator: ",")
  }

  mutating func end(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ code: Int, json: String
  ) {
    end(connection, exchange, code, json, type: HTTPFrontend.json, fields: HTTPFrontend.clusterField(&calls))
  }

  mutating func end(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: V2Exchange, _ code: Int, message: String
  ) {
    end(&calls, connection, exchange, code, json: "{\"message\":\(quoted([message]))}")
  }
}
