// Counts started and handled requests by method and status code, and records their latency.
//
// Most reads are served within their batch, and all responses of a batch are sent together. The batch's duration is
// therefore the handling time of each, and two clock readings suffice for all of them.
import NeedletailMember
import NeedletailSystem
import NeedletailTransport

package struct MetricsInterceptor: Interceptor {
  private let metrics: ThreadMetrics
  private var batchStart_ns: UInt64 = 0
  /// The requests that both started and completed in this batch, by method.
  private let responseCounts: UnsafeMutablePointer<UInt32>
  /// The only method among them, which is the common case; or `none`; or `several`, in which case all methods are
  /// scanned.
  private var method = MetricsInterceptor.none
  private static var none: Int { -1 }
  private static var several: Int { RPC.count }

  package init(_ metrics: ThreadMetrics) {
    self.metrics = metrics
    responseCounts = .allocate(capacity: RPC.count)
    responseCounts.initialize(repeating: 0, count: RPC.count)
  }

  package mutating func beginBatch(at now_ns: UInt64) { batchStart_ns = now_ns }

  package mutating func endBatch() {
    guard method != MetricsInterceptor.none else { return }
    let methods = method == MetricsInterceptor.several ? 0..<RPC.count : method..<method &+ 1
    method = MetricsInterceptor.none
    let took_ns = monotonicNanoseconds() &- batchStart_ns
    for i in methods where responseCounts[i] > 0 {
      metrics.handling(i).record(took_ns, times: UInt64(responseCounts[i]))
      responseCounts[i] = 0
    }
  }

  @inline(__always)
  package mutating func started(_ rpc: RPC, by client: ClientAPIVersion) { metrics.countStarted(rpc, by: client) }

  @inline(__always)
  package mutating func finished(_ call: Call, _ outcome: Outcome) {
    metrics.countHandled(call.rpc, outcome.code)
    if call.startedAt_ns == batchStart_ns {
      let responding = Int(call.rpc.rawValue)
      responseCounts[responding] &+= 1
      if responding != method { method = method == MetricsInterceptor.none ? responding : MetricsInterceptor.several }
    } else {
      // As in etcd, a client's own delay does not count.
      let took_ns = batchStart_ns &- call.startedAt_ns
      metrics.handling(Int(call.rpc.rawValue)).record(took_ns &- min(took_ns, outcome.send_ns), times: 1)
    }
  }

  /// The operation counts of the read-only transactions that this reactor serves.
  var operations: OperationTotals { metrics.operations }

  /// Counts the bytes of gRPC messages.
  package func countMessages(received: Int, sent: Int) { metrics.countMessages(received: received, sent: sent) }

  /// Counts a message on a gRPC stream.
  func countStreamed(_ rpc: RPC, isSent: Bool) { metrics.countStreamed(rpc, isSent: isSent) }

  package func free() { responseCounts.deallocate() }
}
