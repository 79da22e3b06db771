// A whole server without sockets: the reactor's own loop and the frontends on the fuzzer's thread, behind them a node with all its
// threads, on files in memory. It goes on from input to input, as a server does from client to client.
import Logging

@testable import NeedletailMessages
@testable import NeedletailTransport
@testable import NeedletailBackend
@testable import NeedletailFrontend
@testable import NeedletailMember
@testable import NeedletailWAL
@testable import NeedletailServer
@testable import NeedletailServices

final class ScriptedServer {
  let group: ReactorGroup
  private var table: ConnectionTable
  private let node: Node
  private var router: Router
  private let directory: String

  /// Inputs per server. An input can raise an alarm or enable authentication, after which most requests are rejected.
  private static let lifetime = 500
  // The fuzzer has one thread.
  nonisolated(unsafe) private static var present: ScriptedServer?
  nonisolated(unsafe) private static var uses = 0

  static var shared: ScriptedServer {
    uses += 1
    if let present, uses % lifetime != 0 { return present }
    present?.close()
    let made = ScriptedServer()
    made.checkPut()
    present = made
    return made
  }

  private init() {
    directory = Scratch.directory("member")
    var options = NodeOptions(dataDirectory: directory)
    options.log.segmentSize = 1 << 20
    options.log.groupSize = 256 << 10
    options.checkpoint.bytes = 4 << 20
    options.inlineResponseLimit = 4 << 10
    options.scrub.rate_mib = 0
    var logger = Logger(label: "fuzz") { _ in SwiftLogNoOpLogHandler() }
    logger.logLevel = .critical
    do {
      group = try ReactorGroup(count: 1)
      table = ConnectionTable(limits: ScriptTransport.limits, group: group, index: 0)
      node = try Node(options, sink: ReactorSink(group), logger: logger) { fatalError("the node stopped: \($0)") }
      let figures = ServerMetrics(node.database.sizes)
      let metrics = ThreadMetrics()
      let page = MetricsPage(
        node.status, figures: figures, group: group, threads: [metrics], quotaBytes: 0,
        watch: node.watch.figures)
      let context = FrontendContext(
        server: node.server, group: group, figures: figures, latch: node.latch, logger: logger,
        requestBytesMax: 1_572_864, slowRequest_ns: 300_000_000, metricsPage: page.render)
      try node.start()
      router = try Router(context, reactor: 0, metrics: metrics)
    } catch {
      fatalError("no server: \(error)")
    }
  }

  private func close() {
    _ = table.free { router.closed($0) }
    router.close()
    node.stop()
    group.free()
    Scratch.remove(directory)
  }

  /// One client's life: what it says in the pieces given. `isPolite`: it waits for its answers.
  @discardableResult func serve(_ chunks: [[UInt8]], isPolite: Bool, idleTurnsMax: Int = 20) -> [UInt8] {
    var transport = ScriptTransport(group, table, chunks, isPolite: isPolite, idleTurnsMax: idleTurnsMax)
    do { try Reactor.loop(&transport, &router) } catch { fatalError("the loop ended: \(error)") }
    table = transport.table
    precondition(table.count == 0, "a connection is left")
    return transport.received
  }

  /// Without this check, a setup in which every request fails would pass unnoticed.
  private func checkPut() {
    let body = #"{"key":"YQ==","value":"Yg=="}"#
    let request = "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
    let response = serve([Array(request.utf8)], isPolite: true, idleTurnsMax: 10_000)
    precondition(
      response.starts(with: "HTTP/1.1 200".utf8), "a put failed: \(String(decoding: response, as: UTF8.self))")
  }
}
