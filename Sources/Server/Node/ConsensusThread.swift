// The server's driver of `MemberCore`: it polls, takes a turn, and performs the effects. It decides nothing.
//
// Raft, the write-ahead log and the peer sockets share one thread, because each step of a write passes all three: a follower's
// response to an entry takes one wake-up, and a ReadIndex round two. Nothing here waits for a peer or for the disk.
import Glibc
import Logging
import NeedletailMember
import NeedletailServices
import NeedletailSystem
import Synchronization

/// Sendable: other threads use the inbox; the rest belongs to the thread from `start` until `stop` has joined it.
final class ConsensusThread: NodeDriver, @unchecked Sendable {
  private let context: ServiceContext
  private let runner: MemberRunner
  private let poller: Poller
  private let network: PeerNetwork
  private let apply: ApplyThread
  private let files: FileWriterThread
  private let server: KVServer
  private let reactors: Int
  private let election_ns: UInt64
  private let onRemoval: @Sendable (String) -> Void
  private let hasResigned = Atomic(false)
  @exclusivity(unchecked) private var hasExited = false
  @exclusivity(unchecked) private var clock: LeaseClock
  private var thread: Thread?

  /// `signal` is the eventfd with which the inbox wakes this thread.
  init(
    _ recovered: Recovered, _ context: ServiceContext, _ options: NodeOptions, signal: Signal, apply: ApplyThread,
    server: KVServer, _ directory: DataDirectory
  ) throws(RecoveryError) {
    (self.context, self.apply, self.server) = (context, apply, server)
    (reactors, election_ns, onRemoval) = (options.reactors, options.consensus.election_ns, options.isExpelled)
    poller = try Poller(signals: [signal.descriptor, recovered.opened.log.completionDescriptor])
    var clock = LeaseClock()
    runner = try MemberRunner(
      recovered, options.consensus, context.inbox, context.quota, sink: context.sink,
      incarnation: .random(in: 1 ... .max), seed: .random(in: 0 ... .max), now: Self.now(&clock))
    self.clock = clock
    network = PeerNetwork(options.peerListeners, options.peerSecurity, poller, context)
    files = FileWriterThread(directory, context.inbox)
  }

  func start() throws(ThreadError) {
    try files.start()
    thread = try Thread("consensus") { self.run() }
  }

  /// Transfers leadership, if another member can take it. Returns when that is done or has timed out; writes continue meanwhile.
  func handOver() {
    let end_ns = monotonicNanoseconds() + election_ns
    hasResigned.store(false, ordering: .relaxed)
    context.inbox.deliver(.resign)
    while !hasResigned.load(ordering: .acquiring), monotonicNanoseconds() < end_ns { usleep(500) }
  }

  /// Completes the proposals in flight, within a deadline. Reactors have stopped proposing.
  func stop() {
    context.status.isStopping.store(true, ordering: .releasing)
    context.inbox.deliver(.stop)
    thread?.join()
    network.close()
    files.stop()
    context.inbox.rejectRest(context.sink, context.quota)
  }

  private static func now(_ clock: inout LeaseClock) -> Instant {
    clock.read(monotonic: monotonicNanoseconds, boot: bootNanoseconds, raw: rawNanoseconds, wall_s: wallSeconds())
  }

  private func run() {
    var due_ns: UInt64? = 0
    while !hasExited {
      let ready = poller.wait(atMost_ms: network.hasEvents ? 0 : Poller.timeout_ms(until: due_ns))
      runner.turn(network.receive(ready)) { Self.now(&clock) }
      runner.performEffects(on: self)
      network.flush()
      due_ns = runner.finishTurn()
    }
  }
}

extension ConsensusThread: MemberHost {
  func perform(_ effect: PeerEffect) { network.perform(effect) }

  func perform(_ effect: StorageEffect) {
    switch effect {
    case .apply(let list, let mayBlock): apply.apply(list, mayBlock: mayBlock)
    case .checkpoint: apply.checkpoints.ask()
    case .writeChunk(let transfer, let chunk): files.post(.write(transfer, chunk))
    case .verify(let transfer): files.post(.verify(transfer))
    case .install: apply.install(files.downloadPath)
    case .discard: files.post(.discard)
    case .saveHistory(let record): files.post(.saveHistory(record))
    }
  }

  func serve(_ work: ServiceWork) { server.serve(work) }

  func grantReads(ticket: UInt64) { context.grantReads(ticket: ticket, reactors: reactors) }

  func log(_ record: LogRecord) { context.logger.log(record) }

  func resigned() { hasResigned.store(true, ordering: .releasing) }

  func exit(_ exit: MemberExit) {
    switch exit {
    case .removed(let why): onRemoval(why)
    case .stopped: hasExited = true
    case .failed(let why):
      hasExited = true
      context.latch.fail(why)
    case .superseded(let why, let record):
      // Stopping the thread completes its jobs.
      files.post(.saveHistory(record))
      files.stop()
      // No later start replays the log, and the operator may want to save the writes.
      try? context.store.database.checkpoint()
      self.exit(.failed(why))
    }
  }
}
