// del --batch: deletes a range in many small revisions, because a linearizable read waits for a whole revision.
//
// The keys are listed to find the first and last key of each batch, and each batch is one DeleteRange. Unlike a
// transaction, that has no limit on its operations, and etcd accepts it above its quota. etcd counts the rest of the
// range for each request with a limit, so one listing finds as many batches as fit in memory.

import NeedletailClient

struct BatchedDeletion {
  private typealias Batch = (first: [UInt8], last: [UInt8])

  private static let listingBytesMax = 16 << 20
  /// The memory of a batch, without its keys.
  private static let batchOverhead = 96

  private let client: BlockingClient
  private let batchSize: Int64
  private let progress = ProgressLine(verb: "")
  /// The sum of the deleted keys, with the latest header.
  private var total = DeleteRangeResponse()

  init(_ client: BlockingClient, batchSize: Int64) {
    self.client = client
    self.batchSize = batchSize
  }

  mutating func run(_ keys: KeyRange) throws(Failure) -> DeleteRangeResponse {
    defer { progress.end(erasing: true) }
    var rest: KeyRange? = keys
    do {
      while let keys = rest { rest = try deleteStart(of: keys) }
    } catch {
      guard total.deleted > 0 else { throw .client(error) }
      throw Failure.client(error).adding(
        "\(total.deleted) keys are confirmed as deleted; repeat the command to delete the rest")
    }
    return total
  }

  /// Deletes the batches of one listing. Returns the range after them, or nil if the listing was complete.
  private mutating func deleteStart(of keys: KeyRange) throws(ClientError) -> KeyRange? {
    let (batches, isComplete) = try list(keys)
    for (first, last) in batches {
      // The range ends at the last listed key. Otherwise the keys that a writer appends would enlarge the last batch.
      let response = try client.deleteRange(
        DeleteRangeRequest(first == last ? .key(first) : .range(first, end: last + [0])))
      let deleted = total.deleted &+ response.deleted
      (total.header, total.deleted) = (response.header, deleted)
      progress.show("deleted \(deleted) keys")
    }
    let end = keys.bounds.rangeEnd
    guard !isComplete, !end.isEmpty, let last = batches.last?.last else { return nil }
    return .range(last + [0], end: end)
  }

  private mutating func list(_ keys: KeyRange) throws(ClientError) -> (batches: [Batch], isComplete: Bool) {
    var request = RangeRequest(keys)
    request.keysOnly = true
    var batches: [Batch] = []
    var (listed, bytes) = (Int64(0), 0)
    let whole = try client.readRange(request) { pairs in
      for pair in pairs {
        if listed % batchSize == 0 {
          bytes += BatchedDeletion.batchOverhead + (batches.last.map { $0.first.count + $0.last.count } ?? 0)
          if bytes > BatchedDeletion.listingBytesMax { return false }
          batches.append((pair.key, pair.key))
        }
        batches[batches.count - 1].last = pair.key
        listed += 1
      }
      progress.show("listed \(listed) keys")
      return true
    }
    if let whole { total.header = whole.header }
    return (batches, whole != nil)
  }
}
