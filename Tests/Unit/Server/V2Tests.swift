// Applies v2 commands without a node. The expected responses are those of etcd 3.4's store.
import Foundation
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailTransport
import TestSupport
import Testing

/// A store that v2 commands are applied to, and read from.
private final class V2Store {
  let database: Database
  let store: Store
  let applier: Applier
  private let directory: TemporaryDirectory
  private var entry: UInt64 = 0
  private(set) var entries: [Bytes] = []
  var now_ns: Int64 = 1_800_000_000 * 1_000_000_000

  init() throws {
    directory = try TemporaryDirectory()
    database = try Database.open(directory.path + "/db", DatabaseOptions())
    store = try Store.open(database, identity: StoreIdentity(clusterID: 1, memberID: 2))
    applier = Applier(store)
  }

  deinit { database.close() }

  func apply(_ bytes: Bytes) throws -> String {
    entry += 1
    var list = ProposalList()
    defer { list.freeAll() }
    let proposal = try #require(bytes.withUnsafeBytes { Proposal.make(index: entry, term: 1, $0) })
    proposal.pointee.reply = ReplyAddress(reactor: 0, method: 0, slot: 0, generation: 0, stream: 0, startedAt_ns: 0)
    list.append(proposal)
    try applier.commit(list)
    entries.append(bytes)
    var text = ""
    applier.forEachResponse { text = V2Store.text($0.body) }
    return text
  }

  private static func text(_ body: UnsafeRawBufferPointer) -> String {
    guard let head = V2ResponseHeader(body) else { return "" }
    return "\(head.status) " + String(decoding: body[V2ResponseHeader.size...], as: UTF8.self).dropLast()
  }

  /// Returns the HTTP status and the response body.
  @discardableResult
  func apply(
    _ action: V2Command.Action, _ path: String = "", _ value: String = "",
    _ adjust: (inout V2Command) -> Void = { _ in }
  ) throws -> String {
    var command = V2Command(action, V2Path(cleaning: Array(path.utf8)), now_ns: now_ns)
    command.value = Array(value.utf8)
    adjust(&command)
    return try apply([CommandRules.newest.rawValue, CommandTag.v2.rawValue] + command.encoded())
  }

  func read<R>(_ body: (SnapshotView) throws -> R) throws -> R {
    let reader = try database.makeReader()
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    return try body(view)
  }

  func get(_ path: String, isRecursive: Bool = false) throws -> String {
    try read { view in
      var out = OutBuffer()
      defer { out.free() }
      let query = V2Query(V2Path(cleaning: Array(path.utf8)), isRecursive: isRecursive, now_ns: now_ns)
      try store.getV2(view, query, nodesMax: 1_000, into: &out)
      return V2Store.text(out.bytes)
    }
  }

  /// The indexes of the events that a watch from `index` receives.
  func events(_ path: String, from index: UInt64, isRecursive: Bool = false) throws -> [UInt64] {
    try read { view in
      var found: [UInt64] = []
      try store.forEachV2Event(view, from: index) { event in
        if event.concerns(V2Path(cleaning: Array(path.utf8)), isRecursive: isRecursive) { found.append(event.index) }
        return true
      }
      return found
    }
  }
}

