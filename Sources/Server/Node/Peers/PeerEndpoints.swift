// The HTTP endpoints of the peer port, with etcd's responses.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

struct PeerEndpoints {
  private static let headMax = 16 << 10

  /// The complete response, after which the connection closes. Nil while the request is incomplete.
  func respond(_ text: ArraySlice<UInt8>, _ table: MemberTable, _ identity: StoreIdentity) -> String? {
    guard text.first.map({ (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) }) ?? false,
      text.count <= PeerEndpoints.headMax
    else { return page(400, "expected the peer protocol or HTTP\n", identity) }
    let head = String(decoding: text, as: UTF8.self)
    guard head.contains("\r\n\r\n") || head.contains("\n\n") else { return nil }
    let words = head.prefix { !$0.isNewline }.split(separator: " ")
    guard words.count == 3, words[0] == "GET" else { return page(405, "Method Not Allowed\n", identity) }
    switch path(of: words[1]) {
    case "/members": return page(200, members(table), identity, isJSON: true)
    case "/version": return page(200, Version.page, identity, isJSON: true)
    case "/raft/probing": return page(200, "{\"OK\":true}\n", identity, isJSON: true)
    case let path where path.hasPrefix("/raft"):
      return page(404, "needletail: etcd's peer protocol is not supported\n", identity)
    default: return page(404, "404 page not found\n", identity)
    }
  }

  /// RFC 9112 requires a server to accept a target with a scheme and a host.
  private func path(of target: Substring) -> Substring {
    guard target.first != "/", let scheme = target.firstRange(of: "://") else { return target }
    return target[scheme.upperBound...].drop { $0 != "/" }
  }

  private func page(_ code: Int, _ body: String, _ identity: StoreIdentity, isJSON: Bool = false) -> String {
    let reason = [200: "OK", 400: "Bad Request", 404: "Not Found", 405: "Method Not Allowed"][code] ?? ""
    return
      "HTTP/1.1 \(code) \(reason)\r\nContent-Type: \(isJSON ? "application/json" : "text/plain; charset=utf-8")\r\n"
      + "X-Etcd-Cluster-ID: \(String(identity.clusterID, radix: 16))\r\nContent-Length: \(body.utf8.count)\r\n"
      + "Connection: close\r\n\r\n" + body
  }

  private func members(_ table: MemberTable) -> String {
    let all = table.members.map { member in
      var fields = ["\"id\":\(member.id)", "\"peerURLs\":\(list(member.peerURLs))"]
      if member.isLearner { fields.append("\"isLearner\":true") }
      if !member.name.isEmpty { fields.append("\"name\":\(quoted(member.name))") }
      if !member.clientURLs.isEmpty { fields.append("\"clientURLs\":\(list(member.clientURLs))") }
      return "{" + fields.joined(separator: ",") + "}"
    }
    return "[" + all.joined(separator: ",") + "]\n"
  }

  private func list(_ texts: [String]) -> String { "[" + texts.map(quoted).joined(separator: ",") + "]" }

  private func quoted(_ text: String) -> String { String(building: { $0.appendJSONString(text) }) }
}
