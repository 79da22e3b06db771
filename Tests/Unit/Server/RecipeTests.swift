// Locks, elections, members and defragmentation over the native protocol: responses, wake-ups, and cleanup after a
// waiter leaves. The codes and texts are those that etcd 3.4.23 and 3.5.1 returned for the same requests.
import Foundation
import Glibc
import NeedletailClient
import NeedletailMVCC
import NeedletailTransport
import Testing

@testable import NeedletailServices

/// A connection that speaks the native protocol, one frame at a time.
private final class Caller {
  typealias Method = NeedletailTransport.Method
  let socket: PlainSocket
  private var lastStream: UInt32 = 0

  init(_ server: RunningServer) throws {
    socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = try socket.frame()
  }

  /// Sends a request and returns its stream ID.
  func send(_ method: Method, _ body: Bytes, deadline_ms: UInt32 = 0) throws -> UInt32 {
    lastStream += 1
    var header = Bytes(repeating: 0, count: FrameHeader.byteCount)
    header.withUnsafeMutableBytes { memory in
      FrameHeader(
        length: UInt32(body.count), rawMethod: method.rawValue,
        flags: method == .observe ? 0 : FrameFlags.endOfStream, stream: lastStream, status: deadline_ms
      ).store(to: memory.baseAddress!)
    }
    try socket.send(header + body)
    return lastStream
  }

  func cancel(_ stream: UInt32) throws { try socket.send(frame(.cancel, [], stream: stream)) }

  func response(_ stream: UInt32) throws -> NodeResponse {
    let (header, body) = try socket.frame()
    #expect(header.stream == stream)
    return NodeResponse(status: header.code, body: body)
  }

  func call(_ method: Method, _ body: Bytes) throws -> NodeResponse { try response(send(method, body)) }

  func read<M>(_ response: NodeResponse, _ type: (UnsafeRawBufferPointer) throws -> M) throws -> M {
    try #require(response.status == .ok, "\(response.status): \(response.text)")
    return try response.body.withUnsafeBytes(type)
  }

  func grant(_ ttl: Int64 = Int64(day_ms / 1_000), id: Int64 = 0) throws -> Int64 {
    try read(call(.leaseGrant, LeaseGrantRequest(ttl: ttl, id: id).encoded())) { try LeaseResponse($0) }.id
  }

