// Reads through `LocalStore`, and its failures in each state of the replica.

import Glibc
import NeedletailBackend
import NeedletailLocal
import NeedletailMVCC
import NeedletailSystem
import TestSupport
import Testing

struct LocalStoreTests {
  private let root: TemporaryDirectory
  private let directory: String
  private var unavailable: LocalStoreError { .unavailable(dataDirectory: directory) }

  init() throws {
    root = try TemporaryDirectory()
    directory = root.file("data")
  }

  private func open(limit: Duration? = .seconds(3600)) throws(LocalStoreError) -> LocalStore {
    try LocalStore(dataDirectory: directory, maxStaleness: limit)
  }

  /// The key "k" has the value "first" at revision 2, which is durable.
  private func servingReplica() throws -> FakeReplica {
    let replica = try FakeReplica(directory)
    try replica.put(["k"], "first")
    try replica.database.checkpoint()
    replica.serve()
    return replica
  }

  @Test func getsAndRangesInOneDirectReadOfAReplicasFileDoNotSeeLaterWrites() throws {
    let (replica, store) = (try servingReplica(), try open())
    try replica.put(["a", "b", "k"], "second")
    try store.read { snapshot in
      try replica.put(["c"], "later")
      guard let record = try snapshot.get("k") else { throw LocalStoreError.corrupt }
      let numbers = [snapshot.revision, record.createRevision, record.modRevision, record.version, record.lease]
      let values = [text(record.value), try snapshot.value("c"), try snapshot.value("")]
      #expect(numbers == [5, 2, 5, 2, 0] && values == ["second", nil, nil])
      let ranges = [
        ("a", "", "a"), ("c", "", ""), ("a", "k", "ab"), ("b", "\0", "bk"), ("k", "a", ""), ("", "\0", "abk"),
      ]
      for (key, end, expected) in ranges {
        for limit in [1, 10] {
          var found = ""
          try snapshot.range(key, end) { key, _ in
            found += text(key)
            return found.count < limit
          }
          #expect(found == expected.prefix(limit))
        }
      }
    }
    #expect(try store.read(minRevision: 6) { try $0.value("c") } == "later")
    #expect(throws: LocalStoreError.behind(revision: 6, minRevision: 7)) { try store.read(minRevision: 7) { _ in } }
    store.close()
    #expect(throws: LocalStoreError.database(.closed)) { try store.value("k") }
  }

  @Test func openingAReplicasFileForDirectReadsFailsUntilTheReplicaHasStartedServing() throws {
    #expect(throws: unavailable) { try open() }
    let replica = try FakeReplica(directory)
    #expect(throws: unavailable) { try open() }
    replica.serve()
    #expect(throws: LocalStoreError.stalenessLimitInvalid) { try open(limit: .milliseconds(1999)) }
    let first = try open()
    replica.database.close()
    try open().close()
    first.close()
    unlink(directory + "/member/db-shm")
    #expect(throws: unavailable) { try open() }
    #expect(access(directory + "/member/db-shm", F_OK) != 0)
  }

  @Test func directReadsOfAReplicasFileFailIfItsLastUpstreamContactIsOlderThanTheReaderAllows() throws {
    let replica = try servingReplica()
    let (strict, lenient, unlimited) = (try open(limit: .seconds(2)), try open(), try open(limit: nil))
    replica.serve(confirmedAt_ns: bootNanoseconds() - 2_000_000_001)
    #expect(throws: LocalStoreError.stale) { try strict.value("k") }
    #expect(try lenient.value("k") == "first")
    // Neither a missing probe nor a time in the future satisfies a limit that exceeds the machine's uptime.
    let century = try open(limit: .seconds(100 * 365 * 86_400))
    for time in [0, UInt64.max] {
      replica.serve(confirmedAt_ns: time)
      #expect(throws: LocalStoreError.stale) { try century.value("k") }
      #expect(try unlimited.value("k") == "first")
    }
  }

