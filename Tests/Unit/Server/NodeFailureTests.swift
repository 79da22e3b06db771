// Unusable directories, WALs that do not match their database, and disks that fill up or fail.
import Foundation
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServer
import NeedletailTransport
import NeedletailWAL
import TestSupport
import Testing

@Suite struct NodeFailureTests {
  private func expectStartError(_ path: String, line: Int = #line, _ matches: (RecoveryError) -> Bool) {
    do {
      let running = try RunningNode(path)
      running.node.stop()
      Issue.record("line \(line): it started")
    } catch let error as RecoveryError {
      #expect(matches(error), "line \(line): \(error)")
    } catch {
      Issue.record("line \(line): \(error)")
    }
  }

  private func filled(_ path: String, _ count: Int = 100) throws {
    let running = try RunningNode(path)
    for i in 0..<count { _ = try running.put(Bytes("k\(i)".utf8), Bytes(repeating: 1, count: 200)) }
    running.node.stop()
  }

  @Test func aSecondNodeInTheSameDirectoryIsRejected() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    expectStartError(directory.path) { $0 == .directoryInUse(path: directory.path) }
    _ = try running.put([1], [1])
    running.node.stop()
    try RunningNode(directory.path).node.stop()
  }

  /// A data directory that was copied may link to the log of the one that it was copied from.
  @Test func aWALInUseByAnotherNodeIsRejected() throws {
    let (first, second) = (try TemporaryDirectory(), try TemporaryDirectory())
    try filled(first.path)
    let files = FileManager.default
    try files.copyItem(atPath: first.path + "/member", toPath: second.path + "/member")
    try files.removeItem(atPath: second.path + "/member/wal")
    try files.createSymbolicLink(atPath: second.path + "/member/wal", withDestinationPath: first.path + "/member/wal")
    let running = try RunningNode(first.path)
    defer { running.node.stop() }
    expectStartError(second.path) { $0 == .directoryInUse(path: second.path + "/member/wal") }
  }

  @Test func aDataDirectoryThatCannotBeCreatedPreventsTheStart() throws {
    let directory = try TemporaryDirectory()
    let file = directory.path + "/file"
    try Data([1]).write(to: URL(fileURLWithPath: file))
    expectStartError(file) { if case .system(_, file, ENOTDIR) = $0 { true } else { false } }
    expectStartError(file + "/below") { if case .system(_, _, ENOTDIR) = $0 { true } else { false } }
    try RunningNode(directory.path + "/a/b").node.stop()
  }

  @Test func startupFailsIfTheClusterAndMemberIDFileIsCorruptMissingOrFromAnotherMember() throws {
    let directory = try TemporaryDirectory()
    try filled(directory.path)
    let file = directory.path + "/member/identity"
    let good = try Data(contentsOf: URL(fileURLWithPath: file))
    func write(_ data: Data) throws { try data.write(to: URL(fileURLWithPath: file)) }
    for i in good.indices {
      var bad = good
      bad[i] ^= 4
      try write(bad)
      expectStartError(directory.path) { if case .badIdentity(file, _) = $0 { true } else { false } }
    }
    try write(good.prefix(20))
    expectStartError(directory.path) { if case .badIdentity = $0 { true } else { false } }
    try FileManager.default.removeItem(atPath: file)
    expectStartError(directory.path) { if case .badIdentity = $0 { true } else { false } }
    // With another member's identity file, neither the database nor the WAL matches.
    let other = try TemporaryDirectory()
    try filled(other.path, 1)
    try FileManager.default.copyItem(atPath: other.path + "/member/identity", toPath: file)
    expectStartError(directory.path) { if case .badIdentity = $0 { true } else { false } }
    try write(good)
    try RunningNode(directory.path).node.stop()
  }

  @Test func aWALEndingBeforeOrStartingAfterTheAppliedIndexPreventsTheStart() throws {
    let directory = try TemporaryDirectory()
    let empty = directory.path + "/empty"
    try filled(empty, 0)
    let full = directory.path + "/full"
    try FileManager.default.copyItem(atPath: empty, toPath: full)
    try filled(full, 100)
    let wal = "/member/wal"
    // An older WAL ends before the database's applied index.
    let old = directory.path + "/old"
    try FileManager.default.copyItem(atPath: full, toPath: old)
    try FileManager.default.removeItem(atPath: old + wal)
    try FileManager.default.copyItem(atPath: empty + wal, toPath: old + wal)
    expectStartError(old) { if case .logEndsEarly(100..., 0...1) = $0 { true } else { false } }
    // An older database, with a WAL whose segments were recycled since.
    let running = try RunningNode(full) {
      $0.log.segmentSize = 64 << 10
      $0.log.groupSize = 16 << 10
      $0.checkpoint.bytes = 100_000
    }
    for i in 0..<400 { _ = try running.put(Bytes("k\(i)".utf8), Bytes(repeating: 1, count: 2000)) }
    running.node.stop()
    let gap = directory.path + "/gap"
    try FileManager.default.copyItem(atPath: empty, toPath: gap)
    try FileManager.default.removeItem(atPath: gap + wal)
    try FileManager.default.copyItem(atPath: full + wal, toPath: gap + wal)
    expectStartError(gap) { if case .logGap(0...1, _) = $0 { true } else { false } }
  }

  @Test func walEntriesOfAnUnknownVersionPreventTheStart() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    _ = try running.put([1], [1])
    running.node.stop()
    var options = RunningNode.options(directory.path).log
    options.storeID = running.node.directory.identityFile.logID
    let log = try WAL.open(directory: directory.path + "/member/wal", options: options) { _ in }
    for bad in [Bytes([9, 1, 0]), [1, 99, 0], [1], [1, 1, 0xff]] {
      _ = try bad.withUnsafeBytes { bytes throws(WALError) in
        try log.append(index: log.last.index + 1, term: 1, payload: bytes)
      }
    }
    log.close()
    expectStartError(directory.path) { if case .badEntry = $0 { true } else { false } }
  }

  /// The WAL cannot get another segment. Writes are rejected with etcd's error, and reads continue. Once space is free,
  /// every accepted write is present.
  @Test func aNodeWithAFullWALDiskRejectsWritesUntilSpaceIsFreedAndLosesNoAcceptedWrite() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultSwitch()
    let adjust: (inout NodeOptions) -> Void = { options in
      options.log.segmentSize = 64 << 10
      options.log.groupSize = 16 << 10
      options.log.spareSegments = 0
      options.log.background = false
      options.consensus.fullRetry_ms = 20
      let log = options.log
      let path = directory.path + "/member/wal"
      options.makeLogDevice = { () throws(WALError) in
        FaultyDevice(try FileLogDevice(directory: path, options: log), disk)
      }
    }
    let running = try RunningNode(directory.path, adjust)
    for i in 0..<5 { _ = try running.put(Bytes("before-\(i)".utf8), [1]) }
    disk.set(.full)
    var taken: [Bytes] = []
    var unknown: [Bytes] = []
    var rejected = 0
    for i in 0..<200 where rejected < 5 {
      let key = Bytes("during-\(i)".utf8)
      do {
        let address = try running.propose(put: key, Bytes(repeating: 2, count: 3000))
        let response = try #require(running.sink.wait(for: address))
        switch response.status {
        case .ok: taken.append(key)
        case .resourceExhausted:
          #expect(response.text == StatusError.noSpace.message)
          rejected += 1
        default:
          #expect(response.text == StatusError.timedOut.message)
          unknown.append(key)
        }
      } catch let error as StatusError {
        #expect(error == .noSpace)
        rejected += 1
      }
    }
    #expect(rejected == 5 && !taken.isEmpty)
    #expect(try running.everything().count >= 5 + taken.count)
    disk.set(.working)
    var isBack = false
    for _ in 0..<1_000 where !isBack {
      usleep(20_000)
      isBack = (try? running.put(Bytes("after".utf8), [3])) != nil
    }
    #expect(isBack)
    let all = try running.everything()
    for key in taken + unknown { #expect(all[key] != nil) }
    #expect(all.count == 5 + taken.count + unknown.count + 1)
    running.node.stop()
    #expect(running.failures.all.isEmpty && running.sink.duplicateCount == 0)
    let again = try RunningNode(directory.path)
    #expect(try again.everything() == all)
    again.node.stop()
  }

  /// The limit applies regardless of which thread waits for the database.
  @Test func writesAreRejectedOnceTooManyEntriesWaitToBeApplied() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) { $0.consensus.applyLagLimit = 10 }
    defer { running.node.stop() }
    for i in 0..<20 { _ = try running.put([UInt8(i)], [1]) }
    var taken: [ReplyAddress] = []
    #expect(throws: StatusError.tooManyRequests) {
      try running.node.database.write { _ in
        for _ in 0..<500 {
          taken.append(try running.propose(put: [1], [2]))
          usleep(10_000)
        }
      }
    }
    #expect(taken.allSatisfy { running.sink.wait(for: $0)?.status == .ok })
  }

  @Test func aWALDiskFailureIsReportedOnceAndStopsWritesButNotReads() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultSwitch()
    let running = try RunningNode(directory.path) { options in
      let log = options.log
      let path = directory.path + "/member/wal"
      options.makeLogDevice = { () throws(WALError) in
        FaultyDevice(try FileLogDevice(directory: path, options: log), disk)
      }
    }
    for i in 0..<20 { _ = try running.put([UInt8(i)], [1]) }
    disk.set(.broken)
    let address = try running.propose(put: [100], [1])
    let reasons = running.failures.wait()
    #expect(reasons.count == 1 && reasons[0].contains("write-ahead log"), "\(reasons)")
    #expect(running.sink.wait(for: address, seconds: 0.2)?.status != .ok, "acknowledged without being durable")
    do {
      _ = try running.propose(put: [101], [1])
      Issue.record("taken after the failure")
    } catch let error as StatusError { #expect(error == .stopped) }
    // Reads of published data continue.
    #expect(try running.everything().count == 20)
    running.node.stop()
    #expect(running.failures.all.count == 1)
    let again = try RunningNode(directory.path)
    #expect(try again.everything().count >= 20)
    again.node.stop()
  }

  /// The database cannot grow. Committed entries wait, and are neither skipped nor rejected. New proposals are
  /// rejected, and reads continue. Once space is free, every accepted write is applied and acknowledged in order.
  @Test func aFullDatabaseDiskStallsApplyUntilSpaceIsFreed() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultSwitch()
    let running = try RunningNode(directory.path) { options in
      options.log.segmentSize = 16 << 20
      options.checkpoint.interval_ms = 3_600_000
      options.makePageStore = { () throws(DatabaseError) in try MemoryPageStore(disk) }
    }
    _ = try running.put(Bytes("first".utf8), [1])
    disk.set(.full)
    var open: [ReplyAddress] = []
    var rejected = 0
    for i in 0..<400 where rejected == 0 {
      do {
        open.append(try running.propose(put: Bytes("k\(i)".utf8), Bytes(repeating: 2, count: 60_000)))
        // One at a time, until the file is full.
        if running.sink.wait(for: open[open.count - 1], seconds: 0.5) == nil {
          // On a busy machine the response may only be late.
          let isStalledOrAnswered = eventually {
            running.node.status.isApplyStalled.load(ordering: .relaxed)
              || running.sink.wait(for: open[open.count - 1], seconds: 0) != nil
          }
          #expect(isStalledOrAnswered)
        }
      } catch let error as StatusError {
        #expect(error == .noSpace)
        rejected += 1
      }
    }
    #expect(rejected == 1 && open.count > 1)
    let stalled = try #require(open.last)
    #expect(running.sink.wait(for: stalled, seconds: 0.3) == nil)
    #expect(try running.range(Bytes("first".utf8)).kvs.count == 1)
    let committed = running.node.status.committed.load(ordering: .relaxed)
    #expect(committed == UInt64(2 + open.count))
    disk.set(.working)
    for address in open { #expect(running.sink.wait(for: address)?.status == .ok) }
    let isStillStalled = running.node.status.isApplyStalled.load(ordering: .relaxed)
    #expect(!isStillStalled)
    _ = try running.put(Bytes("last".utf8), [3])
    #expect(try running.everything().count == open.count + 2)
    running.node.stop()
    #expect(running.failures.all.isEmpty && running.sink.duplicateCount == 0)
  }

  /// A write that waits for a full database times out with an unknown outcome, and gets no second response. Once space
  /// is free, all logged entries are applied.
  @Test(.testClock) func writesStalledByAFullDiskTimeOutAndAreAppliedLater() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultSwitch()
    let running = try RunningNode(directory.path) { options in
      options.log.segmentSize = 16 << 20
      options.checkpoint.interval_ms = Int(day_ms)
      options.makePageStore = { () throws(DatabaseError) in try MemoryPageStore(disk) }
      options.consensus.requestTimeout_ms = Int(hour_ms)
    }
    _ = try running.put(Bytes("first".utf8), [1])
    disk.set(.full)
    // Proposes more than fits in one commit, so that proposals wait in every queue.
    var open: [ReplyAddress] = []
    for i in 0..<400 {
      do { open.append(try running.propose(put: Bytes("k\(i)".utf8), Bytes(repeating: 2, count: 60_000))) } catch {
        break
      }
    }
    let status = running.node.status
    #expect(eventually { status.isApplyStalled.load(ordering: .relaxed) })
    #expect(eventually { status.committed.load(ordering: .relaxed) == 2 + open.count })
    #expect(running.sink.count < 1 + open.count)
    TestClock.advance(ms: hour_ms)
    let timedOut = NodeResponse(status: .unavailable, body: Bytes("etcdserver: request timed out".utf8))
    try #require(eventually { running.sink.count == 1 + open.count })
    let responses = open.map { running.sink.wait(for: $0) }
    #expect(responses.last == timedOut && responses.allSatisfy { $0 == timedOut || $0?.status == .ok })
    disk.set(.working)
    #expect(try eventually { try running.everything().count == open.count + 1 })
    #expect(eventually { !status.isApplyStalled.load(ordering: .relaxed) })
    _ = try running.put(Bytes("last".utf8), [3])
    running.node.stop()
    #expect(running.failures.all.isEmpty && running.sink.duplicateCount == 0 && running.sink.count == open.count + 2)
  }

  /// A stop while the database cannot grow responds to every pending write.
  @Test func shutdownFailsWritesStalledByAFullDisk() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultSwitch()
    let running = try RunningNode(directory.path) { options in
      options.log.segmentSize = 16 << 20
      options.makePageStore = { () throws(DatabaseError) in try MemoryPageStore(disk) }
    }
    disk.set(.full)
    var open: [ReplyAddress] = []
    for i in 0..<400 {
      do { open.append(try running.propose(put: Bytes("k\(i)".utf8), Bytes(repeating: 2, count: 60_000))) } catch {
        break
      }
    }
    let deadline = Date().addingTimeInterval(20)
    while !running.node.status.isApplyStalled.load(ordering: .relaxed), Date() < deadline { usleep(2_000) }
    running.node.stop()
    let last = try #require(open.last)
    #expect(running.sink.wait(for: last, seconds: 0)?.status == .unavailable)
    #expect(running.sink.count == open.count && running.sink.duplicateCount == 0)
  }

  /// A node starts even if its WAL has no space for another segment. It has all data and rejects writes, and accepts
  /// them again once space is free.
  @Test func aNodeWithAFullWALDiskStartsAndRejectsWritesUntilSpaceIsFreed() throws {
    let directory = try TemporaryDirectory()
    try filled(directory.path, 50)
    let disk = FaultSwitch()
    disk.set(.full)
    let running = try RunningNode(directory.path) { options in
      options.log.spareSegments = 0
      options.consensus.fullRetry_ms = 20
      let log = options.log
      let path = directory.path + "/member/wal"
      options.makeLogDevice = { () throws(WALError) in
        FaultyDevice(try FileLogDevice(directory: path, options: log), disk)
      }
    }
    #expect(try running.everything().count == 50)
    #expect(throws: StatusError.noSpace) { try running.propose(put: [1], [1]) }
    disk.set(.working)
    try expectRoom(running)
    #expect(try running.everything().count == 51)
    running.node.stop()
    #expect(running.failures.all.isEmpty)
    let again = try RunningNode(directory.path)
    #expect(try again.everything().count == 51)
    again.node.stop()
  }

  /// Writes that did not fit in the database were never acknowledged. After a start they wait again, and every
  /// acknowledged write is present.
  @Test func aNodeWithAFullDatabaseDiskStartsAndRejectsWritesUntilSpaceIsFreed() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultSwitch()
    let store = try MemoryPageStore(disk)
    let adjust: (inout NodeOptions) -> Void = { options in
      options.log.segmentSize = 16 << 20
      options.checkpoint.interval_ms = 3_600_000
      options.makePageStore = { () throws(DatabaseError) in store }
    }
    let first = try RunningNode(directory.path, adjust)
    _ = try first.put(Bytes("first".utf8), [1])
    disk.set(.full)
    var answered = 1
    var waiting = 0
    for i in 0..<400 {
      let key = Bytes("k\(i)".utf8)
      guard let address = try? first.propose(put: key, Bytes(repeating: 2, count: 60_000)) else { break }
      if first.sink.wait(for: address, seconds: 0.5)?.status == .ok { answered += 1 } else { waiting += 1 }
    }
    #expect(answered > 1 && waiting > 0)
    first.node.stop()
    let second = try RunningNode(directory.path, adjust)
    let isStalled = second.node.status.isApplyStalled.load(ordering: .relaxed)
    #expect(isStalled)
    #expect(try second.everything().count >= answered)
    #expect(throws: StatusError.noSpace) { try second.propose(put: [1], [1]) }
    disk.set(.working)
    try expectRoom(second)
    #expect(try second.everything().count == answered + waiting + 1)
    second.node.stop()
    #expect(second.failures.all.isEmpty)
  }

  private func expectRoom(_ running: RunningNode) throws {
    var isBack = false
    for _ in 0..<500 where !isBack {
      usleep(20_000)
      isBack = (try? running.put(Bytes("after".utf8), [3])) != nil
    }
    #expect(isBack)
  }
}
