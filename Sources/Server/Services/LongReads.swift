// Runs expensive reads on other threads, up to one for each reactor, so that they do not delay the reactor's other clients.
//
// A response is built in memory, and its size is unknown beforehand. So each running read is charged a share of the
// clients' memory. One that outgrows its share starts again, and only one such read runs at a time.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages
import NeedletailSystem

package final class LongReads: Service {
  struct Attempt {
    let view: SnapshotView
    /// A read may throw `responseTooLarge` beyond this size.
    let bytesMax: Int
    let goesOn: ContinuationCheck
  }

  /// Appends the response message. Throws a `StatusError` or an `MVCCError`.
  typealias Read = @Sendable (Attempt, inout OutBuffer) throws -> Void

  /// A read takes one place, and another for each full KiB of its request.
  static let limits = LongCallLimits(
    places: 65_536, connectionPlaces: 16_384, ownPlaces: 4, wait_ns: 300_000_000_000)
  /// A response of this size needs no memory from the clients' budget.
  private static var smallBytes: Int { 60 << 10 }

  private let store: Store
  private let sink: any ReplySink
  let calls: LongCalls<Read>
  private let shareBytes: Int
  private let oversized = Monitor()

  package init(_ store: Store, threads: Int, sink: any ReplySink) {
    (self.store, self.sink) = (store, sink)
    var limits = Self.limits
    limits.threads = threads
    calls = LongCalls("reads", niceness: 5, limits, sink: sink)
    shareBytes = min(store.reads.bufferedResponseBytes, sink.bufferBytesMax / 4 / threads)
  }

  package func start() throws(ThreadError) { try calls.start { (run) throws(StatusError) in try self.serve(run) } }

  package func stop() { calls.stop() }

  /// Any thread. The read uses a snapshot no older than this call. The response goes to the reply sink.
  func read(_ reply: ReplyAddress, requestBytes: Int = 0, _ read: @escaping Read) throws(StatusError) {
    try calls.post(read, reply, places: 1 + requestBytes >> 10)
  }

  /// The same for a read that is short if its response is. It is first tried on this thread.
  func readAtOnceIfShort(_ reply: ReplyAddress, _ read: @escaping Read) throws(StatusError) {
    if !store.database.expectsMisses, try attempt(read, reply, bytesMax: 4 << 10, { true }) { return }
    try self.read(reply, read)
  }

  private func serve(_ run: LongCalls<Read>.Run) throws(StatusError) -> LongCalls<Read>.Outcome {
    // A reactor copies all waiting responses in one turn, while its other clients wait.
    while sink.isBehind, run.goesOn() { usleep(100) }
    guard !sink.isMemoryShort else {
      return try attempt(run.job, run.reply, bytesMax: Self.smallBytes, run.goesOn) ? .done : .needsMemory
    }
    sink.charge(shareBytes)
    defer { sink.charge(-shareBytes) }
    let bytesMax = shareBytes < store.reads.bufferedResponseBytes ? shareBytes : .max
    if try attempt(run.job, run.reply, bytesMax: bytesMax, run.goesOn) { return .done }
    oversized.lock()
    defer { oversized.unlock() }
    guard !sink.isMemoryShort else { return .needsMemory }
    return try attempt(run.job, run.reply, bytesMax: .max, run.goesOn) ? .done : .needsMemory
  }

  /// Sends the response and returns true, unless it exceeds `bytesMax`.
  private func attempt(_ read: Read, _ reply: ReplyAddress, bytesMax: Int, _ goesOn: @escaping ContinuationCheck)
    throws(StatusError) -> Bool
  {
    var out = OutBuffer.fallible
    defer { out.free() }
    do {
      let reader = try store.database.makeReader()
      defer { reader.free() }
      let view = reader.pin()
      defer { reader.unpin() }
      if store.database.expectsMisses { view.expectMisses() }
      try read(Attempt(view: view, bytesMax: bytesMax, goesOn: goesOn), &out)
    } catch MVCCError.responseTooLarge where bytesMax < .max {
      return false
    } catch {
      throw error as? StatusError ?? StatusError(MVCCError(error, context: "a long read"))
    }
    guard !out.isRejected else { throw .outOfMemory }
    guard out.count <= bytesMax else { return false }
    sink.replyCharged(to: reply, body: out.bytes)
    return true
  }
}
