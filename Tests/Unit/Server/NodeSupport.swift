// Shared support for node tests: a directory, a sink that records responses, and blocking calls.
import Foundation
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailTransport
import NeedletailServer
import NeedletailServices
import NeedletailSystem
import NeedletailWAL
@_exported import TestSupport
import Testing

typealias Bytes = [UInt8]

struct NodeResponse: Sendable, Equatable {
  var status: StatusCode
  var body: Bytes
  var text: String { String(decoding: body, as: UTF8.self) }
}

/// Sendable: guarded by its monitor. A duplicate response is recorded as a failure.
final class ResponseBox: ReplySink, @unchecked Sendable {
  private let monitor = Monitor()
  private var responses: [UInt32: NodeResponse] = [:]
  private var duplicates = 0
  private var nextStream: UInt32 = 0
  /// Receives the messages of streams.
  let streams = WatchBox()

  func deliver(_ delivery: StreamDelivery, to reactor: UInt16) { streams.deliver(delivery) }

  func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) {
    let response = NodeResponse(status: StatusCode(wire: status), body: Bytes(body))
    monitor.locked {
      if responses.updateValue(response, forKey: address.stream) != nil { duplicates += 1 }
      monitor.signal()
    }
  }

  func address() -> ReplyAddress {
    let stream = monitor.locked {
      nextStream += 1
      return nextStream
    }
    return ReplyAddress(reactor: 0, method: 2, slot: 0, generation: 0, stream: stream, startedAt_ns: 0)
  }

  /// Returns nil if no response arrives in time.
  func wait(for address: ReplyAddress, seconds: Double = 20) -> NodeResponse? {
    let deadline = Date().addingTimeInterval(seconds)
    return monitor.locked {
      while responses[address.stream] == nil, Date() < deadline { monitor.wait(atMost_ms: 100) }
      return responses[address.stream]
    }
  }

  var count: Int { monitor.locked { responses.count } }
  var duplicateCount: Int { monitor.locked { duplicates } }
}

/// Records the failures that the latch reports.
final class FailureBox: @unchecked Sendable {
  private let monitor = Monitor()
  private var reasons: [String] = []

  func note(_ reason: String) {
    monitor.locked {
      reasons.append(reason)
      monitor.signal()
    }
  }

  func wait(seconds: Double = 10) -> [String] {
    let deadline = Date().addingTimeInterval(seconds)
    return monitor.locked {
      while reasons.isEmpty, Date() < deadline { monitor.wait(atMost_ms: 100) }
      return reasons
    }
  }

  var all: [String] { monitor.locked { reasons } }
}

extension NodeOptions {
  /// The defaults, with timeouts that only a hang reaches.
  static func forTests(_ path: String) -> Self {
    var options = Self(dataDirectory: path)
    options.consensus.requestTimeout_ms = Int(day_ms)
    options.users.tokenTTL = Int(day_ms / 1_000)
    (options.snapshots.idle_ms, options.snapshots.evictionIdle_ms) = (Int(day_ms), Int(day_ms))
    (options.shrink.removal_ms, options.shrink.readers_ms) = (day_ms, Int(day_ms))
    return options
  }
}

/// A running node with blocking calls.
final class RunningNode {
  let node: Node
  let sink = ResponseBox()
  let failures = FailureBox()

  static let quiet: Logger = {
    var logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
    logger.logLevel = .critical
    return logger
  }()

  static func options(_ path: String) -> NodeOptions {
    var options = NodeOptions.forTests(path)
    options.log.segmentSize = 1 << 20
    options.log.groupSize = 256 << 10
    return options
  }

  init(_ path: String, _ adjust: (inout NodeOptions) -> Void = { _ in }) throws {
    var options = RunningNode.options(path)
    adjust(&options)
    let failures = failures
    node = try Node(options, sink: sink, logger: RunningNode.quiet) { failures.note($0) }
    try node.start()
  }

  // The callbacks retain the node's server, which retains the sink.
  deinit {
    sink.streams.onDrained = nil
    sink.streams.onItem = nil
  }

  /// Copies `path` as a crash now would leave it. No checkpoint runs meanwhile, but a started node removes old WAL
  /// segments in the background. If a file disappears during the copy, the copy is retried.
  static func copyRunning(_ path: String, to copy: String) throws {
    for attempt in 1... {
      do { return try FileManager.default.copyLive(path, to: copy) } catch {
        guard attempt < 50 else { throw error }
        try? FileManager.default.removeItem(atPath: copy)
        usleep(10_000)
      }
    }
  }

  func propose(put key: Bytes, _ value: Bytes, prevKV: Bool = false, lease: Int64 = 0) throws -> ReplyAddress {
    let address = sink.address()
    let body = key.withUnsafeBytes { key in
      value.withUnsafeBytes { value in
        var request = PutRequestView()
        request.key = key
        request.value = value
        request.prevKV = prevKV
        request.lease = lease
        return request.encoded()
      }
    }
    try RunningNode.call(body) { (body) throws(StatusError) in try node.server.put(body, reply: address) }
    return address
  }

  func put(_ key: Bytes, _ value: Bytes, prevKV: Bool = false) throws -> PutResponse {
    let response = try #require(sink.wait(for: try propose(put: key, value, prevKV: prevKV)))
    try #require(response.status == .ok, "\(response.text)")
    return try response.body.withUnsafeBytes { try PutResponse($0) }
  }

  func delete(_ key: Bytes, _ end: Bytes = [], prevKV: Bool = false) throws -> DeleteRangeResponse {
    let address = sink.address()
    let body = key.withUnsafeBytes { key in
      end.withUnsafeBytes { end in
        var request = DeleteRangeRequestView()
        request.key = key
        request.rangeEnd = end
        request.prevKV = prevKV
        return request.encoded()
      }
    }
    try RunningNode.call(body) { (body) throws(StatusError) in try node.server.deleteRange(body, reply: address) }
    let response = try #require(sink.wait(for: address))
    try #require(response.status == .ok, "\(response.text)")
    return try response.body.withUnsafeBytes { try DeleteRangeResponse($0) }
  }

  func range(_ key: Bytes, _ end: Bytes = [], _ adjust: (inout RangeRequestView) -> Void = { _ in }) throws
    -> RangeResponse
  {
    let reader = try node.server.makeReader()
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    var out = OutBuffer()
    defer { out.free() }
    try key.withUnsafeBytes { key in
      try end.withUnsafeBytes { end in
        var request = RangeRequestView()
        request.key = key
        request.rangeEnd = end
        adjust(&request)
        try request.encoded().withUnsafeBytes { body in
          guard try node.server.range(view, body, into: &out) != .appended else { return }
          let stream = try node.server.rangeStream(body, .measured)
          while try !stream.measure(entriesMax: 100) {}
          while try !stream.write(into: &out, bytesMax: 1000) {}
          #expect(out.count == stream.size)
        }
      }
    }
    return try RangeResponse(out.bytes)
  }

  /// Everything the store holds.
  func everything() throws -> [Bytes: Bytes] {
    let response = try range([0], [0])
    return Dictionary(uniqueKeysWithValues: response.kvs.map { ($0.key, $0.value) })
  }

  static func call(_ body: Bytes, _ run: (UnsafeRawBufferPointer) throws(StatusError) -> Void) throws {
    try body.withUnsafeBytes { try run($0) }
  }
}