  func revoke(_ id: Int64) throws { #expect(try call(.leaseRevoke, LeaseRequest(id).encoded()).status == .ok) }

  func keys(_ prefix: String) throws -> [KeyValue] {
    let body = RangeRequest(.prefix(Bytes(prefix.utf8))).encoded()
    return try read(call(.range, body)) { try RangeResponse($0) }.kvs
  }

  func lock(_ name: String, _ lease: Int64) throws -> LockResponse {
    try read(call(.lock, lockBody(name, lease))) { try LockResponse($0) }
  }

  func unlock(_ key: Bytes) throws -> HeaderResponse {
    try read(call(.unlock, nameBody(key))) { try HeaderResponse($0) }
  }

  func campaign(_ name: String, _ lease: Int64, _ value: String) throws -> CampaignResponse {
    try read(call(.campaign, campaignBody(name, lease, value))) { try CampaignResponse($0) }
  }
}

private func lockBody(_ name: String, _ lease: Int64) -> Bytes {
  LockRequest(name: Bytes(name.utf8), lease: lease).encoded()
}

/// An UnlockRequest or a LeaderRequest.
private func nameBody(_ name: Bytes) -> Bytes { LeaderRequest(name).encoded() }

private func nameBody(_ name: String) -> Bytes { nameBody(Bytes(name.utf8)) }

private func campaignBody(_ name: String, _ lease: Int64, _ value: String) -> Bytes {
  CampaignRequest(name: Bytes(name.utf8), lease: lease, value: Bytes(value.utf8)).encoded()
}

private func hex(_ name: String, _ lease: Int64) -> Bytes { Bytes("\(name)/\(String(lease, radix: 16))".utf8) }

private func unknown(_ text: String) -> NodeResponse {
  NodeResponse(status: .unknown, body: Bytes(text.utf8))
}

@Suite struct RecipeTests {
  @Test(arguments: reactorKinds)
  func aLockPassesToItsWaitersInOrder(kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    let callers = try (0..<4).map { _ in try Caller(server) }
    let leases = try callers.map { try $0.grant() }
    let first = try callers[0].lock("n", leases[0])
    #expect(first.key == hex("n", leases[0]) && first.header.revision == 2)
    // The session already holds the lock. A second request only writes its key again.
    #expect(try callers[0].lock("n", leases[0]).key == first.key)
    #expect(try callers[0].keys("n/").map { [$0.createRevision, $0.modRevision, $0.lease] } == [[2, 3, leases[0]]])
    // The other callers queue in arrival order.
    var waiting: [UInt32] = []
    for at in 1..<4 {
      waiting.append(try callers[at].send(.lock, lockBody("n", leases[at])))
      #expect(try eventually { try callers[0].keys("n/").count == at + 1 })
    }
    for at in 1..<4 {
      let gone = try callers[at - 1].unlock(hex("n", leases[at - 1]))
      let won = try callers[at].read(callers[at].response(waiting[at - 1])) { try LockResponse($0) }
      #expect(won.key == hex("n", leases[at]) && won.header.revision == gone.header?.revision)
      #expect(try Set(callers[0].keys("n/").map(\.lease)) == Set(leases[at...]))
    }
    // Unlocking a missing key, or locking another name, affects no other caller.
    #expect(try callers[0].unlock(Bytes("nothing".utf8)).header?.revision == 9)
    #expect(try callers[0].lock("", leases[0]).key == hex("", leases[0]))
    #expect(eventually { server.node.watch.figures.watchers.load(ordering: .relaxed) == 0 })
    server.stop()
  }

  @Test func aLockOrCampaignRequestWithoutALeaseGetsANewLeaseForItsKey() throws {
    let server = try RunningServer(.auto)
    let caller = try Caller(server)
    let won = try caller.lock("z", 0)
    let pair = try #require(try caller.keys("z/").first)
    #expect(pair.key == won.key && won.key == hex("z", pair.lease) && pair.lease != 0)
    let left = try caller.read(caller.call(.leaseTimeToLive, LeaseRequest(pair.lease).encoded())) {
      try LeaseResponse($0)
    }
    #expect(left.grantedTTL == 60)
    // A negative id is written as Go writes it.
    #expect(try caller.grant(id: -21) == -21)
    #expect(try caller.lock("m", -21).key == Bytes("m/-15".utf8))
    let shown = try caller.campaign("e", 0, "v")
    #expect(try caller.keys("e/").first?.lease == shown.leader.lease && shown.leader.lease != 0)
    server.stop()
  }

