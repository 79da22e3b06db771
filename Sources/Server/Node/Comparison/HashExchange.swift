// Computes this member's hashes and requests those of the others, on the comparison thread.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailSystem

final class HashExchange {
  typealias Hashes = [(member: UInt64, hash: HashResponse)]

  /// The requests that have no response yet, and their members.
  struct Requests {
    fileprivate var waiting: [UInt32: UInt64] = [:]
    fileprivate let begun_ns = monotonicNanoseconds()
    fileprivate let patience_ns: UInt64
  }

  private static let patience_ns: UInt64 = 8_000_000_000
  /// How long to wait for members that are not connected.
  private static let connecting_ns: UInt64 = 2_000_000_000

  private let context: ServiceContext
  private var lastNumber: UInt32 = 0

  init(_ context: ServiceContext) { self.context = context }

  private var status: NodeStatus { context.status }
  private var worker: Worker<Replies.Response> { context.sink.comparison }
  var id: UInt64 { context.store.identity.memberID }
  var others: [UInt64] { status.members.table.records.map(\.member.id).filter { $0 != id } }

  // MARK: This member

  /// This member's hash at a revision. 0 means the current one. `willHash` gets that revision once a snapshot is pinned.
  func hash(_ revision: Int64, willHash: (Int64) -> Void = { _ in }) -> HashResponse? {
    let (store, worker) = (context.store, worker)
    return read { (view) throws(MVCCError) in
      willHash(revision > 0 ? revision : Int64(clamping: try store.progress(view).revision))
      let deadline_ns = monotonicNanoseconds() + HashService.comparisonLimit_ns
      return try view.withoutEvicting { (view) throws(MVCCError) in
        try store.hashKV(view, revision: revision) { !worker.isStopping && monotonicNanoseconds() < deadline_ns }
      }
    }
  }

  /// This member's current and compacted revision, without a hash.
  func state() -> HashResponse? { read { (view) throws(MVCCError) in try context.store.progress(view) } }

  /// The same, with everything that any member had applied before the call. Nil if no quorum confirms that in time.
  func confirmedState() -> HashResponse? {
    let ticket = status.reads.join(0)
    if status.reads.want(ticket) { context.inbox.wake() }
    let deadline_ns = monotonicNanoseconds() + Self.patience_ns
    while status.reads.grantedTicket < ticket {
      guard monotonicNanoseconds() < deadline_ns, worker.pause(ns: 5_000_000) else { return nil }
    }
    return state()
  }

  private func read(_ body: (SnapshotView) throws(MVCCError) -> StoreHash?) -> HashResponse? {
    guard let reader = try? context.store.database.makeReader() else { return nil }
    defer { reader.free() }
    defer { reader.unpin() }
    do throws(MVCCError) {
      guard let found = try body(reader.pin()) else { return nil }
      var response = HashResponse()
      response.header.revision = Int64(clamping: found.currentRevision)
      response.hash = found.hash
      response.compactRevision = found.wasCompacted ? Int64(clamping: found.compactedRevision) : -1
      response.hashRevision = Int64(clamping: found.revision)
      return response
    } catch {
      context.logger.warning("failed to check hash KV", metadata: ["why": "\(error)"])
      return nil
    }
  }

  // MARK: The other members

  /// Without `timeout_ns`, the requests have the usual one.
  func request(at revision: Int64, of members: [UInt64], timeout_ns: UInt64? = nil) -> Requests {
    var requests = Requests(patience_ns: timeout_ns ?? Self.patience_ns)
    for member in members {
      lastNumber &+= 1
      let reply = ReplyAddress(.comparison, method: RPC.hashKV.methodNumber, number: lastNumber)
      let sent: Void? = try? context.inbox.submit(
        .hashKV, HashKVRequest(revision).encoded(), reply: reply, by: .server, target: member, timeout_ns: timeout_ns)
      if sent != nil { requests.waiting[lastNumber] = member }
    }
    return requests
  }

  /// Waits for the hashes. `failed` gets each other member with its error, such as that it has compacted the revision.
  func collect(_ requests: Requests, failed: (_ member: UInt64, _ why: String) -> Void) -> Hashes {
    var (requests, hashes) = (requests, Hashes())
    // The first responses may have waited for this member's own hash.
    var wait_ns: UInt64 = 0
    repeat {
      guard let responses = worker.next(until_ns: monotonicNanoseconds() + wait_ns) else { return [] }
      wait_ns = 100_000_000
      for reply in responses {
        guard let member = requests.waiting.removeValue(forKey: reply.number) else { continue }
        if reply.status == 0, let hash = reply.body.withUnsafeBytes({ try? HashResponse($0) }) {
          hashes.append((member, hash))
        } else {
          failed(member, String(decoding: reply.body, as: UTF8.self))
        }
      }
    } while mayStillRespond(requests)
    for member in requests.waiting.values.sorted() { failed(member, "no response") }
    return hashes
  }

  private func mayStillRespond(_ requests: Requests) -> Bool {
    let waited_ns = monotonicNanoseconds() - requests.begun_ns
    return waited_ns < requests.patience_ns
      && requests.waiting.values.contains { waited_ns < Self.connecting_ns || isConnected($0) }
  }

  func isConnected(_ member: UInt64) -> Bool { status.peers[member]?.isActive.load(ordering: .relaxed) == true }
}
