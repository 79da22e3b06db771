// Serves Hash and HashKV. One thread scans the store on a pinned snapshot, so only the requesting client waits.
//
// A hash reads the whole store and can take seconds. It therefore never runs on a reactor, and its queue is short.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads

package final class HashService: Service {
  private let store: Store
  private let status: NodeStatus
  private let sink: any ReplySink
  /// Each job is the revision for HashKV, or nil to hash the whole store.
  let calls: LongCalls<Int64?>

  package init(_ store: Store, status: NodeStatus, sink: any ReplySink) {
    self.store = store
    self.status = status
    self.sink = sink
    calls = LongCalls("hash", niceness: 10, waitingMax: 16, sink: sink)
  }

  package func start() throws(ThreadError) { try calls.start { (call) throws(StatusError) in try self.serve(call) } }

  package func stop() { calls.stop() }

  /// Any thread; never blocks. The response goes to the reply sink.
  func hash(_ revision: Int64?, reply: ReplyAddress) throws(StatusError) { try calls.post(revision, reply) }

  private func serve(_ call: LongCalls<Int64?>.Call) throws(StatusError) {
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw StatusError(MVCCError.storage(error)) }
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    let found: StoreHash?
    let goesOn = { [calls] in calls.goesOn() }
    do throws(MVCCError) {
      found =
        if let revision = call.job {
          try store.hashKV(view, revision: revision, goesOn: goesOn)
        } else {
          try store.hashAll(view, goesOn: goesOn)
        }
    } catch { throw StatusError(error) }
    guard let found else { throw StatusError.cancelled }
    var response = HashResponse()
    response.header = status.header(of: view, store.identity)
    // An empty store hashes to 0, which etcd's Hash never returns. HashKV stays as it is: members of different releases
    // compare it.
    response.hash = call.job == nil ? max(found.hash, 1) : found.hash
    if call.job != nil {
      // etcd reports -1 if the history was never compacted.
      response.compactRevision = found.wasCompacted ? Int64(clamping: found.compactedRevision) : -1
      response.hashRevision = Int64(clamping: found.revision)
    }
    sink.respond(call.reply, response)
  }
}
