// One reactor's request counters: plain memory that only its thread writes. A metrics scrape sums all reactors'
// counters.
import CNeedletail
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailTransport

/// Sendable: every word has one writer, and all accesses are relaxed atomics. A trivial handle.
package struct ThreadMetrics: @unchecked Sendable {
  /// The layout: started[client version][rpc], handled[rpc][code], histogram[rpc], gRPC message bytes received and sent,
  /// gRPC stream messages received[rpc] and sent[rpc], the operations of read-only transactions, and the waits for the disk.
  private let words: UnsafeMutablePointer<UInt64>
  /// gRPC's codes are 0…16.
  static var codeCount: Int { 17 }
  private static var handledAt: Int { ClientAPIVersion.count &* RPC.count }
  private static var handlingAt: Int { handledAt + RPC.count * codeCount }
  private static var messagesAt: Int { handlingAt + RPC.count * LatencyHistogram.wordCount }
  private static var streamedAt: Int { messagesAt + 2 }
  private static var operationsAt: Int { streamedAt + 2 * RPC.count }
  private static var diskAt: Int { operationsAt + OperationTotals.wordCount }
  private static var wordCount: Int { diskAt + 2 + LatencyHistogram.wordCount }

  package init() {
    words = .allocate(capacity: ThreadMetrics.wordCount)
    words.initialize(repeating: 0, count: ThreadMetrics.wordCount)
    for rpc in 0..<RPC.count { LatencyHistogram.initialize(handlingWords(rpc), .handling) }
  }

  @inline(__always)
  func countStarted(_ rpc: RPC, by client: ClientAPIVersion) { nt_counter_add(words + startedIndex(rpc, client), 1) }

  @inline(__always)
  private func startedIndex(_ rpc: RPC, _ client: ClientAPIVersion) -> Int {
    client.index &* RPC.count &+ Int(rpc.rawValue)
  }

  @inline(__always)
  func countHandled(_ rpc: RPC, _ code: StatusCode) {
    nt_counter_add(words + handledIndex(rpc, code), 1)
  }

  @inline(__always)
  private func handledIndex(_ rpc: RPC, _ code: StatusCode) -> Int {
    ThreadMetrics.handledAt &+ Int(rpc.rawValue) &* ThreadMetrics.codeCount &+ Int(code.rawValue)
  }

  package func handling(_ rpc: Int) -> LatencyHistogram { LatencyHistogram(handlingWords(rpc)) }

  private func handlingWords(_ rpc: Int) -> UnsafeMutablePointer<UInt64> {
    words + ThreadMetrics.handlingAt + rpc * LatencyHistogram.wordCount
  }

  package var operations: OperationTotals { OperationTotals(words + ThreadMetrics.operationsAt) }

  package func started(_ rpc: RPC, by client: ClientAPIVersion) -> UInt64 {
    nt_counter_read(words + startedIndex(rpc, client))
  }

  package func started(_ rpc: RPC) -> UInt64 { ClientAPIVersion.all.reduce(0) { $0 + started(rpc, by: $1) } }
  package func handled(_ rpc: RPC, _ code: StatusCode) -> UInt64 { nt_counter_read(words + handledIndex(rpc, code)) }

  func countMessages(received: Int, sent: Int) {
    nt_counter_add(words + ThreadMetrics.messagesAt, UInt64(received))
    nt_counter_add(words + ThreadMetrics.messagesAt + 1, UInt64(sent))
  }

  func countStreamed(_ rpc: RPC, isSent: Bool) { nt_counter_add(words + streamedIndex(rpc, isSent), 1) }

  private func streamedIndex(_ rpc: RPC, _ isSent: Bool) -> Int {
    ThreadMetrics.streamedAt + (isSent ? RPC.count : 0) + Int(rpc.rawValue)
  }

  package func streamed(_ rpc: RPC, isSent: Bool) -> UInt64 { nt_counter_read(words + streamedIndex(rpc, isSent)) }

  package var messageBytesReceived: UInt64 { nt_counter_read(words + ThreadMetrics.messagesAt) }
  package var messageBytesSent: UInt64 { nt_counter_read(words + ThreadMetrics.messagesAt + 1) }

  func countDiskRead() { nt_counter_add(words + ThreadMetrics.diskAt, 1) }

  func setWaitingForDisk(_ count: Int) {
    nt_counter_add(words + ThreadMetrics.diskAt + 1, UInt64(count) &- waitingForDisk)
  }

  package var diskReads: UInt64 { nt_counter_read(words + ThreadMetrics.diskAt) }
  package var waitingForDisk: UInt64 { nt_counter_read(words + ThreadMetrics.diskAt + 1) }
  package var diskWaits: LatencyHistogram { LatencyHistogram(words + ThreadMetrics.diskAt + 2) }

  package func free() { words.deallocate() }
}
