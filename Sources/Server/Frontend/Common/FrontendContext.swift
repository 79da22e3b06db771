// What the frontends of all reactors share.
import Logging
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

/// Immutable.
package final class FrontendContext: Sendable {
  package let server: KVServer
  /// Renders the body of /metrics.
  package let metricsPage: @Sendable (StoreGauges) -> String
  package let figures: ServerMetrics
  package let latch: Latch
  package let logger: Logger
  package let requestBytesMax: Int
  /// The most writes that one reactor may have in flight.
  package let writesMax = 65_536
  package let slowRequest_ns: UInt64
  package let http2: HTTP2Limits
  package let http: HTTPOptions
  let rangeTimeouts: RangeTimeouts
  let group: ReactorGroup
  let surveys: ClientSurveys
  /// The memory budget of all connections.
  package var memory: MemoryBudget { group.memory }
  /// Whether the common name of a client's certificate identifies its user.
  package let usesCertificates: Bool

  package init(
    server: KVServer, group: ReactorGroup, figures: ServerMetrics, latch: Latch, logger: Logger, requestBytesMax: Int,
    slowRequest_ns: UInt64, http2: HTTP2Limits = HTTP2Limits(), http: HTTPOptions = HTTPOptions(),
    rangeTimeouts: RangeTimeouts = RangeTimeouts(), usesCertificates: Bool = false,
    metricsPage: @escaping @Sendable (StoreGauges) -> String
  ) {
    self.usesCertificates = usesCertificates
    self.http2 = http2
    self.http = http
    self.rangeTimeouts = rangeTimeouts
    self.server = server
    self.group = group
    surveys = ClientSurveys(reactors: group.count)
    self.metricsPage = metricsPage
    self.figures = figures
    self.latch = latch
    self.logger = logger
    self.requestBytesMax = requestBytesMax
    self.slowRequest_ns = slowRequest_ns
  }
}
