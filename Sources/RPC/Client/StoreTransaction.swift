// Optimistic transactions, like etcd's STM. All reads see one revision. The writes commit atomically if no key that was
// read has changed. Otherwise the whole transaction runs again.

import NeedletailMessages

/// One attempt of `Client.transaction(_:)`. Use it only inside the closure that receives it.
public final class StoreTransaction {
  private let client: Client
  /// The read set. A nil value means that the key did not exist.
  private var reads: [[UInt8]: KeyValue?] = [:]
  /// The write set. A nil value deletes the key.
  private var writes: [[UInt8]: [UInt8]?] = [:]
  private var order: [[UInt8]] = []
  private var revision: Int64 = 0

  init(_ client: Client) { self.client = client }

  /// Returns the value of `key` at the transaction's revision, including the transaction's own writes.
  nonisolated(nonsending) public func get(_ key: [UInt8]) async throws(ClientError) -> [UInt8]? {
    if let written = writes[key] { return written }
    if let read = reads[key] { return read?.value }
    var request = RangeRequest(.key(key))
    request.revision = revision
    let response = try await client.range(request)
    if revision == 0 { revision = response.header.revision }
    reads[key] = .some(response.kvs.first)
    return response.kvs.first?.value
  }

  /// Sets `key` to `value` when the transaction commits.
  public func put(_ key: [UInt8], _ value: [UInt8]) { note(key, value) }
  /// Deletes `key` when the transaction commits.
  public func delete(_ key: [UInt8]) { note(key, nil) }

  private func note(_ key: [UInt8], _ value: [UInt8]?) {
    if writes.updateValue(value, forKey: key) == nil { order.append(key) }
  }

  /// Returns the response if the transaction committed, or nil on a conflict.
  nonisolated(nonsending) fileprivate func commit() async throws(ClientError) -> TxnResponse? {
    // All reads saw one revision, so a read-only transaction needs no validation.
    if writes.isEmpty { return TxnResponse() }
    var comparisons = reads.map { key, pair in Compare(.key(key), .equal, .modRevision(pair?.modRevision ?? 0)) }
    if revision != 0 {
      // A key that is written without being read must not have changed since the read revision.
      for key in order where reads[key] == nil {
        comparisons.append(Compare(.key(key), .less, .modRevision(revision.addingClamped(1))))
      }
    }
    let operations = order.map { key -> TxnOperation in
      if case .some(.some(let value)) = writes[key] { return .put(PutRequest(key: key, value: value)) }
      return .deleteRange(DeleteRangeRequest(.key(key)))
    }
    let response = try await client.txn(TxnRequest(if: comparisons, then: operations))
    return response.succeeded ? response : nil
  }
}

extension Client {
  /// Runs `body` as a serializable transaction, and retries it on conflict until it commits.
  ///
  /// All reads see one revision. `body` may run many times, so its side effects must be safe to repeat. The server's
  /// limit on operations per transaction (`--max-txn-ops`) bounds the number of keys.
  nonisolated(nonsending) public func transaction<R>(
    _ body: (StoreTransaction) async throws -> R
  ) async throws -> R {
    while true {
      let attempt = StoreTransaction(self)
      do {
        let result = try await body(attempt)
        if try await attempt.commit() != nil { return result }
      } catch ClientError.server(let status) where status.message.hasSuffix("required revision has been compacted") {
        // The read revision was compacted. Retry at the current one.
      }
      try Task.checkCancellation()
    }
  }
}
