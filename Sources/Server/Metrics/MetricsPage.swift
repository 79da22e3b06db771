// What /metrics answers: etcd's names, where dashboards look for them, from counters that cost the hot path nothing.
// The metrics themselves are the rows of `Metric.all`.
import NeedletailFrontend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailTLS
import NeedletailTransport

/// Everything that a page is made of.
package struct MetricsPage: Sendable {
  let node: NodeStatus
  let figures: ServerFigures
  let group: ReactorGroup
  let threads: [ThreadMetrics]
  let quotaBytes: Int64
  let watch: WatchFigures
  let showsHandlingTimes: Bool
  let memberID: UInt64
  /// For clients and for other members.
  let endpoints: [TLSEndpoint]
  private(set) var store = StoreGauges()

  package init(
    _ node: NodeStatus, figures: ServerFigures, group: ReactorGroup, threads: [ThreadMetrics], quotaBytes: Int64,
    watch: WatchFigures, showsHandlingTimes: Bool = true, memberID: UInt64 = 0, peerSecurity: PeerSecurity? = nil
  ) {
    endpoints = (group.secure?.endpoints ?? []) + (peerSecurity.map { [$0.accepting] } ?? [])
    self.memberID = memberID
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

  // MARK: - What several metrics are made of

  static func labels(_ rpc: RPC) -> String {
    "grpc_method=\"\(rpc.name)\",grpc_service=\"\(rpc.service)\",grpc_type=\"\(rpc.grpcType)\""
  }

  func handled(_ rpc: RPC, _ code: StatusCode) -> UInt64 { threads.reduce(0) { $0 + $1.handled(rpc, code) } }

  /// Calls begun, of those with one answer or of streams.
  func started(streams: Bool) -> UInt64 {
    RPC.allCases.reduce(0) { sum, rpc in
      (rpc.row.form == .unary) == streams ? sum : threads.reduce(sum) { $0 + $1.started(rpc) }
    }
  }

  /// Messages of each method, received or sent.
  func messages(isSent: Bool) -> [Metric.Sample] {
    RPC.allCases.map { rpc in
      let count = threads.reduce(0 as UInt64) { sum, thread in
        if rpc.row.form != .unary, isSent || rpc.isStream { return sum + thread.streamed(rpc, isSent: isSent) }
        return sum + (isSent ? thread.handled(rpc, .ok) : thread.started(rpc))
      }
      return (MetricsPage.labels(rpc), .count(count))
    }
  }

  /// Of applied commands and read-only transactions. Range requests are not included.
  func operations(_ field: KeyPath<OperationCounts, UInt64>) -> UInt64 {
    let totals = [node.appliedOperations, node.longReadOperations] + threads.map(\.operations)
    return totals.reduce(0) { $0 + $1.counts[keyPath: field] }
  }

  /// Commands that were applied successfully.
  func applied(_ operation: AppliedOperation) -> UInt64 { LatencySum(node.applies[operation, succeeded: true]).count }

  /// Of all reactors.
  func sum(_ field: ReactorCounters.Field) -> UInt64 {
    (0..<group.count).reduce(0) { $0 + group.counters($1).read(field) }
  }
}
