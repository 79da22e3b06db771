// Tests every combination of call, key range, user, protocol and alarm. A call without a sample does not compile.
import Foundation
import NeedletailFrontend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServer
import NeedletailServices
import NeedletailTransport
import Testing

private enum Who: String, CaseIterable {
  case nobody, bare, reader, writer, both, root
}

private enum RaisedAlarm: Int, CaseIterable {
  case none, noSpace, corrupt
}

/// The sets of users that may make a call.
private let anybody = Set(Who.allCases)
private let users = anybody.subtracting([.nobody])
private let readers: Set<Who> = [.reader, .both, .root]
private let writers: Set<Who> = [.writer, .both, .root]
private let boths: Set<Who> = [.both, .root]
private let roots: Set<Who> = [.root]

private struct Sample {
  var body: [UInt8]
  var allowed: Set<Who>
  /// Root does not send this request, because its effect would break the later samples.
  var skipsRoot = false

  init(_ body: [UInt8], _ allowed: Set<Who>, skipsRoot: Bool = false) {
    (self.body, self.allowed, self.skipsRoot) = (body, allowed, skipsRoot)
  }
}

private func field(_ number: UInt8, _ body: [UInt8]) -> [UInt8] { [number << 3 | 2, UInt8(body.count)] + body }
private func field(_ number: UInt8, _ text: String) -> [UInt8] { field(number, Array(text.utf8)) }
private func flag(_ number: UInt8) -> [UInt8] { [number << 3, 1] }

/// Users may read or write [m, n), and only root may access x. `ownLease` has keys in [m, n), and `otherLease` under x.
private let ownLease: Int64 = 77
private let otherLease: Int64 = 78
private let noLease: Int64 = 79

/// A transaction with one operation, nested `depth` levels deep in the given branch.
private func nested(_ operation: [UInt8], _ depth: Int, branch: UInt8) -> [UInt8] {
  depth == 0 ? field(branch, operation) : field(branch, field(4, nested(operation, depth - 1, branch: 5 - branch)))
}

private func transactions() -> [Sample] {
  let compare = [16, 0] as [UInt8]
  var samples = [
    Sample(field(1, compare + field(3, "m/1")), readers), Sample(field(1, compare + field(3, "x")), roots),
    // range_end is field 64.
    Sample(field(1, compare + field(3, "m") + [0x82, 4, 1] + "n".utf8), readers),
    Sample(field(1, compare + field(3, "m") + [0x82, 4, 1, 0]), roots),
  ]
  let operations: [([UInt8], Set<Who>)] = [
    (field(1, field(1, "m/1")), readers), (field(1, field(1, "x")), roots), (field(2, field(1, "m/1")), writers),
    (field(2, field(1, "x")), roots), (field(2, field(1, "m/1") + flag(4)), boths),
    (field(2, field(1, "m/1") + [24, UInt8(otherLease)]), roots), (field(3, field(1, "m/9")), writers),
    (field(3, field(1, "x/9")), roots), (field(3, field(1, "m/9") + flag(3)), boths),
  ]
  for (operation, allowed) in operations {
    for depth in [0, 1, 3] {
      for branch in [UInt8(2), 3] { samples.append(Sample(nested(operation, depth, branch: branch), allowed)) }
    }
  }
  return samples
}

private func ranges() -> [Sample] {
  [
    Sample(field(1, "m/1"), readers), Sample(field(1, "m") + field(2, "n"), readers), Sample(field(1, "x"), roots),
    Sample(field(1, "l"), roots), Sample(field(1, "n"), roots), Sample(field(1, "m") + field(2, "n\0"), roots),
    Sample(field(1, "m") + field(2, "\0"), roots), Sample(field(1, "\0") + field(2, "\0"), roots),
    // Only a user with read permission learns that a revision is in the future.
    Sample(field(1, "x") + [32, 0xff, 0xff, 0x7f], roots),
  ]
}

/// Samples for a lock or election: one with permitted keys and lease, and one with those that only root may use.
private func queue(_ own: [UInt8], _ other: [UInt8], _ allowed: Set<Who>) -> [Sample] {
  [Sample(own, allowed), Sample(other, roots)]
}

