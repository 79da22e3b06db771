// docs/reference/limits.md says what the code does.
import Foundation
import NeedletailLocal
import NeedletailMVCC
import NeedletailServer
import TestSupport
import Testing

@testable import NeedletailBackend
@testable import NeedletailFrontend
@testable import NeedletailMember
@testable import NeedletailServices
@testable import NeedletailTransport
@testable import needletail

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

@Suite struct LimitsPageTests {
  private let standard: ServerOptions
  private let node = NodeOptions(dataDirectory: "")
  private let reactor = ReactorLimits()

  init() throws {
    standard = try Configuration(
      FlagValues([], environment: [:], table: .server) { (_) throws(FlagError) in try ConfigFile([]) }
    ).options
  }

  /// First and second cell of each row.
  private func page() throws -> [String: String] {
    var rows: [String: String] = [:]
    for line in try text("docs/reference/limits.md").split(separator: "\n") where line.hasPrefix("| ") {
      let cells = line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
      guard cells.count >= 2, cells[1] != "Limit", cells[0] != "---" else { continue }
      let section = rows[cells[0]] == nil ? cells[0] : "\(cells[0]) (embedded)"
      rows[section] = cells[1]
    }
    return rows
  }

  @Test func theDocumentedLimitsMatchTheConstantsInTheCode() throws {
    let rows = try page()
    let expected = try data().merging(connections()) { $1 }.merging(times()) { $1 }.merging(watches()) { $1 }
      .merging(replicas()) { $1 }.merging(engine()) { $1 }
    for name in Set(rows.keys).union(expected.keys).sorted() {
      #expect(rows[name] == expected[name], "\(name): the page has \(rows[name] ?? "nothing")")
    }
  }