  @Test func lockAndElectionCallsWithABadLeaseKeyOrLeaderFailWithEtcdsErrorMessages() throws {
    let server = try RunningServer(.auto)
    let caller = try Caller(server)
    let missing = unknown("etcdserver: requested lease not found")
    #expect(try caller.call(.lock, lockBody("n", 999)) == missing)
    #expect(try caller.call(.lock, lockBody("n", -1)) == missing)
    #expect(try caller.call(.campaign, campaignBody("n", 999, "v")) == missing)
    #expect(try caller.call(.unlock, nameBody("")) == unknown("etcdserver: key is not provided"))
    #expect(try caller.call(.leader, nameBody("e")) == unknown("election: no leader"))
    let noKey = unknown("\"leader\" field must be provided")
    #expect(try caller.call(.proclaim, LeaderKeyRequest(value: [1]).encoded()) == noKey)
    #expect(try caller.call(.resign, LeaderKeyRequest().encoded()) == noKey)
    let noName = unknown("etcdserver: key is not provided")
    #expect(try caller.call(.proclaim, LeaderKeyRequest(LeaderKey(), value: [1]).encoded()) == noName)
    #expect(try caller.call(.resign, LeaderKeyRequest(LeaderKey()).encoded()) == noName)
    let lease = try caller.grant()
    var leader = try caller.campaign("e", lease, "v").leader
    leader.lease = 999
    #expect(try caller.call(.proclaim, LeaderKeyRequest(leader, value: [1]).encoded()) == missing)
    leader.lease = lease
    leader.revision += 1
    #expect(
      try caller.call(.proclaim, LeaderKeyRequest(leader, value: [1]).encoded()) == unknown("election: not leader"))
    // Resigning a leadership that no longer exists succeeds and changes nothing.
    #expect(try caller.call(.resign, LeaderKeyRequest(leader).encoded()).status == .ok)
    #expect(try caller.keys("e/").map(\.value) == [Bytes("v".utf8)])
    for method in [Caller.Method.lock, .unlock, .campaign, .proclaim, .resign, .leader, .memberList, .memberAdd] {
      let response = try caller.call(method, [0x0a, 0x7f])
      #expect(response.status == .invalidArgument && response.text.contains("malformed"))
    }
    server.stop()
  }

  @Test func anElectionObserverReceivesEachNewLeaderAndEachChangeOfTheLeadersValueInOrder() throws {
    let server = try RunningServer(.auto)
    let (caller, candidate, watcher) = (try Caller(server), try Caller(server), try Caller(server))
    let leases = [try caller.grant(), try candidate.grant()]
    let observing = try watcher.send(.observe, nameBody("e"))
    let first = try caller.campaign("e", leases[0], "v")
    #expect(first.leader == LeaderKey(name: Bytes("e".utf8), key: hex("e", leases[0]), revision: 2, lease: leases[0]))
    #expect(first.header.revision == 2)
    // The observer is on another connection. If it began later, it would miss the first value.
    var seen = [try watcher.read(watcher.response(observing)) { try LeaderResponse($0) }]
    // A second campaign of the same session publishes its new value. The header is that of the transaction that found
    // the key and wrote it again, which the observer does not see.
    #expect(try caller.campaign("e", leases[0], "v2").header.revision == 3)
    #expect(try caller.campaign("e", leases[0], "v2").header.revision == 5)
    let led = try caller.read(caller.call(.leader, nameBody("e"))) { try LeaderResponse($0) }
    #expect(led.kv.value == Bytes("v2".utf8) && led.kv.createRevision == 2 && led.header.revision == 5)
    let waiting = try candidate.send(.campaign, campaignBody("e", leases[1], "w"))
    #expect(try eventually { try caller.keys("e/").count == 2 })
    let shown = try caller.call(.proclaim, LeaderKeyRequest(first.leader, value: Bytes("v3".utf8)).encoded())
    #expect(try caller.read(shown) { try HeaderResponse($0) }.header?.revision == 7)
    // With lease 0, the value is published under a new lease, as in etcd.
    var anonymous = first.leader
    anonymous.lease = 0
    #expect(try caller.call(.proclaim, LeaderKeyRequest(anonymous, value: Bytes("v4".utf8)).encoded()).status == .ok)
    #expect(try caller.keys("e/").first.map { $0.lease != leases[0] && $0.lease != 0 } == true)
    let gone = try caller.call(.resign, LeaderKeyRequest(first.leader).encoded())
    #expect(try caller.read(gone) { try HeaderResponse($0) }.header?.revision == 9)
    let second = try candidate.read(candidate.response(waiting)) { try CampaignResponse($0) }
    #expect(second.leader.key == hex("e", leases[1]) && second.header.revision == 6 && second.leader.revision == 6)
    #expect(try candidate.call(.resign, LeaderKeyRequest(second.leader).encoded()).status == .ok)
    _ = try caller.campaign("e", leases[0], "again")
    while seen.last?.kv.value != Bytes("again".utf8) {
      seen.append(try watcher.read(watcher.response(observing)) { try LeaderResponse($0) })
    }
    #expect(seen.map { String(decoding: $0.kv.value, as: UTF8.self) } == ["v", "v2", "v3", "v4", "w", "again"])
    #expect(seen.map(\.kv.modRevision) == [2, 4, 7, 8, 6, 11])
    #expect(seen[4].header.revision >= 9 && seen[5].header.revision >= 11)
    // Ending the stream removes the observer.
    try watcher.socket.send(frame(Caller.Method.observe.rawValue, [], stream: observing, flags: FrameFlags.endOfStream))
    let (header, _) = try watcher.socket.frame()
    #expect(header.flags == FrameFlags.response | FrameFlags.endOfStream && header.code == .ok)
    #expect(eventually { server.node.watch.figures.watchers.load(ordering: .relaxed) == 0 })
    server.stop()
  }

