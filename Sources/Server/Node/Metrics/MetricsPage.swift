// Renders /metrics from counters that add no cost to the hot path. The names are etcd's wherever dashboards rely on
// them. The metrics are defined in `Metric.all`.
import NeedletailFrontend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailTLS
import NeedletailTransport

/// The sources of all metric values.
package struct MetricsPage: Sendable {
  /// One of etcd's feature gates, and how the server behaves.
  package typealias Feature = (name: String, stage: String, isEnabled: Bool)

  let node: NodeStatus
  let figures: ServerMetrics
  let group: ReactorGroup
  let threads: [ThreadMetrics]
  let quotaBytes: Int64
  let watch: WatchMetrics
  let showsHandlingTimes: Bool
  let memberID: UInt64
  let features: [Feature]
  /// The TLS endpoints for clients and for peers.
  let endpoints: [TLSEndpoint]
  private(set) var store = StoreGauges()

  package init(
    _ node: NodeStatus, figures: ServerMetrics, group: ReactorGroup, threads: [ThreadMetrics], quotaBytes: Int64,
    watch: WatchMetrics, showsHandlingTimes: Bool = true, memberID: UInt64 = 0, peerSecurity: PeerSecurity? = nil,
    features: [Feature] = []
  ) {
    endpoints = (group.secure?.endpoints ?? []) + (peerSecurity.map { [$0.accepting] } ?? [])
    self.memberID = memberID
    self.features = features
    self.showsHandlingTimes = showsHandlingTimes
    self.watch = watch
    self.node = node
    self.figures = figures
    self.group = group
    self.threads = threads
    self.quotaBytes = quotaBytes
  }

  package func render(_ store: StoreGauges) -> String {
    var page = self
    page.store = store
    var text = MetricsText()
    for metric in Metric.all { text.append(metric, metric.read(page)) }
    return text.text
  }

  // MARK: - Helpers for several metrics

  static func labels(_ rpc: RPC) -> String {
    "grpc_method=\"\(rpc.name)\",grpc_service=\"\(rpc.service)\",grpc_type=\"\(rpc.grpcType)\""
  }

  func handled(_ rpc: RPC, _ code: StatusCode) -> UInt64 { threads.reduce(0) { $0 + $1.handled(rpc, code) } }

  /// The number of calls that clients of one version have started, either streaming or unary.
  func started(streams: Bool, by client: ClientAPIVersion) -> UInt64 {
    RPC.allCases.reduce(0) { sum, rpc in
      (rpc.row.form == .unary) == streams ? sum : threads.reduce(sum) { $0 + $1.started(rpc, by: client) }
    }
  }

  /// The number of messages received or sent, by method.
  func messages(isSent: Bool) -> [Metric.Sample] {
    RPC.allCases.map { rpc in
      let count = threads.reduce(0 as UInt64) { sum, thread in
        if rpc.row.form != .unary, isSent || rpc.isStream { return sum + thread.streamed(rpc, isSent: isSent) }
        return sum + (isSent ? thread.handled(rpc, .ok) : thread.started(rpc))
      }
      return (MetricsPage.labels(rpc), .count(count))
    }
  }

  /// Counts the operations of applied commands and read-only transactions. Range requests are not included.
  func operations(_ field: KeyPath<OperationCounts, UInt64>) -> UInt64 {
    let totals = [node.appliedOperations, node.longReadOperations] + threads.map(\.operations)
    return totals.reduce(0) { $0 + $1.counts[keyPath: field] }
  }

  /// The number of commands that were applied successfully.
  func applied(_ operation: AppliedOperation) -> UInt64 { LatencySum(node.applies[operation, succeeded: true]).count }

  /// The sum over all reactors.
  func sum(_ field: ReactorCounters.Field) -> UInt64 {
    (0..<group.count).reduce(0) { $0 + group.counters($1).read(field) }
  }
}