private func samples(_ rpc: RPC) -> [Sample] {
  let name = AuthNameRequest("none").encoded()
  func leader(_ key: String) -> [UInt8] { LeaderKeyRequest(LeaderKey(name: [109], key: Bytes(key.utf8))).encoded() }
  switch rpc {
  case .range, .rangeStream: return ranges()
  case .put:
    return [
      Sample(field(1, "m/1"), writers), Sample(field(1, "x"), roots), Sample(field(1, "m/1") + flag(4), boths),
      Sample(field(1, "m/1") + [24, UInt8(ownLease)], writers),
      Sample(field(1, "m/1") + [24, UInt8(otherLease)], roots),
    ]
  case .deleteRange:
    return [
      Sample(field(1, "m/8"), writers), Sample(field(1, "m/8") + field(2, "m/9"), writers),
      Sample(field(1, "x/8"), roots),
      Sample(field(1, "m/8") + flag(3), boths), Sample(field(1, "m/z") + field(2, "n\0"), roots),
    ]
  case .txn: return transactions()
  case .compact: return [Sample([8, 1], roots)]
  case .watch:
    return [
      Sample(field(1, field(1, "m/1")), readers), Sample(field(1, field(1, "m") + field(2, "n")), readers),
      Sample(field(1, field(1, "m/1") + field(2, "\0")), roots), Sample(field(1, field(2, "\0")), roots),
      Sample(field(1, field(1, "x")), roots), Sample(field(1, [56, 5]), roots),
    ]
  case .leaseGrant: return [Sample([8, 100], users)]
  case .leaseRevoke:
    return [Sample([8, UInt8(noLease)], users), Sample([8, UInt8(otherLease)], roots, skipsRoot: true)]
  case .leaseKeepAlive: return [Sample([8, UInt8(ownLease)], writers), Sample([8, UInt8(otherLease)], roots)]
  case .leaseTimeToLive:
    return [
      Sample([8, UInt8(otherLease)], users), Sample([8, UInt8(ownLease), 16, 1], readers),
      Sample([8, UInt8(otherLease), 16, 1], roots),
    ]
  case .leaseLeases: return [Sample([], roots)]
  case .status, .memberList: return [Sample([], users)]
  case .alarm: return [Sample([], users), Sample([8, 2, 24, 2], roots)]
  case .snapshot, .hash, .hashKV, .defragment, .moveLeader, .downgrade, .memberAdd, .memberRemove, .memberUpdate,
    .memberPromote:
    return [Sample([], roots)]
  case .lock:
    return queue(
      LockRequest(name: Bytes("m/lock".utf8), lease: ownLease).encoded(),
      LockRequest(name: Bytes("x/lock".utf8), lease: otherLease).encoded(), boths)
  case .campaign:
    return queue(
      CampaignRequest(name: Bytes("m/vote".utf8), lease: ownLease).encoded(),
      CampaignRequest(name: Bytes("x/vote".utf8), lease: otherLease).encoded(), boths)
  case .unlock:
    return queue(UnlockRequest(Bytes("m/8".utf8)).encoded(), UnlockRequest(Bytes("x/8".utf8)).encoded(), writers)
  case .proclaim, .resign: return queue(leader("m/8"), leader("x/8"), boths)
  case .leader, .observe:
    return queue(LeaderRequest(Bytes("m/vote".utf8)).encoded(), LeaderRequest(Bytes("x/vote".utf8)).encoded(), readers)
  case .authStatus, .authenticate, .health, .healthWatch: return [Sample([], anybody)]
  case .reflect, .reflectAlpha: return [Sample(field(7, "*"), anybody)]
  case .authDisable: return [Sample([], roots, skipsRoot: true)]
  case .userGet:
    return [
      Sample(AuthNameRequest("reader").encoded(), [.reader, .root]), Sample(AuthNameRequest("root").encoded(), roots),
    ]
  case .roleGet:
    return [Sample(AuthNameRequest("reading").encoded(), [.reader, .both, .root]), Sample(name, roots)]
  case .authEnable, .userAdd, .userList, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd,
    .roleList, .roleDelete, .roleGrantPermission, .roleRevokePermission:
    return [Sample(name, roots)]
  }
}

private func isRejected(_ text: String) -> Bool {
  text.contains("permission denied") || text.contains("user name is empty") || text.contains("invalid auth token")
}

/// A server with authentication enabled, and a token for each user.
private final class GuardedServer {
  let server: RunningServer
  private(set) var tokens: [Who: String] = [:]

