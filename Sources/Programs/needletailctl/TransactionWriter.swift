// Sends many writes in order, in as few transactions as the limits allow. One transaction is in flight at a time.

import NeedletailClient

final class TransactionWriter {
  /// Every server accepts this many operations, unless it is configured otherwise.
  static let defaultOperationsMax = 128
  /// An upper bound on the tags and lengths that an operation adds to its key and value.
  private static let operationOverhead = 16

  /// The number of operations that the server has confirmed.
  private(set) var confirmed = 0

  private let client: BlockingClient
  private let adapts: Bool
  private var operationsMax: Int
  private var bytesMax: Int
  private var waiting: [TxnOperation] = []
  private var waitingBytes = 0

  /// - Parameter adapts: Whether to divide a transaction that exceeds the server's limits, instead of failing.
  init(_ client: BlockingClient, operationsMax: Int = defaultOperationsMax, limits: MessageLimits, adapts: Bool) {
    self.client = client
    self.operationsMax = operationsMax
    self.adapts = adapts
    bytesMax = min(1 << 20, limits.requestBytesMax ?? .max)
  }

  /// The operations between two flushes must have distinct keys.
  func add(_ operation: TxnOperation) throws(ClientError) {
    let size = TransactionWriter.size(of: operation)
    if waiting.count >= operationsMax || waitingBytes + size > bytesMax { try flush() }
    waiting.append(operation)
    waitingBytes += size
  }

  func flush() throws(ClientError) {
    while !waiting.isEmpty {
      let (part, bytes) = (exchange(&waiting, with: []), exchange(&waitingBytes, with: 0))
      do {
        try send(part)
        confirmed += part.count
      } catch {
        guard adapts, part.count > 1 else { throw error }
        // Servers do not publish their limits. They reject such a request before they execute any of it.
        if error.isTooManyOperations {
          operationsMax = part.count / 2
        } else if error.isTooLarge {
          bytesMax = bytes / 2
        } else {
          throw error
        }
        for operation in part { try add(operation) }
      }
    }
  }

  private func send(_ part: [TxnOperation]) throws(ClientError) {
    // The largest put that a server accepts does not fit in a transaction.
    if adapts, part.count == 1, case .put(let put) = part[0] {
      _ = try client.put(put)
    } else {
      _ = try client.txn(TxnRequest(then: part))
    }
  }

  private static func size(of operation: TxnOperation) -> Int {
    switch operation {
    case .put(let put): operationOverhead + put.key.count + put.value.count
    case .deleteRange(let delete): operationOverhead + delete.keys.bounds.key.count
    default: operationOverhead
    }
  }
}

extension ClientError {
  fileprivate var isTooManyOperations: Bool {
    self == .server(StatusError(.invalidArgument, "etcdserver: too many operations in txn request"))
  }

  /// Whether the server, its gRPC layer or the client has rejected a request for its size.
  var isTooLarge: Bool {
    guard case .server(let status) = self else { return false }
    let starts = ["grpc: received message larger than max", "trying to send message larger than max"]
    return status == .requestTooLarge || starts.contains { status.message.hasPrefix($0) }
  }
}
