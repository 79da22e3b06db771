// Leases on a node: deadlines, expiry through the log and restarts. Also unit tests of the lease table.
import Foundation
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import NeedletailTransport
import NeedletailServer
import TestSupport
import Testing

extension RunningNode {
  private func lease(
    _ body: [UInt8], _ run: (UnsafeRawBufferPointer, ReplyAddress) throws(StatusError) -> Void
  ) throws -> NodeResponse {
    let address = sink.address()
    do {
      try RunningNode.call(body) { (body) throws(StatusError) in try run(body, address) }
    } catch let error as StatusError {
      return NodeResponse(status: error.code, body: Bytes(error.message.utf8))
    }
    return try #require(sink.wait(for: address))
  }

  func grant(_ ttl: Int64, id: Int64 = 0) throws -> NodeResponse {
    try lease(LeaseGrantRequest(ttl: ttl, id: id).encoded()) { (body, address) throws(StatusError) in
      try node.server.grantLease(body, reply: address)
    }
  }

  func revoke(_ id: Int64) throws -> NodeResponse {
    try lease(LeaseRequest(id).encoded()) { (body, address) throws(StatusError) in
      try node.server.revokeLease(body, reply: address)
    }
  }

  func keepAlive(_ id: Int64) throws -> LeaseResponse {
    try read(
      lease(LeaseRequest(id).encoded()) { (body, address) throws(StatusError) in
        try node.server.submitLeaseRequest(.leaseKeepAlive, body, reply: address)
      })
  }

  func timeToLive(_ id: Int64, keys: Bool = false) throws -> LeaseResponse {
    try read(
      lease(LeaseRequest(id, keys: keys).encoded()) { (body, address) throws(StatusError) in
        try node.server.submitLeaseRequest(.leaseTimeToLive, body, reply: address)
      })
  }

  func leaseIDs() throws -> [Int64] {
    let response = try lease([]) { (body, address) throws(StatusError) in
      try node.server.submitLeaseRequest(.leaseLeases, body, reply: address)
    }
    return try response.body.withUnsafeBytes { try LeaseListResponse($0) }.ids
  }

  func read(_ response: NodeResponse) throws -> LeaseResponse {
    try #require(response.status == .ok, "\(response.text)")
    return try response.body.withUnsafeBytes { try LeaseResponse($0) }
  }

  func put(_ key: Bytes, lease: Int64) throws -> NodeResponse {
    try #require(sink.wait(for: try propose(put: key, [1], lease: lease)))
  }
}

