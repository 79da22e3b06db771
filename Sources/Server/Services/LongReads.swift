// Runs expensive reads on a separate thread, so that they do not delay the other clients of a reactor.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages
import NeedletailSystem

package final class LongReads: Service {
  /// Appends the response message. It checks periodically whether the client still waits.
  typealias Read = @Sendable (SnapshotView, @escaping ContinuationCheck, inout OutBuffer) throws(StatusError) -> Void

  private let store: Store
  private let sink: any ReplySink
  let calls: LongCalls<Read>
  /// The maximum number of waiting reads, across all clients.
  static var waitingMax: Int { 64 }
  /// Further places for small requests that are here only because their pages do not stay in memory.
  static var uncached: (places: Int, bytesMax: Int) { (2_048, 16 << 10) }

  package init(_ store: Store, sink: any ReplySink) {
    self.store = store
    self.sink = sink
    calls = LongCalls("reads", niceness: 5, waitingMax: LongReads.waitingMax, sink: sink)
  }

  package func start() throws(ThreadError) { try calls.start { (call) throws(StatusError) in try self.serve(call) } }

  package func stop() { calls.stop() }

  /// Any thread; never blocks. The read uses a snapshot no older than this call. The response goes to the reply sink.
  func read(_ reply: ReplyAddress, extraPlaces: Int = 0, _ read: @escaping Read) throws(StatusError) {
    try calls.post(read, reply, extraPlaces: extraPlaces)
  }

  private func serve(_ call: LongCalls<Read>.Call) throws(StatusError) {
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw StatusError(MVCCError.storage(error)) }
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    if store.database.expectsMisses { view.expectMisses() }
    var out = OutBuffer.fallible
    defer { out.free() }
    try call.job(view, { self.calls.goesOn() }, &out)
    guard !out.isRejected else { throw StatusError.outOfMemory }
    sink.reply(to: call.reply, status: 0, body: out.bytes)
  }
}