@Suite struct V2Tests {
  @Test func v2KeyPathsAreNormalizedByResolvingDotsAndExtraSlashes() {
    for (text, clean) in [
      ("", ""), ("/", ""), ("/a//b/", "/a/b"), ("a/./b", "/a/b"), ("/a/../b", "/b"), ("/../../a", "/a"),
      ("/..a", "/..a"),
    ] { #expect(V2Path(cleaning: Array(text.utf8)).text == clean) }
  }

  @Test func v2TimesAreFormattedAsRFC3339WithoutTrailingZeros() {
    for (seconds, ns, text) in [
      (0, 0, "1970-01-01T00:00:00Z"), (951_782_400, 0, "2000-02-29T00:00:00Z"),
      (1_800_000_000, 120_000_000, "2027-01-15T08:00:00.12Z"), (4_102_444_799, 1, "2099-12-31T23:59:59.000000001Z"),
    ] as [(Int64, Int64, String)] { #expect(V2Time.text(seconds * 1_000_000_000 + ns) == text) }
  }

  @Test func v2SetGetAndDeleteReturnEtcdsStatusCodesAndJSON() throws {
    let store = try V2Store()
    #expect(try store.get("/") == #"200 {"action":"get","node":{"dir":true}}"#)
    #expect(
      try store.apply(.set, "/hello", "world")
        == #"201 {"action":"set","node":{"key":"/hello","value":"world","modifiedIndex":1,"createdIndex":1}}"#)
    let node = #"{"key":"/hello","value":"world","modifiedIndex":1,"createdIndex":1}"#
    #expect(try store.get("/hello") == #"200 {"action":"get","node":"# + node + "}")
    #expect(
      try store.apply(.delete, "/hello")
        == #"200 {"action":"delete","node":{"key":"/hello","modifiedIndex":2,"createdIndex":1},"prevNode":"# + node
        + "}")
    #expect(
      try store.get("/hello") == #"404 {"errorCode":100,"message":"Key not found","cause":"/hello","index":2}"#)
  }

  @Test func v2WritesToAWrongPathOrWithAFailedComparisonReturnEtcdsErrorCodesAndChangeNothing() throws {
    let store = try V2Store()
    try store.apply(.set, "/file", "1")
    try store.apply(.set, "/dir/key", "2")
    func rejection(
      _ action: V2Command.Action, _ path: String, _ value: String = "", _ adjust: (inout V2Command) -> Void = { _ in }
    ) throws -> String {
      let response = try store.apply(action, path, value, adjust)
      let cause = response.range(of: #""cause":"[^"]*""#, options: .regularExpression).map { response[$0].dropFirst(8) }
      return response.prefix(3) + " " + response.dropFirst(17).prefix(3) + " " + (cause ?? "")
    }
    #expect(try rejection(.set, "/", "x") == #"400 107 "/""#)
    #expect(try rejection(.set, "/dir", "x") == #"403 102 "/dir""#)
    #expect(try rejection(.set, "/file/below", "x") == #"400 104 "/file""#)
    #expect(try rejection(.create, "/file", "x") == #"412 105 "/file""#)
    #expect(try rejection(.update, "/none/at/all", "x") == #"404 100 "/none""#)
    #expect(try rejection(.update, "/dir", "x") == #"403 102 "/dir""#)
    #expect(try rejection(.delete, "/dir") == #"403 102 "/dir""#)
    #expect(try rejection(.delete, "/dir") { $0.isDirectory = true } == #"403 108 "/dir""#)
    #expect(
      try rejection(.compareAndSwap, "/file", "x") { ($0.prevValue, $0.prevIndex) = (Array("y".utf8), 7) }
        == #"412 101 "[y != 1] [7 != 1]""#)
    #expect(try rejection(.compareAndDelete, "/dir") { $0.prevIndex = 2 } == #"403 102 "/dir""#)
    let deep = String(repeating: "/a", count: V2Path.depthMax)
    #expect(try rejection(.set, deep, "x").hasPrefix("400 209"))
    #expect(try store.read { try store.store.v2Index($0) } == 2)
  }

  @Test func aV2DirectoryListingOmitsHiddenKeysAndIncludesNestedKeysOnlyIfRecursive() throws {
    let store = try V2Store()
    for path in ["/d/b", "/d/a/deep", "/d/_hidden", "/dx"] { try store.apply(.set, path, "v") }
    let flat = try store.get("/d")
    #expect(flat.contains(#""nodes":[{"key":"/d/a","dir":true,"modifiedIndex":2,"createdIndex":2},{"key":"/d/b","#))
    #expect(!flat.contains("hidden") && !flat.contains("deep") && !flat.contains("dx"))
    #expect(try store.get("/d", isRecursive: true).contains("/d/a/deep"))
    #expect(try store.get("/d/_hidden").hasPrefix("200"))
    let made = try store.apply(.createInOrder, "/d", "v")
    #expect(made.hasPrefix(#"201 {"action":"create","node":{"key":"/d/00000000000000000005","#))
    #expect(try store.apply(.delete, "/d") { $0.isRecursive = true }.hasPrefix("200"))
    #expect(try store.get("/", isRecursive: true).contains(#""nodes":[{"key":"/dx","#))
    #expect(try store.get("/d/a/deep").hasPrefix("404"))
  }

  @Test func v2KeysExpireByTheTimeInTheRaftLogNotByTheLocalClock() throws {
    let store = try V2Store()
    let now = store.now_ns
    func expiring(after seconds: Int64) -> (inout V2Command) -> Void {
      { $0.expiration_ns = now + seconds * 1_000_000_000 }
    }
    #expect(try store.apply(.set, "/late", "v", expiring(after: 20)).contains(#""ttl":20,"#))
    try store.apply(.set, "/soon", "v", expiring(after: 5))
    try store.apply(.set, "/kept", "v", expiring(after: 5))
    try store.apply(.update, "/kept", "v")
    try store.apply(.set, "/dir/key", "v", expiring(after: 5))
    try store.apply(.delete, "/dir") { $0.isRecursive = true }
    try store.apply(.set, "/refreshed", "v", expiring(after: 5))
    try store.apply(.set, "/refreshed") { ($0.isRefresh, $0.expiration_ns) = (true, now + 9_000_000_000) }
    store.now_ns += 6_000_000_000
    try store.apply(.sync)
    #expect(try store.get("/soon").hasPrefix("404"))
    #expect(try store.get("/late").contains(#""ttl":14,"#))
    #expect(try store.get("/kept").hasPrefix("200") && !store.get("/kept").contains("ttl"))
    #expect(try store.get("/refreshed").contains(#""value":"v""#))
    #expect(try store.read { try store.store.nextV2Expiry($0) } == now + 9_000_000_000)
    // Another member, or a later replay, reaches the same state regardless of its clock.
    let other = try V2Store()
    for entry in store.entries { _ = try other.apply(entry) }
    other.now_ns = store.now_ns
    #expect(try other.get("/", isRecursive: true) == store.get("/", isRecursive: true))
    #expect(try other.events("/", from: 1, isRecursive: true) == store.events("/", from: 1, isRecursive: true))
  }

  @Test func theV2WatchHistoryKeepsTheLastThousandEvents() throws {
    let store = try V2Store()
    try store.apply(.set, "/a/b", "1")
    try store.apply(.set, "/a/_h/c", "2")
    try store.apply(.set, "/ab", "3")
    try store.apply(.delete, "/a") { $0.isRecursive = true }
    #expect(try store.events("/a", from: 1, isRecursive: true) == [1, 4])
    #expect(try store.events("/a/_h", from: 1, isRecursive: true) == [2, 4])
    #expect(try store.events("/a/b", from: 2) == [4])
    #expect(try store.events("/a/b", from: 99) == [])
    for _ in 0..<1_000 { try store.apply(.set, "/x", "v") }
    #expect(try store.events("/x", from: 5).count == 1_000)
    #expect(
      throws: V2Failure(.historyCleared, "the requested history has been cleared [5/4]", index: 1_004)
    ) { try store.events("/x", from: 4) }
  }
}

@Suite(.serialized) struct V2ServerTests {
  private func ask(_ server: RunningServer, _ method: String, _ target: String, _ form: String = "") throws -> String {
    let socket = try PlainSocket(server.port)
    let fields = "Content-Type: application/x-www-form-urlencoded\r\nContent-Length: \(form.utf8.count)"
    try socket.send("\(method) \(target) HTTP/1.1\r\nHost: localhost\r\n\(fields)\r\n\r\n\(form)")
    socket.finishSending()
    return try socket.text()
  }

