// A complete server in this process, and helpers for raw sockets.
import Foundation
import Glibc
import Logging
import NeedletailTransport
import NeedletailFrontend
import NeedletailServer
import NeedletailServices

let reactorKinds: [ReactorKind] = ioMethods(fallback: .epoll, ioUring: .ioUring)

extension RangeTimeouts {
  static var forTests: Self {
    var timeouts = Self()
    (timeouts.wait_ms, timeouts.unread_ms) = (day_ms, day_ms)
    return timeouts
  }
}

/// Sendable: set up and torn down by the test's thread.
final class RunningServer: @unchecked Sendable {
  private let temporary: TemporaryDirectory
  let path: String
  let node: Node
  let reactors: ReactorThreads
  let group: ReactorGroup
  let port: UInt16
  let transports: [String]
  let metrics: [ThreadMetrics]
  private let lock = NSLock()
  private var isStopped = false

  /// Uses a temporary directory unless one is given.
  init(
    _ kind: ReactorKind, reactors count: Int = 2, limits: ReactorLimits = .forTests, directory: String? = nil,
    port wanted: UInt16 = 0, heldBytesMax: Int = 256 << 20, http: HTTPOptions = HTTPOptions(),
    http2: HTTP2Limits = .forTests, ranges: RangeTimeouts = .forTests,
    _ adjust: (inout NodeOptions) -> Void = { _ in }
  ) throws {
    temporary = try TemporaryDirectory()
    path = directory ?? temporary.path
    var nodeOptions = NodeOptions.forTests(path)
    adjust(&nodeOptions)
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    group = try ReactorGroup(count: count, heldBytesMax: heldBytesMax)
    node = try Node(nodeOptions, sink: ReactorSink(group), logger: logger) { _ in }
    var options = ReactorOptions()
    options.kind = kind
    options.count = count
    options.addresses = [.tcp(host: "127.0.0.1", port: wanted)]
    options.limits = limits
    reactors = try ReactorThreads(options, group: group, logger: logger)
    port = UInt16(reactors.ports[0])
    let figures = ServerMetrics(node.database.sizes)
    figures.sample(node.database)
    metrics = (0..<count).map { _ in ThreadMetrics() }
    let page = MetricsPage(
      node.status, figures: figures, group: group, threads: metrics, quotaBytes: 0,
      watch: node.watch.figures)
    let context = FrontendContext(
      server: node.server, group: group, figures: figures, latch: node.latch, logger: logger,
      requestBytesMax: 1_572_864, slowRequest_ns: 300_000_000, http2: http2, http: http, rangeTimeouts: ranges,
      metricsPage: page.render)
    try node.start()
    transports = try reactors.start(context, metrics: metrics) { _ in }
  }

  func stop(within_ms: Int32 = 2_000) {
    lock.lock()
    defer { lock.unlock() }
    guard !isStopped else { return }
    isStopped = true
    node.endWaitingCalls()
    reactors.stop(within_ms: within_ms)
    node.stop()
    group.free()
    for threadMetrics in metrics { threadMetrics.free() }
  }

  deinit { stop() }
}

extension PlainSocket {
  /// The next frame.
  func frame() throws -> (header: FrameHeader, body: [UInt8]) {
    let head = try receive(exactly: FrameHeader.byteCount)
    let header = head.withUnsafeBytes { FrameHeader(loading: $0.baseAddress!) }
    return (header, try receive(exactly: Int(header.length)))
  }
}

/// A request frame's bytes.
func frame(
  _ method: UInt16, _ body: [UInt8], stream: UInt32, flags: UInt16 = 0, length: UInt32? = nil
) -> [UInt8] {
  let header = FrameHeader(
    length: length ?? UInt32(body.count), rawMethod: method, flags: flags, stream: stream, status: 0)
  var bytes = [UInt8](repeating: 0, count: FrameHeader.byteCount)
  bytes.withUnsafeMutableBytes { header.store(to: $0.baseAddress!) }
  return bytes + body
}

func frame(_ method: NeedletailTransport.Method, _ body: [UInt8], stream: UInt32) -> [UInt8] {
  frame(method.rawValue, body, stream: stream)
}

let preface: [UInt8] = Array("NEEDLE\0\u{1}".utf8)

func putBody(_ key: String, _ value: [UInt8]) -> [UInt8] {
  Array(key.utf8).withUnsafeBytes { key in
    value.withUnsafeBytes { value in
      var request = PutRequestView()
      request.key = key
      request.value = value
      return request.encoded()
    }
  }
}

func rangeBody(_ key: String) -> [UInt8] {
  Array(key.utf8).withUnsafeBytes { key in
    var request = RangeRequestView()
    request.key = key
    return request.encoded()
  }
}

extension RunningServer {
  /// The server's only reactor reads what clients have sent before the jump, and takes a turn after it.
  func advanceClock(ms: UInt64) throws {
    try awaitTurn()
    TestClock.advance(ms: ms)
    try awaitTurn()
  }

  private func awaitTurn() throws {
    precondition(group.count == 1, "advanceClock needs a server with `reactors: 1`")
    // A turn that has already begun may send the first response, but not the second.
    let socket = try PlainSocket(port)
    for request in [preface, frame(.range, rangeBody("absent"), stream: 1)] {
      try socket.send(request)
      _ = try socket.frame()
    }
  }

  /// Whether exactly `count` readers are pinned. It polls, because the server's own threads pin briefly from time to
  /// time.
  func hasReaders(_ count: Int) -> Bool { eventually { node.database.statistics.readers == count } }
}
