// Gets whose pages are not in memory. They wait in a `WaitingCalls`, like reads that wait for ReadIndex, while a thread
// fetches the pages.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailThreads
import NeedletailTransport

/// The waiting gets of one reactor.
struct DiskWaits {
  /// Beyond either limit a get is served at once, and blocks the reactor.
  static var keysMax: Int { 4_096 }
  fileprivate static var keyBytesMax: Int { 1 << 10 }

  private var policy = DiskPolicy()
  /// Whether a get must check that its pages are in memory before it accesses them.
  var isOn = false
  var waiting = WaitingCalls()
  /// Started by the first get that waits.
  private var fetcher: PageFetcher?
  /// The ticket and the keys of the current batch.
  fileprivate var ticket: UInt64 = 1
  private var keys: [[UInt8]] = []
  private var fetchedKeys: UInt64 = 0

  var fetchedTicket: UInt64 { fetcher?.fetchedTicket ?? 0 }

  func free() {
    fetcher?.stop()
    waiting.free()
  }

  @inline(__always)
  mutating func turn(now_ns: UInt64, connections: Int) {
    guard _slowPath(policy.isDue(now_ns)) else { return }
    policy.update(now_ns: now_ns, pages: UInt64(ThreadReads().bytes / 4096) + fetchedKeys, connections: connections)
    isOn = policy.waits
  }

  @inline(__always)
  mutating func endBatch() {
    guard _slowPath(!keys.isEmpty) else { return }
    fetcher?.fetch(keys, ticket: ticket)
    fetchedKeys += UInt64(keys.count)
    keys = []
    ticket += 1
  }

  /// False if the key will not be fetched.
  fileprivate mutating func fetch(_ key: UnsafeRawBufferPointer, _ context: FrontendContext, reactor: Int) -> Bool {
    if fetcher == nil {
      let mailbox = context.group.mailbox(reactor)
      let made = PageFetcher(context.server) { mailbox.wake() }
      if (try? made.start()) != nil { fetcher = made }
    }
    guard let fetcher, fetcher.pendingKeys + keys.count < Self.keysMax else { return false }
    keys.append([UInt8](key))
    return true
  }
}

extension Calls {
  /// True if the native frame `bytes`, a range with this body, now waits for the disk.
  @inline(never)
  mutating func waitsForDisk(
    _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, frame bytes: UnsafeRawBufferPointer,
    since_ns: UInt64
  ) -> Bool {
    guard fetchIfCold(body),
      let isNew = try? disk.waiting.add(
        connection.name, bytes, token: token(of: connection), since_ns: since_ns, until_ns: now_ns + patience_ns,
        ticket: disk.ticket)
    else { return false }
    if isNew { connection.pointee.deferResponse() }
    return true
  }

  /// True if the range call on `stream` now waits for the disk. The frontend keeps the request meanwhile.
  @inline(never)
  mutating func waitsForDisk(_ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32) -> Bool {
    guard fetchIfCold(body) else { return false }
    do {
      try disk.waiting.add(
        connection.name, stream: stream, requiresLeader: false, until_ns: now_ns + patience_ns, ticket: disk.ticket,
        CallMemory())
    } catch { return false }
    connection.pointee.deferResponse()
    return true
  }

  private mutating func fetchIfCold(_ body: UnsafeRawBufferPointer) -> Bool {
    // On a learner, a get never waits for the disk. A linearizable get skips ReadIndex there because it will be
    // rejected. If the learner were promoted during the wait, the get would be served unconfirmed.
    guard !isMemoryShort, state != .learner, let get = PlainGet(body), get.key.count <= DiskWaits.keyBytesMax
    else { return false }
    let view = view()
    return !server.isInMemory(view, get.key) && disk.fetch(get.key, context, reactor: Int(reactor))
  }
}
