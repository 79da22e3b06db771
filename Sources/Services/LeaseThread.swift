// The lease thread: keeps the deadlines, answers what is asked about them, and proposes what they bring about. It is
// told of grants and revocations by the apply thread; keep-alives come from the reactors. All through one inbox.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads

package struct LeaseOptions: Sendable {
  /// Shortest TTL in seconds; etcd's: half as much again as an election takes, rounded up.
  package var ttlMin: Int64 = 2
  /// How much longer leases live after a start, as etcd's do under a new leader.
  package var grace_ms: UInt64 = 1_000
  /// How often expired leases are looked for, and how many are revoked at a time.
  package var tick_ms: UInt64 = 500
  package var revocationsPerTick = 500
  /// Leases that are listed while others wait; to put more in order takes a while.
  package var listedAtOnce = 1 << 14
  /// How often what is left of leases longer than this is written down.
  package var checkpoint_ms: UInt64 = 300_000

  package init() {}
}

/// Sendable: the worker is made for it; the rest belongs to the thread.
package final class LeaseThread: WorkerService, @unchecked Sendable {
  enum Message: Sendable {
    case keepAlive(Int64, received_ns: UInt64, ReplyAddress)
    case timeToLive(Int64, withKeys: Bool, ReplyAddress)
    case list(ReplyAddress)
    case applied(LeaseEvent)
    case leads(term: UInt64?)
    case reload
    /// The outcome of a ReadIndex request that began at `since_ns`, while this member led `term`.
    case confirmation(term: UInt64, since_ns: UInt64, isConfirmed: Bool)
  }

  private static let checkpointsMax = 1_000

  let options: LeaseOptions
  private let store: Store
  private let status: NodeStatus
  private let consensus: any Consensus
  private let sink: any ReplySink
  private let reads: LongReads
  private let latch: Latch
  private let logger: Logger
  let worker = Worker<Message>("lease")
  private var table = LeaseTable()
  /// The leader alone ends leases, by word of its own term. 0: a lone member's, which has not said its term yet.
  private var ledTerm: UInt64?
  private var isConfirming = false
  /// Who wants to know all leases: answered together.
  private var listing: [ReplyAddress] = []

  package init(
    _ store: Store, status: NodeStatus, consensus: any Consensus, sink: any ReplySink, reads: LongReads,
    latch: Latch, options: LeaseOptions, logger: Logger
  ) throws(MVCCError) {
    self.store = store
    self.status = status
    self.consensus = consensus
    self.sink = sink
    self.reads = reads
    self.latch = latch
    self.options = options
    self.logger = logger
    ledTerm = status.reads.isOpen.load(ordering: .relaxed) ? 0 : nil
    try load()
  }

  /// Any thread; never blocks. The answer comes through the reply sink.
  func ask(_ request: Message) throws(StatusError) {
    guard worker.offer(request) else { throw StatusError.tooManyRequests }
  }

  /// The same where it may have been settled before that nothing comes of it.
  func ask(_ request: Message, unless refusal: StatusError?, _ reply: ReplyAddress) {
    do throws(StatusError) {
      if let refusal { throw refusal }
      try ask(request)
    } catch {
      sink.refuse(reply, error)
    }
  }

  /// What the log did to a lease is visible. Any thread; never blocks.
  package func applied(_ event: LeaseEvent) { worker.post(.applied(event)) }

  /// The term that this member leads, if it does. Any thread; never blocks.
  package func lead(_ term: UInt64?) { worker.post(.leads(term: term)) }

  /// The store was replaced. Any thread; never blocks.
  package func reload() { worker.post(.reload) }

  func run() {
    guard let reader = try? store.database.makeReader() else { return latch.fail("leases: no reader slot is free") }
    defer { reader.free() }
    var tick_ns = monotonicNanoseconds()
    var checkpoint_ns = tick_ns + options.checkpoint_ms * 1_000_000
    while true {
      let now = monotonicNanoseconds()
      if now >= tick_ns {
        if let ledTerm { checkExpiry(now, term: ledTerm) }
        tick_ns = now + options.tick_ms * 1_000_000
      }
      if now >= checkpoint_ns {
        if ledTerm != nil { checkpoint(now) }
        checkpoint_ns = now + options.checkpoint_ms * 1_000_000
      }
      guard let messages = worker.next(until_ns: min(tick_ns, checkpoint_ns)) else { return }
      for message in messages { handle(message, reader) }
      answerListing(reader)
    }
  }

  /// The leases that the tree has, with the time that they have at least under a new leader.
  private func load() throws(MVCCError) {
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw .storage(error) }
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    let now = monotonicNanoseconds()
    try store.forEachLease(view) { id, record in
      table.grant(
        id, ttl: record.ttl, remaining: record.remaining, grace_ns: options.grace_ms * 1_000_000, now_ns: now)
    }
  }

  private func handle(_ message: Message, _ reader: ReaderHandle) {
    let now = monotonicNanoseconds()
    switch message {
    case .keepAlive(let id, _, let reply) where ledTerm == nil: passOn(.leaseKeepAlive, LeaseRequest(id), reply)
    case .timeToLive(let id, let withKeys, let reply) where ledTerm == nil:
      passOn(.leaseTimeToLive, LeaseRequest(id, keys: withKeys), reply)
    case .keepAlive(let id, let received_ns, let reply): keepAlive(id, received_ns: received_ns, now, reply, reader)
    case .timeToLive(let id, let withKeys, let reply): timeToLive(id, withKeys: withKeys, now, reply, reader)
    case .list(let reply): listing.append(reply)
    case .applied(let event): note(event, now)
    case .leads(let term): takeOver(term)
    case .reload: loadAnew()
    case .confirmation(let term, let since_ns, let isConfirmed):
      isConfirming = false
      if isConfirmed, term == ledTerm { revokeExpired(since_ns) }
    }
  }

  private func note(_ event: LeaseEvent, _ now: UInt64) {
    switch event.kind {
    case .granted: table.grant(event.id, ttl: event.number, now_ns: now)
    case .revoked: table.revoked(event.id)
    case .checkpointed: table.checkpointed(event.id, remaining: event.number)
    }
  }

  /// Who comes to lead gives each lease its time anew: what its predecessor had renewed is not known here.
  private func takeOver(_ term: UInt64?) {
    let hadAll = ledTerm == 0
    ledTerm = term
    if term != nil, !hadAll { loadAnew() }
  }

  private func loadAnew() {
    table = LeaseTable()
    do { try load() } catch { latch.fail("leases: \(error)") }
  }

  /// It has led until a moment ago.
  private func passOn(_ rpc: RPC, _ request: LeaseRequest, _ reply: ReplyAddress) {
    do throws(StatusError) { try consensus.askLeader(rpc, request.encoded(), reply: reply) } catch {
      sink.refuse(reply, error)
    }
  }

  private func answerListing(_ reader: ReaderHandle) {
    guard !listing.isEmpty else { return }
    defer { listing.removeAll() }
    let (expiries, header) = (table.expiries, header(reader))
    if table.count > options.listedAtOnce { return list(expiries, header) }
    let body = LeaseThread.answer(expiries, header).encoded()
    for reply in listing { body.withUnsafeBytes { sink.reply(to: reply, status: 0, body: $0) } }
  }

  /// Keep-alives don't wait for it.
  private func list(_ expiries: LeaseTable.Expiries, _ header: ResponseHeader) {
    for reply in listing {
      do throws(StatusError) {
        try reads.read(reply) { (_, _, out) throws(StatusError) in
          LeaseThread.answer(expiries, header).encode(to: &out)
        }
      } catch {
        sink.refuse(reply, error)
      }
    }
  }

  private static func answer(_ expiries: LeaseTable.Expiries, _ header: ResponseHeader) -> LeaseListResponse {
    var answer = LeaseListResponse()
    answer.ids = expiries.ids
    answer.header = header
    return answer
  }

  // MARK: Answers

  // The table is told of a commit after it is published, so that clients may have seen what the table has not: an
  // answer is made from both, and where the tree has or lacks a lease the tree is right. A view that is pinned here is
  // no older than what the table was told.

  /// A lease that is gone, or is going, is answered with no time.
  private func keepAlive(
    _ id: Int64, received_ns: UInt64, _ now: UInt64, _ reply: ReplyAddress, _ reader: ReaderHandle
  ) {
    let view = reader.pin()
    defer { reader.unpin() }
    var answer = LeaseResponse()
    answer.id = id
    answer.header = header(view)
    do {
      if let record = try store.lease(view, id) {
        if !table.contains(id) {
          // Its time begins when the table hears of it, which is no earlier than now.
          answer.ttl = record.ttl
        } else if let (ttl, hadCheckpoint) = table.renew(id, received_ns: received_ns, now_ns: now) {
          answer.ttl = ttl
          // After a restart it shall have all of its time again.
          if hadCheckpoint { propose([(id, 0)]) }
        }
      }
    } catch {
      return sink.refuse(reply, StatusError(error))
    }
    sink.answer(reply, answer)
  }

  private func timeToLive(
    _ id: Int64, withKeys: Bool, _ now: UInt64, _ reply: ReplyAddress, _ reader: ReaderHandle
  ) {
    let view = reader.pin()
    defer { reader.unpin() }
    var answer = LeaseResponse()
    answer.id = id
    answer.ttl = -1
    answer.header = header(view)
    do {
      if let record = try store.lease(view, id) {
        (answer.grantedTTL, answer.ttl) = table.timeToLive(id, now_ns: now) ?? (record.ttl, record.ttl)
        if withKeys { return tellKeys(answer, reply) }
      }
    } catch {
      return sink.refuse(reply, StatusError(error))
    }
    sink.answer(reply, answer)
  }

  /// There may be a million: keep-alives don't wait for them.
  private func tellKeys(_ answer: LeaseResponse, _ reply: ReplyAddress) {
    let store = store
    do throws(StatusError) {
      try reads.read(reply) { (view, _, out) throws(StatusError) in
        var answer = answer
        answer.header.revision = Int64(clamping: view.word(StoreWord.revision))
        do throws(MVCCError) {
          if try store.lease(view, answer.id) == nil {
            (answer.grantedTTL, answer.ttl) = (0, -1)
          } else {
            answer.keys = try store.keys(of: answer.id, view)
          }
        } catch {
          throw StatusError(error)
        }
        answer.encode(to: &out)
      }
    } catch {
      sink.refuse(reply, error)
    }
  }

  private func header(_ reader: ReaderHandle) -> ResponseHeader {
    let view = reader.pin()
    defer { reader.unpin() }
    return header(view)
  }

  private func header(_ view: SnapshotView) -> ResponseHeader {
    ResponseHeader(
      clusterID: store.identity.clusterID, memberID: store.identity.memberID,
      revision: Int64(clamping: view.word(StoreWord.revision)), raftTerm: status.term.load(ordering: .relaxed))
  }

  // MARK: Proposals

  /// Renewals wait for a quorum, so revocations must too. ReadIndex requests complete in order: when this one does, every
  /// renewal that was received before it is ahead of it in the inbox.
  private func checkExpiry(_ now: UInt64, term: UInt64) {
    guard !isConfirming, table.mayHaveExpired(now_ns: now) else { return }
    guard !status.reads.isOpen.load(ordering: .relaxed) else { return revokeExpired(now) }
    isConfirming = true
    let worker = worker
    let mustWake = status.reads.join(now_ns: now) {
      worker.post(.confirmation(term: term, since_ns: now, isConfirmed: $0))
    }
    if mustWake { consensus.wake() }
  }

  private func revokeExpired(_ now: UInt64) {
    for id in table.expired(now_ns: now, most: options.revocationsPerTick) {
      if let refusal = propose(.leaseRevoke, LeaseRequest(id).encoded()) {
        table.notRevoked(id)
        logger.warning("failed to revoke lease", metadata: ["id": "\(id)", "why": "\(refusal)"])
      }
    }
  }

  private func checkpoint(_ now: UInt64) {
    let all = table.remaining(longerThan: Int64(clamping: options.checkpoint_ms / 1_000), now_ns: now)
    for first in stride(from: 0, to: all.count, by: LeaseThread.checkpointsMax) {
      propose(Array(all[first..<min(all.count, first + LeaseThread.checkpointsMax)]))
    }
  }

  private func propose(_ leases: [(id: Int64, remaining: Int64)]) {
    let request = LeaseCheckpointRequest(leases.map { LeaseCheckpoint(id: $0.id, remainingTTL: $0.remaining) })
    if let refusal = propose(.leaseCheckpoint, request.encoded()) {
      logger.warning("failed to checkpoint leases", metadata: ["why": "\(refusal)"])
    }
  }

  /// Nil where it is on its way.
  private func propose(_ tag: CommandTag, _ body: [UInt8]) -> StatusError? {
    body.withUnsafeBytes { body in
      do throws(StatusError) {
        try consensus.proposeOwn(tag, body, status, leading: ledTerm ?? 0)
        return nil
      } catch {
        return error
      }
    }
  }
}
