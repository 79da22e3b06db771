// Serves Hash and HashKV. One thread scans the store on a pinned snapshot, so only the requesting client waits.
//
// A hash reads the whole store and can take seconds. It therefore never runs on a reactor, and its queue is short.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

package final class HashService: Service {
  /// A hash for a comparison between members is given up after this long, because its snapshot retains replaced pages.
  package static let comparisonLimit_ns: UInt64 = 300_000_000_000

  struct Job {
    /// The revision for HashKV, or nil to hash the whole store.
    var revision: Int64?
    /// This member has applied all that its peer had when it asked.
    var isConfirmed = false
  }

  private let store: Store
  private let status: NodeStatus
  private let inbox: MemberInbox
  private let sink: any ReplySink
  let calls: LongCalls<Job>

  package init(_ store: Store, inbox: MemberInbox, sink: any ReplySink) {
    (self.store, status, self.inbox, self.sink) = (store, inbox.status, inbox, sink)
    calls = LongCalls("hash", niceness: 10, LongCallLimits(places: 16), sink: sink)
  }

  package func start() throws(ThreadError) {
    try calls.start { (call) throws(StatusError) in
      try self.serve(call)
      return .done
    }
  }

  package func stop() { calls.stop() }

  /// Any thread; never blocks. The response goes to the reply sink.
  func hash(_ revision: Int64?, reply: ReplyAddress) throws(StatusError) {
    try calls.post(Job(revision: revision), reply)
  }

  private func serve(_ call: LongCalls<Job>.Run) throws(StatusError) {
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw StatusError(MVCCError.storage(error)) }
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    let found: StoreHash?
    let isForPeer = call.reply.origin == .peer
    var revision = call.job.revision
    // A peer must learn whether this member only lags. If it does not, the hash of its last revision shows that.
    if isForPeer, revision ?? 0 > view.word(StoreWord.revision) {
      guard call.job.isConfirmed else { return repeatWhenCurrent(call) }
      revision = 0
    }
    // A peer that lacks a compaction may lack more, so it gets this member's revisions without a hash.
    let isCompacted = isForPeer && revision.map { $0 > 0 && $0 < view.word(StoreWord.compactedRevision) } == true
    let deadline_ns = isForPeer ? monotonicNanoseconds() + Self.comparisonLimit_ns : .max
    let goesOn = { call.goesOn() && monotonicNanoseconds() < deadline_ns }
    func hash(_ view: SnapshotView) throws(MVCCError) -> StoreHash? {
      guard let revision else { return try store.hashAll(view, goesOn: goesOn) }
      return isCompacted ? try store.progress(view) : try store.hashKV(view, revision: revision, goesOn: goesOn)
    }
    do throws(MVCCError) {
      found = isForPeer ? try view.withoutEvicting(hash) : try hash(view)
    } catch { throw StatusError(error) }
    guard let found else { throw StatusError.cancelled }
    var response = HashResponse()
    response.header = status.header(of: view, store.identity)
    // An empty store hashes to 0, which etcd's Hash never returns. HashKV stays as it is: members of different releases
    // compare it.
    response.hash = revision == nil ? max(found.hash, 1) : found.hash
    if revision != nil {
      // etcd reports -1 if the history was never compacted.
      response.compactRevision = found.wasCompacted ? Int64(clamping: found.compactedRevision) : -1
      response.hashRevision = Int64(clamping: found.revision)
    }
    sink.respond(call.reply, response)
  }

  private func repeatWhenCurrent(_ call: LongCalls<Job>.Run) {
    inbox.afterReadIndex { [calls, sink] failure in
      guard failure == nil else { return sink.reject(call.reply, .futureRevision) }
      do throws(StatusError) { try calls.post(Job(revision: call.job.revision, isConfirmed: true), call.reply) } catch {
        sink.reject(call.reply, error)
      }
    }
  }
}