  /// A waiter's key is deleted after a cancel frame, a lost connection or a half-close.
  @Test(arguments: reactorKinds)
  func aCancelledOrDisconnectedWaiterLeavesTheLockQueue(kind: ReactorKind) throws {
    let server = try RunningServer(kind)
    let owner = try Caller(server)
    let lease = try owner.grant()
    _ = try owner.lock("n", lease)
    func wait(_ caller: Caller, _ lease: Int64) throws -> UInt32 {
      let stream = try caller.send(.lock, lockBody("n", lease))
      #expect(try eventually { try owner.keys("n/").contains { $0.lease == lease } })
      return stream
    }
    func isAlone() throws -> Bool { try eventually { try owner.keys("n/").map(\.lease) == [lease] } }

    let patient = try Caller(server)
    let stream = try wait(patient, try patient.grant())
    try patient.cancel(stream)
    let cancelled = try patient.response(stream)
    #expect(cancelled.status == .cancelled && cancelled.text == "context canceled")
    #expect(try isAlone())
    // Cancelling an unknown call is harmless, and the connection stays open.
    try patient.cancel(99)
    #expect(try patient.keys("n/").count == 1)

    var lost: Caller? = try Caller(server)
    if let caller = lost { _ = try wait(caller, try caller.grant()) }
    lost = nil
    #expect(try isAlone())

    let half = try Caller(server)
    _ = try wait(half, try half.grant())
    half.socket.finishSending()
    #expect(try isAlone())
    #expect(try half.socket.isAtEnd())

    // The owner is not a waiter, so cancelling its repeated request keeps its key.
    let again = try owner.send(.lock, lockBody("n", lease))
    #expect(try owner.response(again).status == .ok)
    try owner.cancel(again)
    #expect(try owner.keys("n/").count == 1)
    #expect(eventually { server.node.watch.figures.watchers.load(ordering: .relaxed) == 0 })
    server.stop()
  }

  /// Two calls of one session share a key, which stays until the last of them leaves.
  @Test func cancellingOneOfTwoLockCallsWithTheSameLeaseKeepsTheirSharedKeyForTheOther() throws {
    let server = try RunningServer(.auto)
    let (owner, first, second) = (try Caller(server), try Caller(server), try Caller(server))
    let (lease, shared) = (try owner.grant(), try owner.grant())
    let held = try owner.lock("n", lease)
    let one = try first.send(.lock, lockBody("n", shared))
    #expect(try eventually { try owner.keys("n/").count == 2 })
    let two = try second.send(.lock, lockBody("n", shared))
    // The second call is queued once its two watches exist in addition to the first call's.
    #expect(eventually { server.node.watch.figures.watchers.load(ordering: .relaxed) == 4 })
    try first.cancel(one)
    #expect(try first.response(one).status == .cancelled)
    #expect(try owner.keys("n/").count == 2)
    _ = try owner.unlock(held.key)
    #expect(try second.read(second.response(two)) { try LockResponse($0) }.key == hex("n", shared))
    server.stop()
  }

