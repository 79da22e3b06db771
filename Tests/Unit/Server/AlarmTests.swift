// The quota and alarms of a node. Alarms are raised through the log, reject the same requests as in etcd, and survive
// crashes.
import Foundation
import NeedletailBackend
import NeedletailSystem
import NeedletailClient
import NeedletailMVCC
import NeedletailMember
import NeedletailTransport
import Testing

@testable import NeedletailServices

extension RunningNode {
  /// Returns the response, whether it is immediate or comes through the log.
  func alarm(_ action: AlarmRequest.Action, _ member: AlarmMember = AlarmMember()) throws -> NodeResponse {
    try alarm(AlarmRequest(action, member).encoded())
  }

  func alarm(_ body: Bytes) throws -> NodeResponse {
    let address = sink.address()
    let reader = try node.server.makeReader()
    defer { reader.free() }
    var out = OutBuffer()
    defer { out.free() }
    do {
      let isDirect = try body.withUnsafeBytes { body in
        defer { reader.unpin() }
        return try node.server.alarm(body, pin: { reader.pin() }, reply: address, into: &out)
      }
      if isDirect { return NodeResponse(status: .ok, body: Bytes(out.bytes)) }
    } catch let error as StatusError {
      return NodeResponse(status: error.code, body: Bytes(error.message.utf8))
    }
    return try #require(sink.wait(for: address))
  }

  func alarms() throws -> [AlarmMember] {
    let response = try alarm(.get)
    try #require(response.status == .ok, "\(response.text)")
    return try response.body.withUnsafeBytes { try AlarmResponse($0) }.alarms
  }

  /// Returns a put's response, including a rejection before or after the proposal.
  func tryPut(_ key: Bytes, _ value: Bytes) throws -> NodeResponse {
    do {
      return try #require(sink.wait(for: try propose(put: key, value)))
    } catch let error as StatusError {
      return NodeResponse(status: error.code, body: Bytes(error.message.utf8))
    }
  }

  func tryCompact(_ revision: Int64) throws -> NodeResponse {
    do { return try compact(revision) } catch let error as StatusError {
      return NodeResponse(status: error.code, body: Bytes(error.message.utf8))
    }
  }

  func tryDelete(_ key: Bytes) throws -> NodeResponse {
    do {
      _ = try delete(key)
      return NodeResponse(status: .ok, body: [])
    } catch let error as StatusError {
      return NodeResponse(status: error.code, body: Bytes(error.message.utf8))
    }
  }
}

