// The destinations of the server's flags, with their defaults.
import NeedletailBackend
import NeedletailFrontend
import NeedletailMember
import NeedletailServer
import NeedletailSystem
import NeedletailTransport

struct ServerOptions: Sendable {
  enum HeadSearch: String, CaseIterable {
    case auto, scalar
  }

  static let standard = ServerOptions()

  /// The bounds on the default buffer limits, which are a sixteenth of the memory that this process may use.
  static let bufferBytesMin = 16 << 20
  static let clientBufferBytesMax = 512 << 20
  static let watchBufferBytesMax = 256 << 20

  var node = NodeOptions(dataDirectory: "")
  var plan = ClusterPlan()
  var reactors = ReactorOptions()
  var http = HTTPOptions()
  var http2 = HTTP2Limits()
  var rangeTimeouts = RangeTimeouts()
  var features: [MetricsPage.Feature] = []
  var hugePages = HugePages.Setting.auto
  var headSearch = HeadSearch.auto
  var slowRequest_ns: UInt64 = 300_000_000
  var stop_ms: Int32 = 5_000
  /// The limit for all reactors together. With 0, each reactor has its own default.
  var connectionsMax = 0
  /// The limit on the requests and responses of all clients together.
  var clientBufferBytes: Int

  var slackPercent: Int {
    get { Int(node.database.slack * 100) }
    set { node.database.slack = Double(newValue) / 100 }
  }

  /// Sets the defaults that differ from those of an embedded database or a test's node.
  private init() {
    let bufferBytes = max(Int(clamping: MemoryLimit.forAllocation) / 16, Self.bufferBytesMin)
    clientBufferBytes = min(bufferBytes, Self.clientBufferBytesMax)
    node.watch.allStreamsBytes = min(bufferBytes, Self.watchBufferBytesMax)
    node.database.slack = 0
    node.warmsAtStart = true
    reactors.count = min(Processors.count, 32)
    #if DEBUG || TEST_CLOCK
      if ClockOffset.isInFile { lengthenTimeouts() }
    #endif
  }

  #if DEBUG || TEST_CLOCK
    /// These timeouts have no flag, and a test on a slow machine could reach them by accident.
    private mutating func lengthenTimeouts() {
      let (hour_ms, year_ms): (UInt64, UInt64) = (3_600_000, 365 * 24 * 3_600_000)
      (reactors.limits.greeting_ms, reactors.limits.stall_ms, http2.stall_ms) = (year_ms, year_ms, year_ms)
      (rangeTimeouts.wait_ms, rangeTimeouts.unread_ms, rangeTimeouts.check_ms) = (year_ms, hour_ms, hour_ms / 10)
    }
  #endif
}
