// The MVCC tests.
import Foundation
import NeedletailMessages
import NeedletailTransport

package enum MVCCTest: String, CaseIterable {
  /// Ranges of 100 and 10,000 keys, from a random key.
  case range100, range10000
  /// A range over all keys with a limit of 1. Its count must not need a scan.
  case limit1
  /// Gets at random revisions of a key that was put 10,000 times.
  case past
  /// Overwrites all records, then compacts concurrently with gets.
  case compact
  /// The time from the start of the process to the first response, after a clean stop and after a kill.
  case restart, restartkilled
  /// The server's anonymous and resident memory.
  case memory

  package static let names = allCases.map(\.rawValue).joined(separator: ",")

  /// Whether it measures a time and leaves the store unchanged.
  package var isRepeatable: Bool { [.range100, .range10000, .limit1].contains(self) }
}

package final class MVCCSuite {
  package let setup: Setup<ServerName>
  private let records = Record.count
  private let seconds: Double
  private let folder: String
  private let program: String
  private let processors: String?
  private var server: ServerProcess?

  /// `Record` must be set to the dataset.
  package init(_ serverUnderTest: ServerUnderTest, seconds: Double, folder: String, processors: String?) {
    (setup, program) = (serverUnderTest.setup, serverUnderTest.program)
    (self.seconds, self.folder, self.processors) = (seconds, folder, processors)
  }

  /// Starts the server if it is not running.
  package func running() throws -> ServerProcess {
    if let server { return server }
    let started = try ServerProcess(setup, program: program, folder: folder, processors: processors)
    server = started
    return started
  }

  package func stop() { server?.stop() }

  package func load() throws {
    printError("\(setup.label): \(readable(Double(records))) records to load")
    let result = try drive(.put, .everyRecord, connections: 16, depth: 64, seed: 0)
    printError("loaded, \(readable(Double(result.requests) * 1e9 / Double(result.nanoseconds))) puts/s")
  }

  private func drive(
    _ test: ServerTest, _ limit: LoadLimit, connections: Int, depth: Int, seed: UInt64
  ) throws -> LoadResult {
    let client = try LoadClient<NativeWire>(
      try running().access, connections: 0..<connections, depth: depth,
      source: OperationSource(test, records: records, seed: seed))
    return try ClosedLoop.run(client, limit)
  }

  /// Adds the disturbance to a measurement, and the server's log to an error.
  package func observe(_ name: String, _ body: () throws -> Trial.Attempt) throws -> Trial.Attempt {
    do {
      let process = try running()
      let before = Usage.start(server: try process.cpuNanoseconds())
      var attempt = try body()
      guard process === server else { return attempt }
      let usage = Usage(server: try process.cpuNanoseconds()).since(before)
      attempt.fields?.add("foreign_cpu", figure: usage.foreign)
      attempt.disturbance = usage.disturbance
      return attempt
    } catch {
      throw BenchError("\(name): \(error)\n\(server?.logTail ?? "")")
    }
  }

  package func run(_ test: MVCCTest, _ repetition: Int) throws -> Trial.Attempt {
    switch test {
    case .range100: try ranges(100, repetition)
    case .range10000: try ranges(min(10_000, records / 2), repetition)
    case .limit1: try limitOne()
    case .past: try past(repetition)
    case .compact: try compact(repetition)
    case .restart: try restart(killed: false)
    case .restartkilled: try restart(killed: true)
    case .memory: try memory()
    }
  }

  // MARK: The tests

  private func ranges(_ count: UInt64, _ repetition: Int) throws -> Trial.Attempt {
    let caller = try FrameCaller(port: try running().port)
    var rng = Rng(seed: UInt64(repetition))
    var bytes = 0
    let latencies = try measure {
      let id = rng.below(records - count)
      let body = try caller.call(.range, message(key: key(id), end: key(id + count)))
      bytes += body.count
      return try self.count(in: body) == count
    }
    let rate = Double(bytes) / latencies.seconds
    return report(latencies) { $0.add("answer_bytes_per_s", figure: rate) }
  }

  private func limitOne() throws -> Trial.Attempt {
    let caller = try FrameCaller(port: try running().port)
    let request = message(key: [0], end: [0]) + [0x18, 1]
    let latencies = try measure { try self.count(in: try caller.call(.range, request)) >= records }
    return report(latencies)
  }

  private func past(_ repetition: Int) throws -> Trial.Attempt {
    let caller = try FrameCaller(port: try running().port)
    let name = Array("/history/\(repetition)".utf8)
    let put = message(key: name, end: [UInt8](repeating: 7, count: Record.valueLength))
    let first = try revision(of: try caller.call(.put, put))
    for _ in 0..<100 { try caller.call(.put, (0..<100).map { _ in put }) }
    var rng = Rng(seed: UInt64(repetition))
    let latencies = try measure {
      let wanted = first + rng.below(10_000)
      let body = try caller.call(.range, message(key: name, end: []) + [0x20] + [UInt8](varint: wanted))
      return try modRevision(in: body) == wanted
    }
    return report(latencies) { $0.add("versions", 10_001) }
  }

  /// Compares the p99 latency of gets during a compaction with that before it.
  private func compact(_ repetition: Int) throws -> Trial.Attempt {
    _ = try drive(.put, .everyRecord, connections: 16, depth: 64, seed: UInt64(repetition))
    let port = try running().port
    let caller = try FrameCaller(port: port)
    let length = LoadLimit.duration(nanoseconds: 250_000_000)
    var (quiet, busy): ([Double], [Double]) = ([], [])
    for slice in 0..<max(4, Int(seconds * 4)) {
      let result = try drive(.get, length, connections: 8, depth: 1, seed: UInt64(slice))
      if slice > 0 { quiet.append(Double(result.latencies.valueAtPercentile(99))) }
    }
    let newest = try revision(of: try caller.call(.range, message(key: [1], end: [])))
    let removal = CompactionOutcome()
    let started = nanoseconds()
    let request = [0x08] + [UInt8](varint: newest) + [0x10, 1]
    let thread = Thread {
      // The server responds when the removal is complete and durable.
      let outcome = Result { try FrameCaller(port: port).call(.compact, request).count }
      removal.end(outcome.map { _ in nanoseconds() &- started })
    }
    thread.start()
    var rates: [Double] = []
    while removal.outcome == nil {
      let result = try drive(.get, length, connections: 8, depth: 1, seed: UInt64(busy.count + 100))
      busy.append(Double(result.latencies.valueAtPercentile(99)))
      rates.append(Double(result.requests) * 1e9 / Double(result.nanoseconds))
    }
    // The last slice may have continued after the end of the compaction.
    if busy.count > 1 { busy.removeLast() }
    let took = Double(try removal.outcome?.get() ?? 0) / 1e9
    var line = begin(rate: median(Array(rates.prefix(busy.count))))
    line.add("removal_s", figure: took)
    line.add("p99_ns_without", figure: median(quiet))
    line.add("p99_ns", figure: median(busy))
    line.add("p99_ratio", figure: median(busy) / median(quiet))
    return Trial.Attempt(
      fields: line,
      text: "compacted in \(JSONLine.figure(took)) s; p99 of gets "
        + "\(duration(UInt64(median(quiet)))) before, \(duration(UInt64(median(busy)))) during the compaction"
    )
  }

  private func restart(killed: Bool) throws -> Trial.Attempt {
    let old = try running()
    if killed { old.kill() } else { old.stop() }
    server = nil
    let started = nanoseconds()
    let caller = try FrameCaller(port: try running().port)
    let body = try caller.call(.range, message(key: key(records / 2), end: []))
    let took = Double(nanoseconds() &- started) / 1e6
    guard try count(in: body) == 1 else { throw BenchError("a record is missing after the restart") }
    var line = begin()
    line.add("first_answer_ms", figure: took)
    return Trial.Attempt(fields: line, text: "first response after \(JSONLine.figure(took)) ms")
  }

  private func memory() throws -> Trial.Attempt {
    let memory = try running().footprint
    var line = begin()
    line.add(memory: memory)
    return Trial.Attempt(
      fields: line, text: "\(memory.anonymous >> 20) MiB anonymous, \(memory.resident >> 20) MiB resident")
  }

  // MARK: Measuring

  private struct Timed {
    var latencies = makeLatencies()
    var requests = 0
    var seconds = 0.0
  }

  /// Repeats `call` for `seconds`, after a warm-up of a tenth of that. `call` returns whether the response is correct.
  private func measure(_ call: () throws -> Bool) throws -> Timed {
    var timed = Timed()
    for (length, counts) in [(seconds / 10, false), (seconds, true)] {
      let started = nanoseconds()
      var now = started
      repeat {
        guard try call() else { throw BenchError("a response failed verification") }
        let end = nanoseconds()
        if counts {
          _ = timed.latencies.record(end &- now)
          timed.requests += 1
        }
        now = end
      } while Double(now &- started) < length * 1e9
      timed.seconds = Double(now &- started) / 1e9
    }
    return timed
  }

  /// `rate` is nil for tests that measure no throughput; their `ops_per_s` is null.
  private func begin(rate: Double? = nil) -> JSONLine {
    var line = JSONLine()
    line.add("ops_per_s", figure: rate ?? .nan)
    line.add("errors", 0)
    return line
  }

  private func report(_ timed: Timed, _ more: (inout JSONLine) -> Void = { _ in }) -> Trial.Attempt {
    let rate = Double(timed.requests) / timed.seconds
    var line = begin(rate: rate)
    line.add("requests", timed.requests)
    line.add(timed.latencies)
    more(&line)
    return Trial.Attempt(
      fields: line,
      text: padded(readable(rate), 8) + " requests/s   "
        + timed.latencies.summary)
  }

  // MARK: Encoding and decoding

  private func key(_ id: UInt64) -> [UInt8] {
    var key = [UInt8](repeating: 0, count: Record.keyLength)
    key.withUnsafeMutableBytes { if let start = $0.baseAddress { Record.writeKey(id: id, to: start) } }
    return key
  }

  /// Fields 1 and 2, both bytes: a range's key and end, or a put's key and value.
  private func message(key: [UInt8], end: [UInt8]) -> [UInt8] {
    var body = [0x0A] + [UInt8](varint: UInt64(key.count)) + key
    if !end.isEmpty { body += [0x12] + [UInt8](varint: UInt64(end.count)) + end }
    return body
  }

  /// RangeResponse's count (field 4), which follows all key-value pairs.
  private func count(in body: ArraySlice<UInt8>) throws -> UInt64 {
    try body.withUnsafeBytes { bytes in
      var reader = ProtoReader(bytes)
      var count: UInt64 = 0
      while let tag = try reader.nextTag() {
        if tag.field == 4 { count = try reader.uint64(tag) } else { try reader.skip(tag) }
      }
      return count
    }
  }

  private func revision(of body: ArraySlice<UInt8>) throws -> UInt64 {
    try body.withUnsafeBytes { bytes in
      var reader = ProtoReader(bytes)
      while let tag = try reader.nextTag() {
        if tag.field == 1 { return UInt64(clamping: try ResponseHeader(reader.bytes(tag)).revision) }
        try reader.skip(tag)
      }
      throw BenchError("the response has no header")
    }
  }

  private func modRevision(in body: ArraySlice<UInt8>) throws -> UInt64 {
    let response = try body.withUnsafeBytes { try RangeResponse($0) }
    return UInt64(clamping: response.kvs.first?.modRevision ?? 0)
  }
}

/// The outcome of a compaction on another thread.
private final class CompactionOutcome: @unchecked Sendable {
  private let lock = NSLock()
  private var result: Result<UInt64, any Error>?

  func end(_ outcome: Result<UInt64, any Error>) {
    lock.lock()
    result = outcome
    lock.unlock()
  }

  var outcome: Result<UInt64, any Error>? {
    lock.lock()
    defer { lock.unlock() }
    return result
  }
}