  private func data() throws -> [String: String] {
    #expect(
      try text("docs/reference/limits.md").contains(
        "`--max-request-bytes`, up to \(size(Configuration.requestBytesCeiling)). "
          + "A value above \(size(Configuration.requestBytesRecommended)) logs a warning."))
    return [
      "Write request size": size(standard.node.requestLimit),
      "Operations per transaction": count(standard.node.txnOperationsMax),
      "Comparisons and operations, including nested transactions": count(
        KVServer.partsPerOperation * standard.node.txnOperationsMax),
      "Key size": size(Database.keyLengthMax - 8),
      "Range response": size(node.responseLimit),
      "Response to a transaction, or a delete with `prev_kv`": size(node.reads.bufferedResponseBytes),
      "Records scanned by a transaction that can write": count(node.reads.appliedRecords),
      "Records scanned by a read-only transaction": count(node.reads.transactionRecords),
      // Sorted ranges may look at twice as many as others.
      "Keys per lock or election": count(2 * node.reads.inlineRecords),
      "Waiting long reads": count(LongReads.limits.places),
      "Waiting long reads per connection": count(LongReads.limits.connectionPlaces),
      "Writes that wait for a check of the disk space": count(DeletionGate.waitingMax.count),
      "Size of those writes": size(DeletionGate.waitingMax.bytes),
      "Total memory for ranges not sorted by key": size(Store.defaultSortLimit),
      "Database size in use": size(QuotaOptions.standardBytes),
      "Minimum lease TTL": "\(standard.node.consensus.leases.ttlMin) s",
      "Path segments of a v2 key": count(V2Path.depthMax - 1),
      "Events in the v2 watch history": count(V2Event.kept),
      "Maximum lease TTL": "\(count(StoreWriter.leaseTTLMax)) s",
      "Lease renewals and queries that wait in a member": count(Leases.waitingMax),
    ]
  }

  private func connections() -> [String: String] {
    let http2 = standard.http2
    let handshakes = HandshakePool.Limits(threads: 1)
    return [
      "Connections per reactor": count(reactor.connections),
      "Reads waiting for the disk per reactor": "\(count(DiskLimits.reads)), or \(size(DiskLimits.bytes)) of requests",
      "Requests waiting for the disk per connection": size(DiskLimits.bytesPerConnection),
      "Connections per address": "none",
      "Queued logins": count(PasswordQueue<Void>.waitingMax),
      "TLS handshake": time(reactor.greeting_ms),
      "TLS handshakes in flight per address": count(handshakes.pendingPerSource),
      "TLS handshakes in flight": count(handshakes.pending),
      "gRPC streams per connection": http2.streams == UInt32.max ? "none" : count(http2.streams),
      "HTTP requests per HTTP/2 connection": count(http2.httpStreams),
      "Concurrent JSON gateway requests, including watches": standard.http.places == nil ? "none" : "some",
      "gRPC message size above the write request limit": size(http2.messageBytes - standard.node.requestLimit),
      "gRPC request headers": size(http2.headerListBytes),
      "Resets of pending gRPC requests per connection":
        "\(count(http2.resetBurst)) at once, \(count(http2.resetsPerSecond)) a second",
      "gRPC flow-control window": size(http2.connectionWindowMax),
      "HTTP request headers": size(HTTPFrontend.headLimit),
      "HTTP request body": "\(count(HTTPFrontend.textMax(requestBytesMax: standard.node.requestLimit) >> 10)) KiB",
      "Message in an HTTP stream": size(HTTPFrontend.messageTextMax),
      "WebSocket message on a streaming path": size(HTTPFrontend.messageTextMax),
      "HTTP chunk extensions": size(HTTPBodyReader.extensionBytesMax),
      "HTTP trailers": size(HTTPBodyReader.trailerBytesMax),
      "JSON nesting depth": count(JSONReader.depthMax),
      "Incomplete requests and unread responses of all clients": sixteenth(ServerOptions.clientBufferBytesMax),
      "Waiting large ranges per reactor": count(RangeLimits.places),
      "Waiting large ranges per connection": count(RangeLimits.placesPerConnection),
    ]
  }

  private func sixteenth(_ most: Int) -> String {
    "1/16 of memory, \(size(ServerOptions.bufferBytesMin)) to \(size(most))"
  }

  private func times() -> [String: String] {
    [
      "Wait of a large range": time(RangeTimeouts().wait_ms),
      "Unread large range while others wait": time(RangeTimeouts().unread_ms),
      "First bytes of a connection": time(reactor.greeting_ms),
      "Incomplete request or unread response without progress": "\(reactor.stall_ms / 1_000) s",
      "Request, until `request timed out`": time(standard.node.consensus.requestTimeout_ms),
      "Minimum interval of gRPC client pings": time(standard.http2.pingInterval_ms),
      "Long read on a half-closed connection": time(reactor.leave_ms),
      "Requests in flight at shutdown": time(standard.stop_ms),
    ]
  }

  private func watches() -> [String: String] {
    [
      "Watches": count(node.watch.watchersMax),
      "Watches per connection": count(node.watch.connectionWatchersMax),
      "Buffered events of all streams": sixteenth(ServerOptions.watchBufferBytesMax),
      "Total size of watched keys": size(node.watch.keyBytesMax),
      "Events of one revision per watch": size(node.watch.wholeBytes),
      "Concurrent snapshot downloads": count(node.snapshots.sessionsMax),
      "Idle time before a snapshot download is dropped": time(node.snapshots.idle_ms),
    ]
  }

  private func replicas() -> [String: String] {
    [
      "Forwarded writes in flight": count(ForwardedCalls.inFlightMax),
      "Lease renewals and queries in flight": count(ForwardedCalls.inFlightMax),
      "Requests waiting to be forwarded": count(ForwardedCalls.unsentMax),
      "Response from the upstream": size(ReplicaOptions.responseBytesMax),
      "Silence of the upstream while a response or event is due": time(ReplicaTime.silence / 1_000_000),
      "Forwarded compaction, until `request timed out`": time(ForwardedCalls.compaction_ns / 1_000_000),
      "Maximum staleness of [local reads](../develop/local-reads.md)":
        "at least " + time(LocalSource.stalenessLimitMin_ns / 1_000_000),
    ]
  }

  private func engine() -> [String: String] {
    let options = DatabaseOptions()
    return [
      "Key size (embedded)": size(Database.keyLengthMax),
      "Value size": size(valueMax),
      "Tree name": size(treeNameMax),
      "Database file": size(options.reservation),
      "Readers": count(options.readersMax),
      "[Reader processes](../develop/sharing.md)": count(UInt64(SharedMemory.blocks)),
    ]
  }
}
