// Logs requests that exceed a latency threshold, with their client, method and sizes. Values are never logged.
//
// The kernel's coarse clock has a resolution of a few ms, which suffices for a threshold of hundreds of ms. It costs a
// few ns per request.
import Logging
import NeedletailThreads
import NeedletailTransport

package struct SlowRequestInterceptor: Interceptor {
  private let threshold_ms: UInt64
  private let log: SlowRequestLog

  package init(threshold_ms: UInt64, log: SlowRequestLog) {
    self.threshold_ms = threshold_ms
    self.log = log
  }

  @inline(__always)
  package mutating func finished(_ call: Call, _ outcome: Outcome, _ connection: ConnectionPointer?) {
    // Never log streams or parked calls, because their duration depends on clients and not on the server.
    if _slowPath(call.rpc.isStream || call.rpc.isPatient) { return }
    let isDeferred = call.body.baseAddress == nil && call.rpc.isDeferred
    let now_ms = isDeferred ? monotonicNanoseconds() / 1_000_000 : coarseMilliseconds()
    // The coarse clock may still be behind the call's start.
    let took_ms = now_ms &- min(now_ms, call.startedAt_ns / 1_000_000)
    if _slowPath(took_ms >= threshold_ms) { log.write(call, outcome, took_ms: took_ms, connection) }
  }
}

/// The cold path: logs one line per slow request, rate-limited per reactor.
package final class SlowRequestLog {
  private let logger: Logger
  private var second_ms: UInt64 = 0
  private var written = 0
  private static let perSecond = 10

  package init(_ logger: Logger) { self.logger = logger }

  func write(_ call: Call, _ outcome: Outcome, took_ms: UInt64, _ connection: ConnectionPointer?) {
    let now = coarseMilliseconds()
    if now &- second_ms >= 1_000 {
      second_ms = now
      written = 0
    }
    written += 1
    guard written <= SlowRequestLog.perSecond else { return }
    var metadata: Logger.Metadata = [
      "took_ms": "\(took_ms)", "method": "\(call.rpc.service)/\(call.rpc.name)", "code": "\(outcome.code.name)",
      "request_bytes": "\(call.requestBytes)", "answer_bytes": "\(outcome.responseBytes)",
    ]
    metadata["from"] = "\(connection?.pointee.peerName ?? "gone")"
    if call.rpc == .range, !call.body.isEmpty, let request = try? RangeRequestView(call.body) {
      metadata["key"] = "\(SlowRequestLog.text(request.key))"
      metadata["range_end"] = "\(SlowRequestLog.text(request.rangeEnd))"
      metadata["limit"] = "\(request.limit)"
      metadata["revision"] = "\(request.revision)"
    }
    logger.warning("slow request", metadata: metadata)
  }

  /// A key, escaped and truncated for the log.
  private static func text(_ bytes: UnsafeRawBufferPointer) -> String {
    var text = ""
    for byte in bytes.prefix(64) {
      if byte >= 0x20 && byte < 0x7f && byte != UInt8(ascii: "\\") {
        text.unicodeScalars.append(Unicode.Scalar(byte))
      } else {
        text += "\\x" + (byte < 16 ? "0" : "") + String(byte, radix: 16)
      }
    }
    return bytes.count > 64 ? text + "…(\(bytes.count) bytes)" : text
  }
}