  @Test func directReadsOfARestartedReplicasFileFailAsUnavailableUntilTheReplicaServesAgain() throws {
    let (crashed, store) = (try servingReplica(), try open())
    try crashed.put(["k"], "not durable")
    crashed.database.close()
    let restarted = try store.read { snapshot in
      let restarted = try FakeReplica(directory)
      for _ in 0..<20 { try restarted.put(["k"], "again") }
      #expect(throws: unavailable) { try store.value("k") }
      let value = try snapshot.value("k")
      #expect(value == "not durable")
      return restarted
    }
    #expect(restarted.database.sharedStatus?.confirmedAt_ns == 0)
    restarted.serve()
    #expect(try store.value("k") == "again")
  }

  @Test func directReadsContinueAfterAReplicaRestartsAndPublishesANewAvailabilityValue() throws {
    let (first, store) = (try servingReplica(), try open())
    let before = first.database.sharedStatus?.available
    first.database.close()
    let second = try FakeReplica(directory)
    second.serve()
    #expect(![0, before].contains(second.database.sharedStatus?.available))
    #expect(try store.value("k") == "first")
  }

  @Test func localStoreReadsFailWhileTheReplicaMarksItselfUnavailable() throws {
    let (replica, store) = (try servingReplica(), try open(limit: nil))
    replica.database.setSharedStatus(isAvailable: false, confirmedAt_ns: bootNanoseconds())
    #expect(throws: unavailable) { try store.value("k") }
    try replica.put(["k"], "second")
    #expect(replica.database.readersHoldingBack == [], "a failed read has kept its pin")
    replica.serve()
    #expect(try store.value("k") == "second")
  }

  @Test func localReadsOfAReplacedDataDirectoryFailOnceItsReplicaLosesUpstreamContact() throws {
    let (old, store) = (try servingReplica(), try open(limit: nil))
    #expect(rename(directory, root.file("deleted")) == 0)
    let new = try servingReplica()
    old.serve(confirmedAt_ns: 1)
    while (try? store.value("k")) != nil { usleep(10_000) }
    #expect(throws: LocalStoreError.replaced) { try store.value("k") }
    try new.put(["k"], "new")
    #expect(try open().value("k") == "new")
  }

  @Test func directReadsOfAReplicasFileFailOnAMalformedRecordOrAnUnknownFormatVersion() throws {
    let (replica, store) = (try servingReplica(), try open())
    try replica.database.write { batch in
      try [UInt8(ascii: "k")].withUnsafeBytes { try batch.put(replica.store.current, $0, $0) }
    }
    #expect(throws: LocalStoreError.corrupt) { try store.value("k") }
    #expect(throws: LocalStoreError.corrupt) { try store.read { try $0.range("a", "z") { _, _ in true } } }
    try replica.database.write { $0.setWord(StoreWord.format, 2) }
    #expect(try store.value("missing") == nil)
    try replica.database.write { $0.setWord(StoreWord.format, 3) }
    #expect(throws: LocalStoreError.unsupportedFormat(found: 3)) { try store.value("k") }
    #expect(throws: LocalStoreError.unsupportedFormat(found: 3)) { try open() }
  }

  @Test func aLongLivedReaderGrowsAReplicasFileByAtMostAboutTheLiveDataSize() throws {
    let (replica, store) = (try servingReplica(), try open())
    let keys = (0..<200).map { "key \($0)" }
    func overwrite(_ generations: Range<Int>) throws {
      for generation in generations {
        try replica.put(keys, String(repeating: "\(generation % 10)", count: 10_000))
        try replica.compact()
        try replica.database.checkpoint()
      }
    }
    try overwrite(0..<4)
    let before = replica.database.statistics
    try store.read { snapshot in
      try overwrite(4..<16)
      let isIntact = try keys.allSatisfy { try snapshot.value($0) == String(repeating: "3", count: 10_000) }
      #expect(isIntact)
      let held = try #require(replica.database.readersHoldingBack.first)
      #expect(held.process == getpid() && 1...before.liveBytes ~= held.heldBytes)
    }
    // The file grows in steps.
    #expect(replica.database.statistics.fileBytes <= before.fileBytes + before.liveBytes + 2 << 20)
  }
}