@Suite struct LeaseTests {
  @Test func aLeaseReportsItsTTLAndKeysUntilItIsRevokedWhichDeletesTheKeys() throws {
    let directory = try TemporaryDirectory()
    #expect(RunningNode.options(directory.path).consensus.leases.ttlMin == 2)
    // Leases with the default minimum could expire during the test.
    let running = try RunningNode(directory.path) { $0.consensus.leases.ttlMin = 50 }
    let begun = Date()
    let granted = try running.read(try running.grant(100))
    #expect(granted.id > 0 && granted.ttl == 100 && granted.header.revision == 1 && granted.header.raftTerm == 1)
    #expect(try running.read(try running.grant(0, id: 5)).ttl == 50, "the least TTL there is")
    #expect(try running.read(try running.grant(-7, id: -5)).ttl == 50)
    #expect(
      try running.grant(10, id: 5)
        == NodeResponse(
          status: .failedPrecondition, body: Bytes("etcdserver: lease already exists".utf8)))
    #expect(
      try running.grant(9_000_000_001)
        == NodeResponse(
          status: .outOfRange, body: Bytes("etcdserver: too large lease TTL".utf8)))
    #expect(
      try running.put([1], lease: 77)
        == NodeResponse(
          status: .notFound, body: Bytes("etcdserver: requested lease not found".utf8)))
    #expect(try running.put([2], lease: granted.id).status == .ok)
    #expect(try running.put([1], lease: granted.id).status == .ok)
    let left = try running.timeToLive(granted.id, keys: true)
    let least = 98 - Int64(Date().timeIntervalSince(begun))
    #expect(left.id == granted.id && left.grantedTTL == 100 && left.ttl >= least && left.ttl <= 100)
    #expect(left.keys == [[1], [2]] && left.header.revision == 3)
    #expect(try running.timeToLive(granted.id).keys.isEmpty)
    #expect(try running.timeToLive(99).ttl == -1)
    #expect(try running.keepAlive(granted.id).ttl == 100)
    #expect(try running.keepAlive(99).ttl == 0)
    #expect(Set(try running.leaseIDs()) == [granted.id, 5, -5])
    #expect(try running.leaseIDs().last == granted.id, "those that expire first stand in front")
    let revoked = try running.read(try running.revoke(granted.id))
    #expect(revoked.header.revision == 4)
    #expect(try running.everything().isEmpty)
    #expect(
      try running.revoke(granted.id)
        == NodeResponse(
          status: .notFound, body: Bytes("etcdserver: requested lease not found".utf8)))
    #expect(try running.keepAlive(granted.id).ttl == 0)
    running.node.stop()
    #expect(running.sink.duplicateCount == 0)
  }

  @Test(.testClock) func anExpiredLeaseDeletesItsKeysAndStaysExpiredAfterARestart() throws {
    let directory = try TemporaryDirectory()
    var running = try RunningNode(directory.path)
    defer { running.node.stop() }
    // The renewed lease is shorter, so it would expire first.
    _ = try running.grant(3 * 3_600, id: 6)
    _ = try running.grant(4 * 3_600, id: 5)
    #expect(try running.put([1], lease: 5).status == .ok && running.put([2], lease: 6).status == .ok)
    for _ in 0..<3 {
      #expect(try running.keepAlive(6).ttl == 3 * 3_600)
      TestClock.advance(ms: hour_ms)
    }
    #expect(try running.keepAlive(6).ttl == 3 * 3_600 && running.everything().count == 2)
    TestClock.advance(ms: 2 * hour_ms)
    #expect(try eventually { try Array(running.everything().keys) == [[2]] })
    #expect(try running.range([1]).header.revision == 4)
    #expect(try running.leaseIDs() == [6])
    running.node.stop()
    // An expired lease stays expired after a restart. The list takes the path for many leases.
    running = try RunningNode(directory.path) { $0.consensus.leases.listedAtOnce = 0 }
    #expect(try running.leaseIDs() == [6])
    #expect(try running.keepAlive(5).ttl == 0)
  }

  /// A restart restores a lease's full TTL, unless a checkpoint has recorded the remaining TTL. A renewal clears that
  /// record.
  @Test(.testClock) func aLeaseResumesWithItsCheckpointedRemainingTTLAfterARestart() throws {
    let (hour, ttl): (Int64, Int64) = (3_600, 10 * 3_600)
    let directory = try TemporaryDirectory()
    var running = try RunningNode(directory.path) { $0.consensus.leases.checkpoint_ms = hour_ms }
    let begun = Date()
    var elapsed: Int64 { Int64(Date().timeIntervalSince(begun)) + 2 }
    _ = try running.grant(ttl, id: 5)
    _ = try running.grant(hour / 2, id: 6)
    func record(_ id: Int64) throws -> LeaseRecord? { try running.word { try running.node.store.lease($0, id) } }
    #expect(try running.timeToLive(5).grantedTTL == ttl)
    TestClock.advance(ms: hour_ms)
    #expect(try eventually { try record(5)?.remaining ?? 0 > 0 })
    let noted = try #require(try record(5)).remaining
    #expect((9 * hour - elapsed...9 * hour + 1).contains(noted))
    running.node.stop()
    running = try RunningNode(directory.path)
    let left = try running.timeToLive(5)
    #expect(left.grantedTTL == ttl && left.ttl <= noted + 1 && left.ttl >= noted - elapsed)
    #expect(try running.keepAlive(5).ttl == ttl)
    // The response has waited for the checkpoint's removal.
    #expect(try record(5)?.remaining == 0)
    running.node.stop()
  }

  /// Copies the files as a killed process leaves them. All acknowledged grants, keys and revocations survive.
  @Test(arguments: seeds(2)) func leasesSurviveACrash(seed: UInt64) throws {
    var generator = SeededGenerator(seed)
    let directory = try TemporaryDirectory()
    var path = directory.path + "/0"
    var wanted: [Int64: Set<Bytes>] = [:]
    for round in 1...6 {
      let running = try RunningNode(path) {
        $0.checkpoint.interval_ms = 3_600_000
        $0.checkpoint.bytes = 1 << 40
        $0.checkpoint.afterReplay = false
      }
      #expect(Set(try running.leaseIDs()) == Set(wanted.keys))
      for (id, keys) in wanted { #expect(Set(try running.timeToLive(id, keys: true).keys) == keys) }
      for step in 0..<60 {
        let id = Int64.random(in: 1...6, using: &generator)
        if wanted[id] == nil {
          #expect(try running.grant(1_000, id: id).status == .ok)
          wanted[id] = []
        } else if Int.random(in: 0..<6, using: &generator) == 0 {
          #expect(try running.revoke(id).status == .ok)
          wanted[id] = nil
        } else {
          let key: Bytes = [UInt8(step % 20)]
          #expect(try running.put(key, lease: id).status == .ok)
          for other in Array(wanted.keys) { wanted[other]?.remove(key) }
          wanted[id]?.insert(key)
        }
      }
      let copy = directory.path + "/\(round)"
      try RunningNode.copyRunning(path, to: copy)
      running.node.stop()
      path = copy
    }
    let last = try RunningNode(path)
    let all = wanted.values.reduce(into: Set<Bytes>()) { $0.formUnion($1) }
    #expect(Set(try last.everything().keys) == all)
    last.node.stop()
  }

  @Test func theLeaseTableExpiresEachLeaseAtItsDeadline() {
    let second: UInt64 = 1_000_000_000
    var table = LeaseTable()
    for id in Int64(1)...1_000 { table.grant(id, ttl: 1 + id % 50, now_ns: 0) }
    #expect(table.expired(now_ns: second - 1, most: 9_999).isEmpty)
    #expect(table.expired(now_ns: second, most: 5).count == 5, "at most so many at a time")
    #expect(table.expired(now_ns: second, most: 9_999).count == 15)
    #expect(table.expired(now_ns: second, most: 9_999).isEmpty, "each is proposed once")
    #expect(table.renew(50, now_ns: second) == nil, "what is being revoked can't be renewed")
    #expect(table.renew(49, now_ns: second) == 50)
    // A renewal moves the deadline, and a revocation removes it. An expiry that had no effect is retried.
    table.revoked(48)
    let late = table.expired(now_ns: 50 * second, most: 9_999)
    #expect(late.count == 1_000 - 2 && !late.contains(49) && !late.contains(48) && late.contains(50))
    #expect(table.expired(now_ns: 51 * second, most: 9_999) == [49])
    #expect(table.timeToLive(49, now_ns: 51 * second)?.remaining == 0)
    // After a start, a lease has its checkpointed TTL plus a grace period.
    table = LeaseTable()
    table.grant(1, ttl: 100, remaining: 10, now_ns: 0)
    table.restart(from_ns: second)
    #expect(table.timeToLive(1, now_ns: 0)?.remaining == 11)
    #expect(table.remaining(1, longerThan: 50, now_ns: second / 2) == 11)
    #expect(table.remaining(1, longerThan: 100, now_ns: 0) == nil)
    // Only the log undoes a checkpoint.
    #expect(table.renew(1, now_ns: second) == 100)
    #expect(table.checkpoint(of: 1) == 10)
    #expect(table.expired(now_ns: 100 * second, most: 1).isEmpty && table.expired(now_ns: 101 * second, most: 1) == [1])
  }

  @Test func leaderChangesDoNotExtendALeaseBeyondItsTTL() throws {
    let second: UInt64 = 1_000_000_000
    var table = LeaseTable()
    table.grant(1, ttl: 2, now_ns: 0)
    for now_ns in stride(from: 0, to: 10 * second, by: Int(second)) {
      table.restart(from_ns: now_ns + second / 10)
      let remaining = try #require(table.remaining(1, longerThan: 0, now_ns: now_ns))
      #expect(remaining == 2)
      table.checkpointed(1, remaining: remaining)
    }
  }

  /// The table has several pages, and the revocations move leases between them.
  @Test func aCopyOfTheLeaseExpiryListIsUnaffectedByLaterRevocationsAndRenewals() {
    var table = LeaseTable()
    for id in Int64(1)...1_024 { table.grant(id, ttl: 2_000 - id, now_ns: 0) }
    let before = table.expiries
    for id in stride(from: Int64(1), through: 1_024, by: 2) { table.revoked(id) }
    _ = table.renew(1_024, now_ns: 900_000_000_000)
    table.checkpointed(2, remaining: 1)
    let renewed = table.expiries
    table.restart(from_ns: 0)
    let even = Array(stride(from: Int64(1_024), through: 2, by: -2))
    #expect(before.count == 1_024 && before.ids == Array((1...1_024).reversed()))
    #expect(renewed.ids.first == 1_022 && renewed.ids.sorted(by: >) == even)
    #expect(table.expiries.ids == [2] + even.dropLast())
    for id in even { table.revoked(id) }
    #expect(table.count == 0 && table.expiries.ids.isEmpty)
  }

  /// A deadline beyond the clock's range saturates.
  @Test func leaseDeadlinesSaturateInsteadOfOverflowingForExtremeTTLs() {
    var table = LeaseTable()
    for (id, ttl) in [
      (Int64.max, Int64.max), (Int64.min, 18_446_744_073), (-1, 9_000_000_000), (1, -5), (2, Int64.min),
    ] {
      table.grant(id, ttl: ttl, now_ns: 1 << 60)
    }
    #expect(table.renew(.max, now_ns: 1 << 61) == .max)
    #expect(table.renew(.min, now_ns: 1 << 61) == 18_446_744_073)
    #expect(
      table.ids.sorted().filter { table.remaining($0, longerThan: 1, now_ns: 1 << 61) != nil } == [.min, -1, .max])
    #expect(table.timeToLive(.max, now_ns: 1 << 61)?.remaining == Int64((UInt64.max - 1 << 61) / 1_000_000_000))
    #expect(Set(table.expired(now_ns: 1 << 61, most: 9)) == [1, 2])
  }

  /// A client may send any number.
  @Test func aLeaseGrantAcceptsExtremeIDsRaisesTinyTTLsAndRejectsHugeOnes() throws {
    let directory = try TemporaryDirectory()
    // Leases with the default minimum could expire before they are renewed.
    let running = try RunningNode(directory.path) { $0.consensus.leases.ttlMin = 50 }
    let tooLarge = NodeResponse(status: .outOfRange, body: Bytes("etcdserver: too large lease TTL".utf8))
    for ttl in [Int64.max, 18_446_744_073, 9_000_000_001] { #expect(try running.grant(ttl) == tooLarge) }
    for (id, ttl, granted) in [(Int64.max, Int64(9_000_000_000), Int64(9_000_000_000)), (.min, .min, 50), (-1, 0, 50)] {
      let response = try running.read(running.grant(ttl, id: id))
      #expect(response.id == id && response.ttl == granted)
      #expect(try running.keepAlive(id).ttl == granted)
      #expect(try running.timeToLive(id).grantedTTL == granted)
    }
    #expect(try running.keepAlive(.min + 1).ttl == 0)
    #expect(running.failures.all.isEmpty)
    running.node.stop()
  }

  /// Grants, renews, revokes and expires leases in random order. Each lease has one timer, which fires at its deadline.
  @Test(arguments: seeds(3)) func eachLeaseHasOneTimerAndExpiresOnTime(seed: UInt64) {
    var generator = SeededGenerator(seed)
    var table = LeaseTable()
    var due: [Int64: UInt64] = [:]
    let second: UInt64 = 1_000_000_000
    for step in UInt64(0)..<5_000 {
      let now = step * second / 10
      let id = Int64.random(in: 1...300, using: &generator)
      switch Int.random(in: 0..<6, using: &generator) {
      case 0...2:
        let ttl = Int64.random(in: 1...200, using: &generator)
        table.grant(id, ttl: ttl, now_ns: now)
        due[id] = now + UInt64(ttl) * second
      case 3:
        table.revoked(id)
        due[id] = nil
      case 4:
        if let ttl = table.renew(id, now_ns: now) { due[id] = now + UInt64(ttl) * second }
      default:
        let over = due.filter { $0.value <= now }.map(\.key).sorted()
        #expect(table.expired(now_ns: now, most: .max).sorted() == over)
        for id in over {
          table.revoked(id)
          due[id] = nil
        }
      }
      #expect(table.count == due.count && table.heapCount == due.count)
    }
  }

  /// Repeatedly granting and revoking a lease of a century leaks nothing, even when its ID is reused.
  @Test func revokedLeasesLeaveNoTimers() {
    let second: UInt64 = 1_000_000_000
    var table = LeaseTable()
    for id in Int64(1)...100 { table.grant(id, ttl: 10, now_ns: 0) }
    for round in Int64(0)..<1_000_000 {
      table.grant(1_000 + round % 7, ttl: 3_000_000_000, now_ns: 0)
      table.revoked(1_000 + round % 7)
    }
    #expect(table.count == 100 && table.heapCount == 100)
    #expect(table.expired(now_ns: 10 * second, most: 9_999).sorted() == Array(1...100))
    #expect(table.expired(now_ns: 12 * second, most: 9_999).isEmpty, "each is proposed once")
  }
}
