// A whole server without sockets: the reactor's own loop and the frontends on the fuzzer's thread, behind them a node with all its
// threads, on files in memory. It goes on from input to input, as a server does from client to client.
import Glibc
import Logging

@testable import NeedletailTransport
@testable import NeedletailFrontend
@testable import NeedletailServer
@testable import NeedletailServices

final class Server {
  let group: ReactorGroup
  private var table: ConnectionTable
  private let node: Node
  private var router: Router
  private let directory: String

  /// Its writes add up: after so many inputs comes a new one. The fuzzer has one thread.
  private static let lifetime = 20_000
  nonisolated(unsafe) private static var present: Server?
  nonisolated(unsafe) private static var uses = 0

  static var shared: Server {
    uses += 1
    if let present, uses % lifetime != 0 { return present }
    present?.close()
    let made = Server()
    present = made
    return made
  }

  private init() {
    var template = Array("\(access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp")/needletail-fuzz-XXXXXX".utf8CString)
    guard let name = mkdtemp(&template) else { fatalError("no directory") }
    directory = String(cString: name)
    var options = NodeOptions(dataDirectory: directory)
    options.log.segmentSize = 1 << 20
    options.log.groupSize = 256 << 10
    options.checkpoint.bytes = 4 << 20
    options.inlineAnswerLimit = 4 << 10
    options.scrub.rate_mib = 0
    var logger = Logger(label: "fuzz") { _ in SwiftLogNoOpLogHandler() }
    logger.logLevel = .critical
    do {
      group = try ReactorGroup(count: 1)
      table = ConnectionTable(limits: ScriptTransport.limits, group: group, index: 0)
      node = try Node(options, sink: ReactorSink(group), logger: logger) { fatalError("the node stopped: \($0)") }
      let figures = ServerFigures(node.database.sizes)
      let metrics = ThreadMetrics()
      let page = MetricsPage(
        node.status, figures: figures, group: group, threads: [metrics], quotaBytes: 0,
        watch: node.watch.figures)
      let context = FrontendContext(
        server: node.server, group: group, figures: figures, latch: node.latch, logger: logger,
        requestBytesMax: 1_572_864, slowRequest_ms: 300, metricsPage: page.render)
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
    remove()
  }

  private func remove() {
    for path in ["member/wal", "member", ""] {
      let folder = "\(directory)/\(path)"
      guard let listing = opendir(folder) else { continue }
      while let entry = readdir(listing) {
        let name = withUnsafeBytes(of: entry.pointee.d_name) {
          String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
        }
        unlink("\(folder)/\(name)")
      }
      closedir(listing)
      rmdir(folder)
    }
  }

  /// One client's life: what it says in the pieces given. `isPolite`: it waits for its answers.
  func serve(_ chunks: [[UInt8]], isPolite: Bool) {
    var transport = ScriptTransport(group, table, chunks, isPolite: isPolite)
    do { try Reactor.loop(&transport, &router) } catch { fatalError("the loop ended: \(error)") }
    table = transport.table
    precondition(table.count == 0, "a connection is left")
  }
}