@Suite struct AlarmTests {
  /// Other member IDs are unbounded in number, and every write checks the active alarms.
  @Test func anAlarmForANonMemberIsRejected() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    defer { running.node.stop() }
    let rejection = NodeResponse(status: .notFound, body: Bytes("etcdserver: member not found".utf8))
    for other in [UInt64(7), .max] {
      for kind in [Int32(1), 2] {
        #expect(try running.alarm(.activate, AlarmMember(memberID: other, alarm: kind)) == rejection)
      }
    }
    #expect(try running.alarms().isEmpty)
  }

  /// Log entries of the first release may raise an alarm for any ID. Such an alarm takes effect and can be disarmed.
  @Test func aCommittedNoSpaceAlarmForAnUnknownMemberIDBlocksPutsUntilItIsDisarmed() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    defer { running.node.stop() }
    let other = AlarmMember(memberID: 7, alarm: 1)
    let address = running.sink.address()
    try RunningNode.call(AlarmRequest(.activate, other).encoded()) { (body) throws(StatusError) in
      try running.node.server.propose(.alarm, body, address)
    }
    #expect(running.sink.wait(for: address)?.status == .ok)
    #expect(try running.alarms() == [other] && running.tryPut([1], []) == AlarmTests.noSpace)
    #expect(try running.alarm(.deactivate, other).status == .ok)
    #expect(try running.alarms().isEmpty && running.tryPut([1], []).status == .ok)
  }

  static let noSpace = NodeResponse(
    status: .resourceExhausted, body: Bytes("etcdserver: mvcc: database space exceeded".utf8))
  static let corrupt = NodeResponse(status: .dataLoss, body: Bytes("etcdserver: corrupt cluster".utf8))

  private func member(_ running: RunningNode, _ alarm: Int32) -> AlarmMember {
    AlarmMember(memberID: running.node.store.identity.memberID, alarm: alarm)
  }

  @Test func theAlarmListHoldsEachActivatedAlarmOnceUntilItIsDisarmedForTheSameMember() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    let mine = member(running, 1)
    func response(_ action: AlarmRequest.Action, _ alarm: AlarmMember = AlarmMember()) throws -> AlarmResponse {
      let response = try running.alarm(action, alarm)
      try #require(response.status == .ok, "\(response.text)")
      return try response.body.withUnsafeBytes { try AlarmResponse($0) }
    }
    let empty = try response(.get)
    #expect(empty.alarms.isEmpty && empty.header.revision == 1 && empty.header.raftTerm == 1)
    #expect(try response(.activate, AlarmMember(memberID: 7)).alarms.isEmpty, "no alarm is none")
    #expect(try response(.activate, mine).alarms == [mine])
    #expect(try response(.activate, mine).alarms == [mine])
    let corrupt = member(running, 2)
    #expect(try response(.activate, corrupt).alarms == [corrupt])
    #expect(try running.alarms() == [mine, corrupt])
    #expect(try response(.get, AlarmMember(alarm: 2)).alarms == [corrupt])
    #expect(try response(.deactivate, AlarmMember(memberID: 6, alarm: 2)).alarms.isEmpty)
    #expect(try response(.deactivate, corrupt).alarms.count == 1)
    #expect(running.node.status.alarms.kinds == .noSpace && running.node.status.alarms.list.count == 1)
    // etcd leaves these requests undefined.
    #expect(try running.alarm([8, 3]).status == .invalidArgument && running.alarm([24, 9]).status == .invalidArgument)
    #expect(try running.alarm([0xff]).status == .invalidArgument)
    running.node.stop()
  }

  /// Follows etcd's recovery procedure: exceed the quota, free space by deleting and compacting, then disarm the alarm.
  @Test func exceedingTheQuotaRaisesANoSpaceAlarmThatLastsUntilDisarmed() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) { $0.quota.configuredBytes = 4 << 20 }
    var count = 0
    var rejection: NodeResponse?
    while rejection == nil, count < 1_000 {
      let response = try running.tryPut(Bytes("\(count)".utf8), Bytes(repeating: 7, count: 20_000))
      if response.status == .ok { count += 1 } else { rejection = response }
    }
    #expect(rejection == AlarmTests.noSpace && count > 100 && count < 210)
    #expect(try running.alarms() == [member(running, 1)], "raised before the refusal was answered")
    // Small puts now fail too. Requests that free space, or need none, still succeed.
    #expect(try running.tryPut([1], []) == AlarmTests.noSpace)
    #expect(try running.grant(10) == AlarmTests.noSpace)
    let put = TxnRequest(then: [.put(PutRequest(key: [1], value: []))])
    #expect(try running.txn(put.encoded()).response == AlarmTests.noSpace)
    #expect(try running.txn(TxnRequest(then: [.range(RangeRequest(.key([1])))])).succeeded)
    #expect(try running.txn(TxnRequest(then: [.deleteRange(DeleteRangeRequest(.key(Bytes("0".utf8))))])).succeeded)
    #expect(try running.tryDelete(Bytes("1".utf8)).status == .ok)
    #expect(try running.everything().count == count - 2)
    let revision = try running.delete(Bytes("0".utf8), Bytes(":".utf8)).header.revision
    #expect(try running.compact(revision, physical: true).status == .ok)
    #expect(try running.alarms().count == 1, "nothing but a hand takes it back")
    #expect(try running.tryPut([1], []) == AlarmTests.noSpace)
    #expect(try running.alarm(.deactivate, member(running, 1)).status == .ok)
    // The deleted data takes no space, not even at the compacted revision.
    for i in 0..<count - 2 {
      try #require(try running.tryPut(Bytes("\(i)".utf8), Bytes(repeating: 7, count: 20_000)).status == .ok)
    }
    #expect(try running.alarms().isEmpty)
    running.node.stop()
    #expect(running.sink.duplicateCount == 0)
  }

  /// The same procedure with the alarm disarmed first. Neither the deletion, which needs some space itself, nor a put
  /// during the removal raises the alarm again.
  @Test func aDisarmedNoSpaceAlarmStaysOffWhileDeletionAndCompactionFreeSpace() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) {
      $0.quota.configuredBytes = 4 << 20
      $0.apply.removalRows = 16
    }
    var count = 0
    while try running.tryPut(Bytes("\(count)".utf8), Bytes(repeating: 7, count: 1_000)).status == .ok { count += 1 }
    #expect(try running.alarm(.deactivate, member(running, 1)).status == .ok)
    let revision = try running.delete([0], [0]).header.revision
    #expect(try running.compact(revision).status == .ok)
    let rejected = try running.tryPut([1], [1]).status == .resourceExhausted
    #expect(try running.waitForRemoval() && running.alarms().isEmpty)
    #expect(try running.tryPut([1], [1]).status == .ok && (rejected || running.everything().count == 1))
    running.node.stop()
  }

  /// After a disarm without free space, deletes succeed and the next put raises the alarm again.
  @Test func afterDisarmingNoSpaceWhileOverQuotaDeletesSucceedAndAPutRaisesTheAlarmAgain() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) { $0.quota.configuredBytes = 2 << 20 }
    var count = 0
    while try running.tryPut(Bytes("\(count)".utf8), Bytes(repeating: 7, count: 20_000)).status == .ok { count += 1 }
    #expect(try running.alarm(.deactivate, member(running, 1)).status == .ok)
    #expect(try running.tryDelete(Bytes("1".utf8)).status == .ok)
    #expect(try running.alarms().isEmpty)
    #expect(try running.tryPut(Bytes("1".utf8), Bytes(repeating: 7, count: 40_000)) == AlarmTests.noSpace)
    #expect(try running.alarms().count == 1)
    running.node.stop()
  }

  /// Each put would fit by itself, so the quota must count the puts in flight.
  @Test func putsInFlightThatTogetherExceedTheQuotaRaiseTheAlarm() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) { $0.quota.configuredBytes = 2 << 20 }
    defer { #expect(running.node.database.sizes.liveBytes < 2 << 20) }
    // While a starting node still looks for revisions to remove, it rejects puts over the quota without an alarm.
    while running.node.status.isRemoving.load(ordering: .relaxed) { usleep(1_000) }
    var last: ReplyAddress?
    for i in 0..<400 {
      do { last = try running.propose(put: Bytes("\(i)".utf8), Bytes(repeating: 7, count: 20_000)) } catch { break }
    }
    _ = running.sink.wait(for: try #require(last))
    let deadline = Date().addingTimeInterval(10)
    while try running.alarms().isEmpty, Date() < deadline { usleep(2_000) }
    #expect(try running.alarms() == [member(running, 1)])
    running.node.stop()
  }

  @Test func theQuotaDefaultsToTwoGiBAndIsDisabledByANegativeValue() {
    var options = QuotaOptions()
    #expect(options.bytes == 2 << 30)
    options.configuredBytes = -1
    #expect(options.bytes == nil && Quota(options, used: .max).claim(.max))
  }

  /// A write in flight counts until its commit reports the real cost, or until the write is dropped.
  @Test func aWriteInFlightCountsAgainstTheQuotaUntilCommittedOrDropped() {
    var options = QuotaOptions()
    options.configuredBytes = 1000
    let quota = Quota(options, used: 900)
    #expect(!quota.claim(100) && !quota.claim(.max) && quota.claim(40) && !quota.claim(60) && quota.claim(59))
    #expect(!quota.claim(1) && quota.claim(0), "what needs nothing always goes")
    quota.release(Claim(bytes: 59))
    #expect(quota.claim(59))
    quota.settle(Claim(bytes: 99), used: 930)
    #expect(!quota.claim(70) && quota.claim(69))
    quota.settle(Claim(bytes: 69), used: 2000)
    #expect(!quota.claim(1) && quota.claim(0))
    quota.settle(Claim(bytes: 0), used: 10)
    #expect(quota.claim(989) && !quota.claim(1))
  }

  @Test func theCorruptAlarmRejectsWritesAndAllowsReads() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    _ = try running.put([1], [1])
    _ = try running.grant(100, id: 5)
    #expect(try running.alarm(.activate, member(running, 2)).status == .ok)
    #expect(try running.tryPut([1], [2]) == AlarmTests.corrupt)
    #expect(try running.tryDelete([1]) == AlarmTests.corrupt)
    #expect(try running.tryCompact(2) == AlarmTests.corrupt)
    #expect(try running.grant(10) == AlarmTests.corrupt && running.revoke(5) == AlarmTests.corrupt)
    let delete = TxnRequest(then: [.deleteRange(DeleteRangeRequest(.key([1])))])
    #expect(try running.txn(delete.encoded()).response == AlarmTests.corrupt)
    #expect(try running.txn(TxnRequest(then: [.range(RangeRequest(.key([1])))])).succeeded)
    #expect(try running.everything() == [[1]: [1]])
    #expect(try running.leaseIDs() == [5] && running.hash().hash != 0)
    #expect(try running.alarm(.deactivate, member(running, 2)).status == .ok)
    #expect(try running.tryPut([1], [2]).status == .ok)
    running.node.stop()
  }

  /// Copies the files as a killed process leaves them. An alarm that was not disarmed stays active, whether a
  /// checkpoint or only the WAL has it.
  @Test(arguments: seeds(2)) func alarmsSurviveACrash(seed: UInt64) throws {
    var generator = SeededGenerator(seed)
    let directory = try TemporaryDirectory()
    var path = directory.path + "/0"
    var wanted: Set<String> = []
    for round in 1...8 {
      let running = try RunningNode(path) {
        $0.checkpoint.interval_ms = 3_600_000
        $0.checkpoint.bytes = 1 << 40
        $0.checkpoint.afterReplay = round % 2 == 0
      }
      #expect(Set(try running.alarms().map(\.description)) == wanted)
      let expected: StatusCode =
        wanted.contains { $0.contains("CORRUPT") } ? .dataLoss : wanted.isEmpty ? .ok : .resourceExhausted
      #expect(try running.tryPut([1], [1]).status == expected)
      for _ in 0..<20 {
        let alarm = member(running, Int32.random(in: 1...2, using: &generator))
        if Bool.random(using: &generator) {
          #expect(try running.alarm(.activate, alarm).status == .ok)
          wanted.insert(alarm.description)
        } else {
          #expect(try running.alarm(.deactivate, alarm).status == .ok)
          wanted.remove(alarm.description)
        }
      }
      // Every third round ends without an alarm.
      if round % 3 == 0 {
        for alarm in try running.alarms() { #expect(try running.alarm(.deactivate, alarm).status == .ok) }
        wanted = []
      }
      let copy = directory.path + "/\(round)"
      try RunningNode.copyRunning(path, to: copy)
      running.node.stop()
      path = copy
    }
  }

  /// Status, health and metrics report an alarm in etcd's format.
  @Test func anAlarmAppearsInStatusHealthAndMetrics() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    func get(_ path: String) throws -> String {
      let socket = try PlainSocket(server.port)
      try socket.send("GET \(path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
      return try socket.text()
    }
    func errors() throws -> [String] {
      let response = try client.callAll(.status)[0].result.get()
      return try response.withUnsafeBytes { try StatusResponse($0) }.errors
    }
    #expect(try errors().isEmpty && get("/health").contains("200 OK") && client.alarms().alarms.isEmpty)
    let id = server.node.store.identity.memberID
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = try socket.frame()
    let activation = AlarmRequest(.activate, AlarmMember(memberID: id, alarm: 1))
    try socket.send(frame(.alarm, activation.encoded(), stream: 1))
    #expect(try socket.frame().header.code == .ok)
    #expect(try errors() == ["memberID:\(id) alarm:NOSPACE "])
    #expect(try client.alarms().alarms == [AlarmMember(memberID: id, alarm: 1)])
    let health = try get("/health")
    #expect(health.contains("503 Service Unavailable"))
    #expect(health.contains("{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}"))
    #expect(try get("/health?exclude=NOSPACE").contains("200 OK"))
    #expect(try get("/health?exclude=CORRUPT").contains("503"))
    let metrics = try get("/metrics")
    #expect(
      metrics.contains(
        "etcd_debugging_server_alarms{alarm_type=\"NOSPACE\",server_id=\"\(String(id, radix: 16))\"} 1\n"))
    #expect(metrics.contains("etcd_server_quota_backend_bytes 0\n"))
    #expect(try client.disarm(AlarmMember(memberID: id, alarm: 1)).alarms.count == 1)
    #expect(try errors().isEmpty && get("/health").contains("200 OK"))
    #expect(try !get("/metrics").contains("etcd_debugging_server_alarms{"))
  }
}
