// The server's driver of `ReplicaCore`: it polls, takes a turn, and performs the effects. It decides nothing.
import Glibc
import Logging
import NeedletailMember
import NeedletailServices
import NeedletailSystem

/// Sendable: other threads use the inbox; the rest belongs to the thread from `start` until `stop` has joined it.
final class UpstreamThread: NodeDriver, ReplicaHost, @unchecked Sendable {
  private let context: ServiceContext
  private let runner: ReplicaRunner
  private let connections: UpstreamConnections
  private let applyThread: ApplyThread
  private let files: ReplicaFiles
  private let copyPath: String
  /// Stores or compares the upstream's pages, so that keep-alives never wait for the disk. Each job returns its result.
  private let copyWriter = Worker<@Sendable () -> ReplicaEvent>("base-copy", niceness: 10)
  private let reactors: Int
  private var hasExited = false
  private var thread: Thread?

  /// `signal` is the eventfd with which the inbox wakes this thread.
  init(
    _ opened: OpenedReplica, _ setup: ReplicaSetup, _ context: ServiceContext, reactors: Int, signal: Signal,
    apply: ApplyThread, _ directory: DataDirectory
  ) throws(RecoveryError) {
    (self.context, applyThread, self.reactors) = (context, apply, reactors)
    let user = setup.options.login?.name
    (files, copyPath) = (ReplicaFiles(directory, user: user), SnapshotInstall(directory).downloadPath)
    let record = try files.load()
    let local = setup.localAccess == nil ? nil : LocalStatus(opened.store.database, keepsLastStatus: record.isAccepted)
    let core = ReplicaCore(
      setup.options, clusterID: directory.identity.clusterID, opened.position, opened.history, record,
      seed: .random(in: 0 ... .max), now_ns: monotonicNanoseconds())
    runner = ReplicaRunner(
      core, user: user.map { ($0, setup.passwordHash) }, context.inbox, sink: context.sink, local: local)
    connections = UpstreamConnections(setup, signal)
  }

  func start() throws(ThreadError) {
    try copyWriter.start { [self] in
      while let jobs = copyWriter.next() { for job in jobs { context.inbox.report(job()) } }
    }
    thread = try Thread("upstream") { self.run() }
  }

  func handOver() {}

  /// Reactors have stopped proposing.
  func stop() {
    context.status.isStopping.store(true, ordering: .releasing)
    context.inbox.deliver(.stop)
    thread?.join()
    copyWriter.stop()
    context.inbox.rejectRest(context.sink, context.quota)
  }

  private func run() {
    var due_ns: UInt64? = 0
    while !hasExited {
      let events = connections.exchange(timeout_ms: Poller.timeout_ms(until: due_ns))
      due_ns = runner.turn(events, on: self, clock: monotonicNanoseconds)
    }
  }

  func apply(_ entries: ProposalList) { applyThread.hand(entries) }

  func grantReads(ticket: UInt64) { context.grantReads(ticket: ticket, reactors: reactors) }

  func permissionsChanged() { applyThread.feed.permissionsChanged() }

  func perform(_ effect: ReplicaEffect) {
    switch effect {
    case .connect(let id, let endpoint): connections.connect(id, to: endpoint)
    case .close(let id): connections.close(id)
    case .useToken(let id, let token): connections[id]?.useToken(token)
    case .send(let call, let rpc, let body): connections[call.connection]?.send(call, rpc, body)
    case .cancel(let call): connections[call.connection]?.cancel(call)
    case .pause(let id, let isPaused): connections[id]?.isPaused = isPaused
    case .storePage(let call, let bytes, let revision):
      copyWriter.post { [self] in .pageStored(call, failure: store(bytes, beginningCopyAt: revision)) }
    case .comparePage(let call, let bytes, let key, let isLast):
      copyWriter.post { [self] in .pageCompared(call, isSame: context.store.matches(bytes, from: key, isLast: isLast)) }
    case .install: applyThread.install(copyPath)
    case .checkpoint: applyThread.checkpoints.ask()
    case .save(let record): do { try files.save(record) } catch { context.latch.fail("\(error)") }
    case .log(let record): context.logger.log(record)
    case .exit: hasExited = true
    case .apply, .respond, .grantReads, .publish, .record: assertionFailure("the runner performs this effect")
    }
  }

  /// The file is open only while a page is written, so that the install frees its space by removing it. Returns the error.
  private func store(_ page: [UInt8], beginningCopyAt revision: UInt64?) -> String? {
    do { try BaseCopyFile.append(page, to: copyPath, beginningCopyAt: revision) } catch {
      unlink(copyPath)
      return "\(error)"
    }
    return nil
  }
}
