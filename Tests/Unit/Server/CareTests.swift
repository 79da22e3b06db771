// The server's scrub, and its monitor of long-lived readers.
import Foundation
import Glibc
import Logging
import NeedletailBackend
import NeedletailClient
import NeedletailTransport
import Testing

@testable import NeedletailServices

@Suite(.serialized) struct CareTests {
  @Test func putsIncreaseTheCountersOfBytesWrittenToTheWALAndTheDatabaseFile() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    let (storage, database) = (server.node.status.storage, server.node.database)
    let before = (log: storage.logWrittenBytes, database: database.dirtiedBytes)
    for i in 0..<30 {
      _ = try client.put(PutRequest(key: Array("key\(i)".utf8), value: [UInt8](repeating: 7, count: 100_000)))
    }
    // The file's first 2 MiB may have been counted before.
    #expect(storage.logWrittenBytes - before.log >= 3_000_000)
    #expect(database.dirtiedBytes - before.database >= 3_000_000 - (2 << 20))
  }

  @Test func corruptionFoundByTheScrubMakesTheServerUnhealthy() throws {
    let server = try RunningServer(.auto) {
      $0.scrub.delay_ms = 0
      $0.scrub.interval_ms = 50
      $0.scrub.rate_mib = 1000
    }
    defer { server.stop() }
    let client = BlockingClient([try Endpoint("127.0.0.1:\(server.port)")], timeout: .seconds(20))
    for i in 0..<400 {
      _ = try client.put(PutRequest(key: Array("key\(i)".utf8), value: [UInt8](repeating: 7, count: 500)))
    }
    let scrub = server.node.status.scrub
    func passes(_ count: UInt64) {
      let target = scrub.passes.load(ordering: .relaxed) + count
      let deadline = Date().addingTimeInterval(20)
      while scrub.passes.load(ordering: .relaxed) < target, Date() < deadline { usleep(10_000) }
    }
    passes(2)
    #expect(scrub.damagedPages.load(ordering: .relaxed) == 0 && scrub.healthProblem == nil)
    #expect(scrub.pages.load(ordering: .relaxed) > 50 && scrub.bytes.load(ordering: .relaxed) > 200_000)
    #expect(throws: Never.self) { try client.callAll(.health)[0].result.get() }

    // Corrupts the pages of the file that hold keys.
    let path = server.path + "/member/db"
    let file = open(path, O_RDWR)
    defer { close(file) }
    var page = [UInt8](repeating: 0, count: 4096)
    var damaged: [Int] = []
    let size = try FileManager.default.attributesOfItem(atPath: path)[.size] as? Int ?? 0
    for number in 4..<size / 4096 {
      pread(file, &page, 4096, off_t(number * 4096))
      if page[16] == 1 {
        var byte = page[3000] ^ 1
        pwrite(file, &byte, 1, off_t(number * 4096 + 3000))
        damaged.append(number)
      }
    }
    passes(2)
    #expect(scrub.damagedPages.load(ordering: .relaxed) > 0)
    #expect(scrub.damagedPages.load(ordering: .relaxed) <= UInt64(damaged.count))
    let healthProblem = scrub.healthProblem ?? ""
    #expect(healthProblem.hasPrefix("CORRUPT: "))
    #expect(damaged.contains { healthProblem.contains("page \($0) of tree") }, "\(healthProblem)")
    client.timeout = .seconds(3)
    guard case .failure(let error) = client.callAll(.health)[0].result else {
      Issue.record("a damaged server calls itself healthy")
      return
    }
    #expect(error.description.contains("CORRUPT: "))
    let socket = try PlainSocket(server.port)
    try socket.send("GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
    let metrics = try socket.text()
    #expect(metrics.contains("\nneedletail_scrub_damaged_pages \(scrub.damagedPages.load(ordering: .relaxed))\n"))
  }

  @Test func aReaderThatPinsAnOldSnapshotIsReportedInGaugesAndLoggedOncePerWarningInterval() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.path + "/db")
    defer { database.close() }
    let lines = LogLines()
    let watch = ReaderMonitor(logger: Logger(label: "test") { _ in lines }, warningAge_ms: 5_000)
    func put() throws { try database.write { $0.setWord(0, $0.word(0) + 1) } }
    try put()
    let reader = try database.makeReader()
    let transaction = reader.pin().transaction
    watch.sample(database, now_ns: 1_000_000_000)
    #expect(watch.holdingBack.load(ordering: .relaxed) == 0)
    try put()
    for second in 2...20 { watch.sample(database, now_ns: UInt64(second) * 1_000_000_000) }
    #expect(watch.holdingBack.load(ordering: .relaxed) == 1)
    #expect(watch.oldestTransaction.load(ordering: .relaxed) == transaction)
    #expect(watch.oldestAge_ms.load(ordering: .relaxed) == 18_000)
    // At 5, 10 and 15 s.
    #expect(lines.count == 3)
    // A new pin is a new reader.
    reader.unpin()
    _ = reader.pin()
    try put()
    watch.sample(database, now_ns: 21_000_000_000)
    #expect(watch.oldestAge_ms.load(ordering: .relaxed) == 0)
    reader.unpin()
    watch.sample(database, now_ns: 22_000_000_000)
    #expect(watch.holdingBack.load(ordering: .relaxed) == 0)
    #expect(lines.count == 3)
    reader.free()
  }

  /// Both readers have slot 0, each in its own table.
  @Test func aLongLivedReaderOfASharedFileIsLoggedWithItsPID() throws {
    let directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    options.shared = true
    let database = try Database.open(directory.file("db"), options)
    options.readOnly = true
    let joined = try Database.open(directory.file("db"), options)
    defer { for opened in [joined, database] { opened.close() } }
    let readers = [try joined.makeReader(), try database.makeReader()]
    defer { for reader in readers { reader.free() } }
    for reader in readers {
      _ = reader.pin()
      try database.write { $0.setWord(0, $0.word(0) + 1) }
    }
    let lines = LogLines()
    let watch = ReaderMonitor(logger: Logger(label: "test") { _ in lines }, warningAge_ms: 5_000)
    for second in 1...6 { watch.sample(database, now_ns: UInt64(second) * 1_000_000_000) }
    #expect(lines.count == 1 && lines.lastFields?["pid"] == "\(getpid())")
  }
}

/// Counts log lines. Sendable: used by one thread.
private final class LogLines: LogHandler, @unchecked Sendable {
  var count = 0
  var lastFields: Logger.Metadata?
  var metadata: Logger.Metadata = [:]
  var logLevel = Logger.Level.info

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  func log(event: LogEvent) { (count, lastFields) = (count + 1, event.metadata) }
}
