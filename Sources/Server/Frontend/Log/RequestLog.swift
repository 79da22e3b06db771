// A reactor's log of slow requests: their client, their keys, and where their time went. At the debug level, it logs all
// requests.
import Logging
import NeedletailServices
import NeedletailSystem
import NeedletailTransport

/// The test that every call passes. It reads the kernel's coarse clock, which costs a few ns.
struct SlowRequestFilter {
  private let threshold_ms: Int64
  /// When this reactor last finished work for a call. Later calls of the batch have queued until then.
  var busyUntil_ms: UInt64 = 0

  /// The coarse clock can be a tick behind, which is at most 10 ms.
  init(threshold_ns: UInt64) { threshold_ms = threshold_ns < 20_000_000 ? .min : Int64(threshold_ns / 1_000_000) - 11 }

  @inline(__always)
  mutating func mayBeSlow(_ call: Call) -> Bool {
    let now_ms = coarseMilliseconds()
    if _slowPath(Int64(truncatingIfNeeded: now_ms &- call.startedAt_ns / 1_000_000) >= threshold_ms) { return true }
    busyUntil_ms = now_ms
    return false
  }
}

final class RequestLog {
  private let logger: Logger
  private let slow_ns: UInt64
  private var budget = LogBudget()
  private var reported_ns: UInt64 = 0
  /// Since `takeHasSlowRequest`.
  private var hasSlowRequest = false

  init(_ logger: Logger, slow_ns: UInt64) { (self.logger, self.slow_ns) = (logger, slow_ns) }

  /// Faster requests are not logged.
  var threshold_ns: UInt64 { logger.logLevel <= .debug ? 0 : slow_ns }

  func takeHasSlowRequest() -> Bool { exchange(&hasSlowRequest, with: false) }

  func write(_ call: Call, _ outcome: Outcome, now_ns: UInt64, _ record: () -> CallRecord) {
    // The duration of a stream or a parked call depends on clients, and not on the server.
    let took_ns = now_ns - min(now_ns, call.startedAt_ns)
    guard !call.rpc.isStream, !call.rpc.isPatient, took_ns >= threshold_ns else { return }
    let (record, isSlow) = (record(), took_ns >= slow_ns)
    if isSlow { hasSlowRequest = true }
    let isGet = call.rpc == .range && record.request.rangeEnd.isEmpty
    let kind: LogBudget.Kind = !isSlow ? .debug : isGet ? .get : call.rpc.isWrite ? .write : .other
    guard budget.admit(kind, took_ms: took_ns / 1_000_000, now_ms: now_ns / 1_000_000) else { return }
    var fields = Self.fields(call.rpc, record)
    fields["took_ms"] = .number(took_ns / 1_000_000)
    fields["code"] = .string(outcome.code.name)
    fields["answer_bytes"] = .number(outcome.responseBytes)
    // The second message is etcd's.
    logger.log(level: isSlow ? .warning : .debug, isSlow ? "slow request" : "request stats", metadata: fields)
  }

  private static func fields(_ rpc: RPC, _ record: CallRecord) -> Logger.Metadata {
    let request = record.request
    var fields = record.client.fields()
    fields["method"] = "\(rpc.service)/\(rpc.name)"
    fields["request_bytes"] = .number(request.byteCount)
    for wait in CallPast.Wait.allCases where record.past.time_ns(wait) >= 1_000_000 {
      fields["\(wait)_ms"] = .number(record.past.time_ns(wait) / 1_000_000)
    }
    if rpc == .txn { fields["operations"] = .number(request.operations) }
    guard !request.key.isEmpty else { return fields }
    let isRange = rpc == .range || rpc == .rangeStream
    fields["key"] = "\(request.key)"
    if isRange || !request.rangeEnd.isEmpty { fields["range_end"] = "\(request.rangeEnd)" }
    if isRange { (fields["limit"], fields["revision"]) = (.number(request.limit), .number(request.revision)) }
    return fields
  }

  /// The range gets its other line only when it ends, which its client can put off.
  func writeUnread(_ rpc: RPC, _ record: CallRecord, now_ns: UInt64) {
    guard budget.admit(.other, took_ms: 0, now_ms: now_ns / 1_000_000) else { return }
    var record = record
    record.past = CallPast()
    logger.warning("a client is not reading its range", metadata: Self.fields(rpc, record))
  }

  func writeUnreadWatch(of client: ClientName, now_ns: UInt64) {
    guard budget.admit(.other, took_ms: 0, now_ms: now_ns / 1_000_000) else { return }
    logger.warning("a client is not reading its watch stream", metadata: client.fields())
  }

  /// A line of its own, because no further request may be slow. There is at most one a second.
  func reportOmitted(now_ns: UInt64) {
    guard now_ns >= reported_ns + 1_000_000_000 else { return }
    let omitted = budget.takeOmitted()
    if omitted != LogBudget.Omitted() { reported_ns = now_ns }
    if omitted.slow > 0 {
      let fields: Logger.Metadata = ["suppressed": .number(omitted.slow), "longest_ms": .number(omitted.longest_ms)]
      logger.warning("slow requests were not logged", metadata: fields)
    }
    if omitted.debug > 0 { logger.debug("requests were not logged", metadata: ["suppressed": .number(omitted.debug)]) }
  }
}

extension ClientName {
  func fields(prefix: String = "") -> Logger.Metadata {
    var fields: Logger.Metadata = [prefix + "from": "\(address)"]
    if !user.isEmpty { fields[prefix + "user"] = "\(user)" }
    return fields
  }
}