  /// A waiter whose session ends fails immediately, and the later waiters move up.
  @Test(.testClock) func aWaitingLockOrCampaignCallFailsWhenItsLeaseExpiresOrIsRevoked() throws {
    let server = try RunningServer(.auto)
    let (owner, second, third) = (try Caller(server), try Caller(server), try Caller(server))
    let lease = try owner.grant()
    let held = try owner.lock("n", lease)
    let waiting = try second.send(.lock, lockBody("n", try owner.grant(3_600)))
    #expect(try eventually { try owner.keys("n/").count == 2 })
    let behind = try third.send(.lock, lockBody("n", try owner.grant()))
    #expect(try eventually { try owner.keys("n/").count == 3 })
    TestClock.advance(ms: hour_ms)
    #expect(try second.response(waiting) == unknown("mutex: session is expired"))
    #expect(try owner.keys("n/").count == 2)
    _ = try owner.unlock(held.key)
    #expect(try third.response(behind).status == .ok)
    // The same for a candidate whose lease is revoked.
    let leader = try owner.campaign("e", lease, "v")
    let brief = try owner.grant()
    let campaign = try second.send(.campaign, campaignBody("e", brief, "w"))
    #expect(try eventually { try owner.keys("e/").count == 2 })
    try owner.revoke(brief)
    #expect(try second.response(campaign) == unknown("election: not leader"))
    #expect(try owner.keys("e/").map(\.key) == [leader.leader.key])
    server.stop()
  }

  /// Each of many waiters gets the lock once and in order, regardless of which others cancel.
  @Test(arguments: seeds(2)) func aLongLockQueueKeepsItsOrderDespiteCancellations(seed: UInt64) throws {
    let server = try RunningServer(.auto)
    let owner = try Caller(server)
    let held = try owner.lock("n", try owner.grant())
    var generator = SeededGenerator(seed)
    var queue: [(caller: Caller, stream: UInt32, lease: Int64)] = []
    for at in 0..<60 {
      let caller = try Caller(server)
      let lease = try caller.grant()
      queue.append((caller, try caller.send(.lock, lockBody("n", lease)), lease))
      #expect(try eventually { try owner.keys("n/").count == at + 2 })
    }
    for at in queue.indices.filter({ _ in Int.random(in: 0..<3, using: &generator) == 0 }).reversed() {
      try queue[at].caller.cancel(queue[at].stream)
      #expect(try queue[at].caller.response(queue[at].stream).status == .cancelled)
      queue.remove(at: at)
    }
    #expect(try eventually { try owner.keys("n/").count == queue.count + 1 })
    _ = try owner.unlock(held.key)
    for entry in queue {
      let won = try entry.caller.read(entry.caller.response(entry.stream)) { try LockResponse($0) }
      #expect(won.key == hex("n", entry.lease))
      #expect(try owner.keys("n/").min { $0.createRevision < $1.createRevision }?.lease == entry.lease)
      _ = try entry.caller.unlock(won.key)
    }
    #expect(try owner.keys("n/").isEmpty)
    server.stop()
    // The queue is read once for the first caller and once for each waiter that reaches the front. An arrival or a
    // cancelled predecessor causes no read.
    #expect(server.node.server.recipes.queueReads <= queue.count + 4)
  }

