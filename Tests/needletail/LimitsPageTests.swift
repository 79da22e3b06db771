// docs/reference/limits.md says what the code does.
import Foundation
import NeedletailMVCC
import NeedletailReplica
import NeedletailServer
import Testing

@testable import NeedletailBackend
@testable import NeedletailTransport
@testable import needletail

private let checkout = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
  .deletingLastPathComponent()

private func text(_ path: String) throws -> String {
  try String(contentsOf: checkout.appendingPathComponent(path), encoding: .utf8)
}

/// 1.5 MiB, 2 GiB less 1 byte.
private func size(_ bytes: some BinaryInteger) -> String {
  let bytes = UInt64(bytes)
  for (unit, name) in [(UInt64(1) << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")] {
    if bytes >= unit, bytes % (unit / 2) == 0 {
      return "\(count(bytes / unit))\(bytes % unit == 0 ? "" : ".5") \(name)"
    }
    let less = (unit - bytes % unit) % unit
    if bytes >= unit, less <= 8 { return "\(size(bytes + less)) less \(less) byte\(less == 1 ? "" : "s")" }
  }
  return "\(bytes) bytes"
}

private func time(_ milliseconds: some BinaryInteger) -> String {
  let seconds = Int(milliseconds) / 1_000
  return seconds % 3_600 == 0 ? "\(seconds / 3_600) h" : seconds >= 600 ? "\(seconds / 60) min" : "\(seconds) s"
}

/// 16,384.
private func count(_ number: some BinaryInteger) -> String {
  var digits = Substring("\(number)")
  var groups: [Substring] = []
  while !digits.isEmpty {
    groups.insert(digits.suffix(3), at: 0)
    digits = digits.dropLast(3)
  }
  return groups.joined(separator: ",")
}

/// The value of a constant that is private to its file.
private func constant(_ name: String, in file: String) throws -> UInt64 {
  let pattern = try Regex(
    "\\b\(name): Int (?:\\{|=) ([0-9_]+)(?: << ([0-9]+))?", as: (Substring, Substring, Substring?).self)
  let found = try #require(try text("Sources/\(file).swift").firstMatch(of: pattern), "\(name) is not in \(file)")
  let number = try #require(UInt64(found.1.replacing("_", with: "")))
  return number << (found.2.flatMap { UInt64($0) } ?? 0)
}

@Suite struct LimitsPageTests {
  private let standard: Configuration
  private let node = NodeOptions(dataDirectory: "")
  private let reactor = ReactorLimits()

  init() throws {
    standard = try Configuration(
      FlagValues([], environment: [:], table: .server) { (_) throws(FlagError) in try ConfigFile([]) })
  }

  /// First and second cell of each row.
  private func page() throws -> [String: String] {
    var rows: [String: String] = [:]
    for line in try text("docs/reference/limits.md").split(separator: "\n") where line.hasPrefix("| ") {
      let cells = line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
      guard cells.count >= 2, cells[1] != "limit", cells[0] != "---" else { continue }
      let section = rows[cells[0]] == nil ? cells[0] : "\(cells[0]) (embedded)"
      rows[section] = cells[1]
    }
    return rows
  }

  @Test func saysWhatTheCodeDoes() throws {
    let rows = try page()
    let expected = try data().merging(connections()) { $1 }.merging(times()) { $1 }.merging(watches()) { $1 }
      .merging(engine()) { $1 }
    for name in Set(rows.keys).union(expected.keys).sorted() {
      #expect(rows[name] == expected[name], "\(name): the page has \(rows[name] ?? "nothing")")
    }
  }

  private func data() throws -> [String: String] {
    #expect(try text("docs/reference/limits.md").contains("`--max-request-bytes`, up to \(size(HTTP2Limits.requestBytesMax)) |"))
    return [
      "write request, with all its keys and values": size(standard.requestBytesMax),
      "operations of a transaction": count(standard.txnOperationsMax),
      "conditions and operations of a transaction with those nested in it": count(
        try constant("partsPerOperation", in: "Services/KVServer") * UInt64(standard.txnOperationsMax)),
      "key": size(Database.keyLengthMax - 8),
      "answer to a range": size(node.answerLimit),
      "answer to a transaction, or to a deletion with `prev_kv`": size(node.reads.wholeAnswerBytes),
      "pairs that a deletion without `prev_kv` takes": "none",
      "records that a transaction looks at, if it may change anything": count(node.reads.appliedRecords),
      "records that a transaction looks at, if it only reads": count(node.reads.transactionRecords),
      // Sorted ranges may look at twice as many as others.
      "keys under the name of a lock or an election": count(2 * node.reads.inlineRecords),
      "transactions and other calls that look at many records, waiting": count(
        try constant("waitingMax", in: "Services/LongReads")),
      "ranges being sorted by something else than the key, together": size(try constant("sortLimit", in: "MVCC/Store")),
      "database, bytes in use": size(QuotaOptions.standardBytes),
      "largest quota without a warning": size(QuotaOptions.suggestedBytesMax),
      "shortest lease": "\(standard.leaseTTLMin) s",
      "parts of a v2 API's key": count(V2Path.depthMax - 1),
      "changes of v2 keys that can be watched afterwards": count(V2Event.kept),
      "longest lease": "\(count(StoreWriter.leaseTTLMax)) s",
    ]
  }

  private func connections() throws -> [String: String] {
    let http2 = standard.http2
    let http = "Frontend/HTTP/HTTPFrontend"
    #expect(try text("Sources/\(http).swift").contains("textMax = context.requestBytesMax * 2 + 64 << 10"))
    let ranges = try constant("chunkedMax", in: "Frontend/Native/NativeFrontend+Chunks")
    #expect(try constant("rangesMax", in: "Frontend/GRPC/GRPCFrontend+Chunks") == ranges)
    let handshakes = HandshakePool.Limits(threads: 1)
    return [
      "connections of each reactor thread": count(reactor.connections),
      "output buffers that a reactor thread keeps for reuse": size(BufferPool.bytesMax),
      "connections from one IPv4 address or IPv6 network of 64 bits": "none",
      "logins that wait": count(try constant("waitingMax", in: "Services/Users/PasswordQueue")),
      "TLS handshake": time(reactor.greeting_ms),
      "TLS handshakes under way, from one IPv4 address or IPv6 network of 64 bits": count(handshakes.pendingOfSource),
      "TLS handshakes under way": count(handshakes.pending),
      "gRPC streams open on a connection": count(http2.streams),
      "calls of all clients over the JSON gateway at a time": standard.http.places == nil ? "none" : "some",
      "gRPC message beyond the write request in it": size(http2.messageBytes - standard.requestBytesMax),
      "gRPC header fields of a request": size(http2.headerListBytes),
      "gRPC requests of a connection that their client resets before they are answered":
        "\(count(http2.resetBurst)) at once, \(count(http2.resetsPerSecond)) a second",
      "gRPC requests of a connection that are unfinished or wait": size(http2.waitingBytes),
      "head of an HTTP request": size(try constant("headLimit", in: http)),
      "body of an HTTP request": "\(count((standard.requestBytesMax * 2 + 64 << 10) >> 10)) KiB",
      "message of an HTTP stream": size(try constant("messageTextMax", in: http + "+Streams")),
      "nesting of JSON": count(JSONScanner.depthMax),
      "native requests in flight on a connection": count(FrameLimits.streams),
      "answers that a client does not take": size(reactor.outputBacklog),
      "unfinished requests and untaken answers of all clients": sixteenth(Configuration.clientBufferBytesMax),
      "ranges over \(size(node.inlineAnswerLimit)) that a reactor thread answers at a time, native or gRPC": count(
        ranges),
      "the same over HTTP": count(try constant("rangesMax", in: http + "+Chunks")),
    ]
  }

  private func sixteenth(_ most: Int) -> String {
    "a sixteenth of the memory, \(size(Configuration.bufferBytesMin)) to \(size(most))"
  }

  private func times() -> [String: String] {
    [
      "from connecting to the first bytes": time(reactor.greeting_ms),
      "unfinished request, or untaken answer, without progress": "\(reactor.stall_ms / 1_000) s",
      "until a write that can't be applied is answered `request timed out`": time(standard.requestTimeout_ms),
      "between a gRPC client's pings": time(standard.http2.pingInterval_ms),
      "until a quiet gRPC client is pinged": time(standard.http2.keepAlive_ms),
      "until it must have answered": time(standard.http2.keepAliveAnswer_ms),
      "for a long read whose client has ended its side of the connection": time(reactor.leave_ms),
      "for requests in flight at a stop": time(standard.stop_ms),
    ]
  }

  private func watches() -> [String: String] {
    [
      "watches": count(node.watch.watchersMax),
      "watches of a connection": count(node.watch.connectionWatchersMax),
      "events on their way to all clients": sixteenth(Configuration.watchBufferBytesMax),
      "keys of all watches": size(node.watch.keyBytesMax),
      "events on their way to the client of a stream": size(node.watch.streamBytes),
      "events of one revision for a watch": size(node.watch.wholeBytes),
      "until a quiet watch with `progress_notify` hears how far it is": time(standard.watchProgress_ms),
      "snapshots being saved at a time": count(node.snapshots.sessionsMax),
      "until a snapshot that nobody goes on reading is dropped": time(node.snapshots.idle_ms),
    ]
  }

  private func engine() -> [String: String] {
    let options = DatabaseOptions()
    return [
      "key (embedded)": size(Database.keyLengthMax),
      "value": size(valueMax),
      "name of a tree": size(treeNameMax),
      "database file": size(options.reservation),
      "readers": count(options.readersMax),
    ]
  }
}
