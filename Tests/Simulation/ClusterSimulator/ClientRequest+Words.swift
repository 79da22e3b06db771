// Formats a client's requests and responses as lines of a history (Tests/Simulation/checker.md).

import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension ClientRequest {
  /// Nil for requests that histories do not model. They change no key.
  var words: String? {
    switch self {
    case .range(let key, let end, let revision):
      return ":type :invoke, :f :range, :key \(quoted(key))" + (end.isEmpty ? "" : ", :end \"\\x00\"")
        + (revision == 0 ? "" : ", :at \(revision)")
    case .keepAlive(let lease): return ":type :invoke, :f :keepalive, :lease \(lease)"
    case .leaseKeys(let lease): return ":type :invoke, :f :ttl, :lease \(lease)"
    case .command(let command):
      let key = quoted(command.key)
      switch command.kind {
      case .put(let value, let lease):
        return ":type :invoke, :f :put, :key \(key), :value \(quoted(value))" + (lease == 0 ? "" : ", :lease \(lease)")
      case .grant(let lease, let ttl): return ":type :invoke, :f :grant, :lease \(lease), :ttl \(ttl)"
      case .revoke(let lease): return ":type :invoke, :f :revoke, :lease \(lease)"
      case .delete(let end):
        return ":type :invoke, :f :delete, :key \(key)" + (end.isEmpty ? "" : ", :end \(quoted(end))")
      case .transaction(let mod, let value, let otherwise, let otherKey):
        let other = quoted(otherKey)
        return ":type :invoke, :f :txn, :if [[:mod \(key) := \(mod)]], "
          + ":then [[:put \(key) \(quoted(value))] [:range \(other)]], "
          + ":else [[:range \(key)] [:put \(other) \(quoted(otherwise))]]"
      case .compact(let revision): return ":type :invoke, :f :compact, :at \(revision)"
      case .raiseNoSpace, .disarm, .auth, .recipe: return nil
      }
    }
  }

  /// Nil unless the error is a result of the store.
  static func word(for error: StatusError) -> String? {
    let words: [(MVCCError, String)] = [
      (.compacted, "compacted"), (.futureRevision, "future-revision"), (.leaseNotFound, "lease-not-found"),
      (.leaseExists, "lease-exists"), (.noSpace, "refused"),
    ]
    return words.first { StatusError($0.0) == error }?.1
  }

  func words(for response: Response) throws -> (words: String, revision: Int64) {
    switch response {
    case .failure(let error):
      guard let word = ClientRequest.word(for: error) else { throw Violation("unexpected result: \(error.message)") }
      return (":type :fail, :error :\(word)", 0)
    case .success(let body):
      return try body.withUnsafeBytes { body in
        switch self {
        case .range: return try words(RangeResponse(body))
        case .keepAlive: return (":type :ok, :ttl \(try LeaseResponse(body).ttl)", 0)
        case .leaseKeys:
          let result = try LeaseResponse(body)
          let keys = result.ttl < 0 ? "" : ", :keys [\(result.keys.map(quoted).joined(separator: " "))]"
          return (":type :ok, :ttl \(result.ttl)\(keys)", 0)
        case .command(let command):
          switch command.kind {
          case .put: return try words(PutResponse(body))
          case .delete: return try words(DeleteRangeResponse(body))
          case .transaction, .recipe: return try words(TxnResponse(body))
          case .compact:
            let revision = try CompactionResponse(body).header.revision
            return (":type :ok, :revision \(revision)", revision)
          case .raiseNoSpace, .disarm, .auth: return ("", 0)
          case .grant, .revoke:
            let revision = try LeaseResponse(body).header.revision
            return (":type :ok, :revision \(revision)", revision)
          }
        }
      }
    }
  }

  private func words(_ result: RangeResponse) -> (String, Int64) {
    (
      ":type :ok, :revision \(result.header.revision), :count \(result.count), :kvs \(list(result.kvs))",
      result.header.revision
    )
  }

  private func words(_ result: PutResponse) -> (String, Int64) {
    (
      ":type :ok, :revision \(result.header.revision), :prev \(result.prevKV.map(pair) ?? "nil")",
      result.header.revision
    )
  }

  private func words(_ result: DeleteRangeResponse) -> (String, Int64) {
    (
      ":type :ok, :revision \(result.header.revision), :deleted \(result.deleted), :prev \(list(result.prevKVs))",
      result.header.revision
    )
  }

  private func words(_ result: TxnResponse) -> (String, Int64) {
    let results = result.responses.map { part in
      switch part {
      case .range(let range): "[:range \(range.count) \(list(range.kvs))]"
      case .put: "[:put]"
      case .deleteRange(let deletion): "[:delete \(deletion.deleted)]"
      case .txn, .unknown: "[:nested]"
      }
    }
    return (
      ":type :ok, :revision \(result.header.revision), :succeeded \(result.succeeded), "
        + ":results [\(results.joined(separator: " "))]", result.header.revision
    )
  }

  private func list(_ pairs: [KeyValue]) -> String { "[\(pairs.map(pair).joined(separator: " "))]" }

  private func pair(_ pair: KeyValue) -> String {
    "[\(quoted(pair.key)) \(quoted(pair.value)) \(pair.createRevision) \(pair.modRevision) \(pair.version) \(pair.lease)]"
  }

  /// Needs no escaping: simulated keys and values contain no special characters.
  private func quoted(_ text: [UInt8]) -> String { "\"\(String(decoding: text, as: UTF8.self))\"" }
}
