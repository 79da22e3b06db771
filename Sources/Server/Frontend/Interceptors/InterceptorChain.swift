// The interceptors in their order. The types are concrete, so every call is direct.
import NeedletailTransport

package struct InterceptorChain {
  package var metrics: MetricsInterceptor
  package var limits: LimitsInterceptor

  @inline(__always)
  package mutating func started(_ rpc: RPC, by client: ClientAPIVersion) {
    metrics.started(rpc, by: client)
    limits.started(rpc, by: client)
  }

  @inline(__always)
  package mutating func admit(_ call: Call) throws(StatusError) {
    try metrics.admit(call)
    try limits.admit(call)
  }

  @inline(__always)
  package mutating func finished(_ call: Call, _ outcome: Outcome) {
    metrics.finished(call, outcome)
    limits.finished(call, outcome)
  }
}