  /// An observer that does not read is sent only its budget, and the rest later. It never misses the last value.
  @Test func aSlowElectionObserverIsThrottledButReceivesEveryProclaimedValueInOrder() throws {
    let server = try RunningServer(.auto)
    let (caller, slow) = (try Caller(server), try Caller(server))
    let leader = try caller.campaign("e", try caller.grant(), "v").leader
    let observing = try slow.send(.observe, nameBody("e"))
    #expect(try slow.read(slow.response(observing)) { try LeaderResponse($0) }.kv.value == Bytes("v".utf8))
    let value = Bytes(repeating: 7, count: 100_000)
    for at in 0..<400 {
      let body = LeaderKeyRequest(leader, value: Bytes("\(at)/".utf8) + value).encoded()
      #expect(try caller.call(.proclaim, body).status == .ok)
    }
    let sent = server.group.counters(0).read(.sentBytes) + server.group.counters(1).read(.sentBytes)
    #expect(sent < 20 << 20, "the slow observer was sent too much: \(sent)")
    var last: Int64 = 2
    for at in 0..<400 {
      let seen = try slow.read(slow.response(observing)) { try LeaderResponse($0) }.kv
      #expect(seen.value.starts(with: "\(at)/".utf8) && seen.modRevision == last + 1)
      last = seen.modRevision
    }
    server.stop()
  }