  init(alarm: RaisedAlarm) throws {
    server = try RunningServer(.auto) { $0.users.bcryptCost = 4 }
    let first = try UserSession(server)
    for (role, kind) in [("reading", Permission.Kind.read), ("writing", .write)] {
      _ = try first.ask(.roleAdd, AuthNameRequest(role))
      #expect(try first.grant(role, kind, "m", "n").status == .ok)
    }
    for (who, roles) in [
      (.bare, []), (.reader, ["reading"]), (.writer, ["writing"]), (.both, ["reading", "writing"]), (.root, ["root"]),
    ] as [(Who, [String])] {
      #expect(try first.addUser(who.rawValue, "secret").status == .ok)
      for role in roles { _ = try first.ask(.userGrantRole, UserRoleRequest(user: who.rawValue, role: role)) }
    }
    for lease in [ownLease, otherLease] { _ = try first.ask(.leaseGrant, LeaseGrantRequest(ttl: 3_000, id: lease)) }
    for (key, lease) in [("m/leased", ownLease), ("x/leased", otherLease)] {
      #expect(try first.ask(.put, field(1, key) + [24, UInt8(lease)]).status == .ok)
    }
    for (name, lease) in [("m/vote", ownLease), ("x/vote", otherLease)] {
      #expect(try first.ask(.campaign, CampaignRequest(name: Bytes(name.utf8), lease: lease)).status == .ok)
    }
    #expect(try first.ask(.authEnable).status == .ok)
    for who in Who.allCases where who != .nobody { tokens[who] = try first.become(who.rawValue, "secret") }
    guard alarm != .none else { return }
    let request = AlarmRequest(
      .activate, AlarmMember(memberID: server.node.store.identity.memberID, alarm: .init(alarm.rawValue)))
    #expect(try first.ask(.alarm, request).status == .ok)
  }

  /// Returns the response as text.
  func native(_ rpc: RPC, _ body: [UInt8], _ who: Who) throws -> String? {
    guard let method = NeedletailTransport.Method(rawValue: rpc.methodNumber), rpc.methodNumber != 0 else { return nil }
    let session = try UserSession(server)
    if let token = tokens[who] { #expect(try session.ask(.credential, CredentialRequest(token)).status == .ok) }
    return try session.ask(method, body).text
  }

  func grpc(_ rpc: RPC, _ body: [UInt8], _ who: Who) throws -> String? {
    let socket = try GRPCSocket(server)
    let fields = tokens[who].map { [who == .root ? ("authorization", "Bearer \($0)") : ("token", $0)] } ?? []
    let lasts = rpc == .watch || rpc == .observe || rpc == .healthWatch
    let stream = try socket.open(rpc.path, body, fields, isEnd: !lasts)
    if lasts { _ = try socket.messages(stream, 1) } else { _ = try socket.response(stream) }
    let response = socket.responses[stream] ?? GRPCResponse()
    return response.text + response.messages.prefix(2).map { String(decoding: $0, as: UTF8.self) }.joined()
  }

  func json(_ rpc: RPC, _ body: [UInt8], _ who: Who) throws -> String? {
    guard let path = rpc.row.paths.first,
      let shape = MessageTable.services.message(rpc.row.request)
    else { return nil }
    var text = OutBuffer()
    defer { text.free() }
    try body.withUnsafeBytes { try ProtoToJSON.convert($0, shape, into: &text) }
    let socket = try PlainSocket(server.port)
    let token = tokens[who].map { "Authorization: \($0)\r\n" } ?? ""
    let head =
      "POST /v3/\(path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\(token)Content-Length: \(text.count)\r\n\r\n"
    try socket.send(Array(head.utf8) + Array(text.bytes))
    // These streams stay open, so their first line decides.
    return rpc == .watch || rpc == .observe ? try socket.text(upTo: "}\n\r\n") : try socket.text()
  }
}

@Suite struct AccessMatrixTests {
  @Test(.tags(.long), arguments: RaisedAlarm.allCases) private func eachCallIsAllowedOnlyForAuthorizedUsers(
    alarm: RaisedAlarm
  ) throws {
    let guarded = try GuardedServer(alarm: alarm)
    defer { guarded.server.stop() }
    var count = 0
    for rpc in RPC.allCases {
      for (number, sample) in samples(rpc).enumerated() {
        for who in Who.allCases where who != .root || !sample.skipsRoot {
          for (way, ask) in [("native", guarded.native), ("gRPC", guarded.grpc), ("JSON", guarded.json)] {
            guard let text = try ask(rpc, sample.body, who) else { continue }
            count += 1
            // An alarm rejects some writes before they are authorized at apply.
            let isAlarm = alarm != .none && text.contains(alarm == .noSpace ? "space exceeded" : "corrupt cluster")
            let isDone = !isRejected(text) && !(isAlarm && !sample.allowed.contains(who))
            #expect(isDone == sample.allowed.contains(who), "\(rpc) \(number) of \(who) by \(way): \(text.prefix(200))")
          }
        }
      }
    }
    #expect(count > 1_000)
  }
}