  @Test func v2KeysSurviveARestartAndAreServedOnlyWhenEnabled() throws {
    let directory = try TemporaryDirectory()
    var server = try RunningServer(.auto, directory: directory.path) { $0.servesV2 = true }
    let set = try ask(server, "PUT", "/v2/keys/hello", "value=w%C3%B6rld+%26")
    #expect(set.hasPrefix("HTTP/1.1 201 Created\r\n") && set.contains("X-Etcd-Index: 1\r\n"))
    #expect(set.contains(#""value":"wörld \u0026""#))
    let silent = try ask(server, "PUT", "/v2/keys/hello?noValueOnSuccess=true", "value=x")
    #expect(silent.hasSuffix("\r\n\r\n{\"action\":\"set\"}\n"))
    #expect(try ask(server, "PUT", "/v2/keys/hello?ttl=x", "value=x").contains(#""errorCode":202"#))
    #expect(try ask(server, "PATCH", "/v2/keys/hello").hasPrefix("HTTP/1.1 405"))
    #expect(try ask(server, "GET", "/v2/members").contains(#"{"members":[{"id":""#))
    server.stop()
    server = try RunningServer(.auto, directory: directory.path)
    #expect(try ask(server, "GET", "/v2/keys/hello").hasPrefix("HTTP/1.1 404"))
    server.stop()
    server = try RunningServer(.auto, directory: directory.path) { $0.servesV2 = true }
    defer { server.stop() }
    #expect(try ask(server, "GET", "/v2/keys/hello").contains(#""value":"x","modifiedIndex":2,"#))
  }

  @Test func aV2WatchReceivesNewEventsAndReplaysPastOnesFromItsWaitIndex() throws {
    let server = try RunningServer(.auto) { $0.servesV2 = true }
    defer { server.stop() }
    func watch(_ target: String) throws -> PlainSocket {
      let socket = try PlainSocket(server.port)
      try socket.send("GET /v2/keys\(target) HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
      // The response header arrives once the watch is registered.
      _ = try socket.receive(exactly: 15)
      return socket
    }
    let (one, all) = (try watch("/a?wait=true"), try watch("/?wait=true&recursive=true&stream=true"))
    _ = try ask(server, "PUT", "/v2/keys/b?ttl=0", "value=1")
    _ = try ask(server, "PUT", "/v2/keys/a", "value=2")
    #expect(try one.text().contains(#"{"action":"set","node":{"key":"/a","value":"2","#))
    // A watch from a past index responds immediately.
    #expect(try watch("/b?wait=true&waitIndex=1").text().contains(#""key":"/b""#))
    #expect(try watch("/b?wait=true&waitIndex=2").text().contains(#""action":"expire""#))
    // The history has an event before a stream does, and a stop would end the stream without it.
    var told = ""
    while !told.contains(#""key":"/a""#) || !told.contains(#""action":"expire""#) {
      told += String(decoding: try all.receive(exactly: 1), as: UTF8.self)
    }
  }
}