  /// An election over a large part of the store would block all others.
  @Test func observingAnElectionWithTooManyCandidatesFailsAndLocksStillWork() throws {
    let server = try RunningServer(.auto) { $0.reads.inlineRecords = 50 }
    let caller = try Caller(server)
    for i in 0..<101 { #expect(try caller.call(.put, putBody("e/\(i)", [1])).status == .ok) }
    let rejected = try caller.response(caller.send(.observe, nameBody("e")))
    #expect(rejected == unknown("needletail: the lock or election has too many candidates"))
    // Other locks still work.
    #expect(try caller.lock("n", caller.grant()).key.starts(with: "n/".utf8))
    server.stop()
  }

  /// A connection's waiting calls are limited, and its other requests are still served. A stop does not wait for those
  /// calls.
  @Test func waitingLockCallsAreLimitedPerConnectionAndDoNotDelayShutdown() throws {
    let server = try RunningServer(.auto)
    let (owner, many) = (try Caller(server), try Caller(server))
    _ = try owner.lock("n", try owner.grant())
    let lease = try owner.grant()
    for _ in 0..<1024 { _ = try many.send(.lock, lockBody("n", lease)) }
    let rejected = try many.response(many.send(.lock, lockBody("n", lease)))
    #expect(rejected == unknown("etcdserver: too many requests"))
    #expect(try eventually { try many.keys("n/").count == 2 })
    let begun = Date()
    server.stop(within_ms: 60_000)
    #expect(Date().timeIntervalSince(begun) < 60, "the stop waited for locks")
  }

  @Test func aOneMemberClusterAddsAndRemovesALearnerButRejectsUnknownIDsBadURLsAndSelfRemoval() throws {
    let server = try RunningServer(.auto) {
      $0.member.name = "solo"
      $0.cluster.name = "solo"
      $0.cluster.peerURLs = ["http://127.0.0.1:7001"]
      $0.cluster.clientURLs = ["http://127.0.0.1:7000"]
      $0.member.clientURLs = ["http://127.0.0.1:7000"]
    }
    let caller = try Caller(server)
    var lists: [MemberResponse] = []
    for linearizable in [false, true] {
      let request = MemberListRequest(linearizable: linearizable)
      lists.append(try caller.read(caller.call(.memberList, request.encoded())) { try MemberResponse($0) })
    }
    let me = try #require(lists[0].members.first)
    #expect(lists[0] == lists[1] && lists[0].members.count == 1 && me.id == server.node.directory.identity.memberID)
    #expect(me.name == "solo" && me.peerURLs == ["http://127.0.0.1:7001"] && me.clientURLs == ["http://127.0.0.1:7000"])
    #expect(!me.isLearner && lists[0].header.revision == 0 && lists[0].header.memberID == me.id)

    func ask(_ method: Caller.Method, _ id: UInt64 = 0, _ urls: [String] = []) throws -> NodeResponse {
      guard method == .memberAdd else {
        return try caller.call(method, MemberUpdateRequest(id: id, peerURLs: urls).encoded())
      }
      var request = MemberAddRequest()
      (request.peerURLs, request.isLearner) = (urls, true)
      return try caller.call(method, request.encoded())
    }
    func rejected(_ code: StatusCode, _ text: String) -> NodeResponse {
      NodeResponse(status: code, body: Bytes(text.utf8))
    }
    let stranger = rejected(.notFound, "etcdserver: member not found")
    for method in [Caller.Method.memberRemove, .memberUpdate, .memberPromote] {
      #expect(try ask(method, 5, ["http://127.0.0.1:9"]) == stranger)
    }
    #expect(
      try ask(.memberRemove, me.id)
        == unknown("etcdserver: re-configuration failed due to not enough started members"))
    #expect(
      try ask(.memberPromote, me.id)
        == rejected(.failedPrecondition, "etcdserver: can only promote a learner member"))
    let badURLs = rejected(.invalidArgument, "etcdserver: given member URLs are invalid")
    #expect(try ask(.memberAdd) == badURLs)
    for url in ["nonsense", "http://127.0.0.1:77/p", "http://127.0.0.1", "ftp://h:1", "http://:1", "http://h:99999"] {
      #expect(try ask(.memberAdd, 0, [url]) == badURLs, "\(url)")
    }
    #expect(
      try ask(.memberAdd, 0, me.peerURLs) == rejected(.failedPrecondition, "etcdserver: Peer URLs already exists"))
    let two = try caller.read(ask(.memberAdd, 0, ["http://127.0.0.1:9"])) { try MemberResponse($0, isAdd: true) }
    let learner = try #require(two.added)
    #expect(two.members.count == 2 && learner.isLearner && learner.name.isEmpty)
    let one = try caller.read(ask(.memberRemove, learner.id)) { try MemberResponse($0) }
    #expect(one.members == [me])
    let moved = try caller.read(ask(.memberUpdate, me.id, ["http://127.0.0.1:9"])) { try MemberResponse($0) }
    #expect(moved.members.map(\.peerURLs) == [["http://127.0.0.1:9"]])
    let same = try caller.read(ask(.memberUpdate, me.id, me.peerURLs)) { try MemberResponse($0) }
    #expect(same.members == [me])
    #expect(try ask(.moveLeader, me.id) == NodeResponse(status: .ok, body: []))
    for id: UInt64 in [0, 5] {
      #expect(try ask(.moveLeader, id) == rejected(.failedPrecondition, "etcdserver: bad leader transferee"))
    }
    server.stop()
  }

  /// Defragmentation returns deleted and compacted space to the file system, concurrently with reads and writes.
  @Test func defragmentationShrinksTheDatabaseFile() throws {
    let server = try RunningServer(.auto)
    let caller = try Caller(server)
    for at in 0..<300 {
      #expect(try caller.call(.put, putBody("k\(at)", Bytes(repeating: 1, count: 100_000))).status == .ok)
    }
    #expect(try caller.call(.defragment, []) == NodeResponse(status: .ok, body: []))
    let full = server.node.database.statistics.fileBytes
    let deletion = DeleteRangeRequest(.prefix(Bytes("k".utf8))).encoded()
    let deleted = try caller.read(caller.call(.deleteRange, deletion)) { try DeleteRangeResponse($0) }
    #expect(deleted.deleted == 300)
    #expect(try caller.call(.put, putBody("x", [1])).status == .ok)
    let compaction = CompactionRequest(deleted.header.revision, true).encoded()
    #expect(try caller.call(.compact, compaction).status == .ok)
    let other = try Caller(server)
    let asked = try caller.send(.defragment, [])
    for _ in 0..<50 { #expect(try other.call(.put, putBody("y", [2])).status == .ok) }
    #expect(try caller.response(asked) == NodeResponse(status: .ok, body: []))
    #expect(server.node.database.statistics.fileBytes < full / 2)
    #expect(try caller.keys("").map(\.key) == [Bytes("x".utf8), Bytes("y".utf8)])
    server.stop()
    // A stopped server cannot defragment.
    #expect(throws: StatusError.stopped) { try server.node.server.defragment(reply: ResponseBox().address()) }
  }
}
