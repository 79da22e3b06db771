// Threads that serve long-running calls from a `CallQueue`. A cancellation or a disconnect ends a call, even while it
// runs.
import NeedletailMember
import NeedletailMessages
import NeedletailSystem
import Synchronization

struct LongCallLimits {
  /// The places for waiting calls, of all clients and of one connection.
  var places: Int
  var connectionPlaces = Int.max
  /// A connection without waiting calls can always add one that takes this many places.
  var ownPlaces = 0
  var wait_ns = UInt64.max
  /// The threads after the first start when calls wait for them.
  var threads = 1
}

/// Sendable: the monitor guards all variables. It is never held while a call runs.
final class LongCalls<Job: Sendable>: @unchecked Sendable {
  typealias Call = CallQueue<Job>.Call
  /// An error that it throws becomes the call's response.
  typealias Serve = @Sendable (Run) throws(StatusError) -> Outcome

  enum Outcome {
    case done
    /// The call runs again when the clients' memory is not short.
    case needsMemory
  }

  /// A call that a thread has taken.
  final class Run: Sendable {
    let job: Job
    let reply: ReplyAddress
    fileprivate let isCanceled = Atomic(false)

    fileprivate init(_ call: Call) { (job, reply) = (call.job, call.reply) }

    /// Whether the call should continue, because its client still waits.
    func goesOn() -> Bool { !isCanceled.load(ordering: .relaxed) }
  }

  private let name: String
  private let niceness: Int32
  private let limits: LongCallLimits
  private let sink: any ReplySink
  /// Whether any call waits or runs. Every disconnect reads it.
  private let isBusy = Atomic(false)

  private let monitor = Monitor()
  private var waiting = CallQueue<Job>()
  private var awaitingMemory = CallQueue<Job>()
  private var running: [Run] = []
  private var threads: [Thread] = []
  private var serve: Serve?
  private var isStopping = false
  private var nextExpiry_ns: UInt64 = 0

  init(_ name: String, niceness: Int32, _ limits: LongCallLimits, sink: any ReplySink) {
    (self.name, self.niceness, self.limits, self.sink) = (name, niceness, limits, sink)
  }

  func start(_ serve: @escaping Serve) throws(ThreadError) {
    monitor.lock()
    defer { monitor.unlock() }
    try addThread(serve)
    self.serve = serve
  }

  private func addThread(_ serve: @escaping Serve) throws(ThreadError) {
    threads.append(try Thread(name, niceness: niceness) { self.run(serve) })
  }

  /// Fails the waiting calls and the running ones.
  func stop() {
    let threads = monitor.locked {
      isStopping = true
      serve = nil
      for run in running { run.isCanceled.store(true, ordering: .relaxed) }
      monitor.signal()
      return exchange(&self.threads, with: [])
    }
    for thread in threads { thread.join() }
    for call in monitor.locked({ removeWaiting(of: nil) { _ in true } }) { sink.reject(call.reply, .stopped) }
  }

  // MARK: Any thread

  /// The response goes to the sink.
  func post(_ job: Job, _ reply: ReplyAddress, places: Int = 1) throws(StatusError) {
    let (call, connection) = (
      Call(job: job, reply: reply, places: places, since_ns: monotonicNanoseconds()), CallID(reply).connection
    )
    monitor.lock()
    defer { monitor.unlock() }
    guard !isStopping else { throw .stopped }
    let own = waiting.places(of: connection) + awaitingMemory.places(of: connection)
    let hasRoom = waiting.places + awaitingMemory.places < limits.places && own < limits.connectionPlaces
    guard hasRoom || (own == 0 && places <= limits.ownPlaces) else { throw .tooManyRequests }
    waiting.add(call)
    isBusy.store(true, ordering: .relaxed)
    // Without another thread, the call waits for one of those that run.
    if let serve, threads.count < min(limits.threads, running.count + waiting.places) { try? addThread(serve) }
    monitor.signal()
  }

  /// Cancels the call if it is here. Most canceled calls are not.
  func cancel(_ name: CallID) { giveUp(of: name.connection) { $0.stream == name.stream } }

  /// Cancels all calls of the connection.
  func connectionLost(_ connection: CallID.Connection) { giveUp(of: connection) { _ in true } }

  private func giveUp(of connection: CallID.Connection, _ matches: (ReplyAddress) -> Bool) {
    guard isBusy.load(ordering: .relaxed) else { return }
    let calls = monitor.locked {
      for run in running where CallID(run.reply).connection == connection && matches(run.reply) {
        run.isCanceled.store(true, ordering: .relaxed)
      }
      return removeWaiting(of: connection) { matches($0.reply) }
    }
    for call in calls { sink.reject(call.reply, .cancelled) }
  }

  private func removeWaiting(of connection: CallID.Connection?, where matches: (Call) -> Bool) -> [Call] {
    waiting.remove(of: connection, where: matches) + awaitingMemory.remove(of: connection, where: matches)
  }

  // MARK: The threads

  private func run(_ serve: Serve) {
    while let (call, run) = next() {
      var (outcome, failure) = (Outcome.done, StatusError?.none)
      do throws(StatusError) { outcome = try serve(run) } catch { failure = error }
      monitor.locked {
        running.removeAll { $0 === run }
        if outcome == .needsMemory { if run.goesOn() { awaitingMemory.add(call) } else { failure = .cancelled } }
        if failure?.code == .cancelled, isStopping { failure = .stopped }
      }
      if let failure { sink.reject(call.reply, failure) }
    }
  }

  private func next() -> (Call, Run)? {
    monitor.locked {
      while !isStopping {
        expire()
        if let call = (sink.isMemoryShort ? nil : awaitingMemory.take()) ?? waiting.take() {
          let run = Run(call)
          running.append(run)
          return (call, run)
        }
        isBusy.store(!running.isEmpty || !awaitingMemory.isEmpty, ordering: .relaxed)
        // Poll, because the reactors do not signal that they have freed memory.
        if awaitingMemory.isEmpty { monitor.wait() } else { monitor.wait(atMost_ms: 2) }
      }
      return nil
    }
  }

  private func expire() {
    let now_ns = monotonicNanoseconds()
    guard now_ns >= nextExpiry_ns else { return }
    nextExpiry_ns = now_ns + 1_000_000_000
    for call in removeWaiting(of: nil, where: { now_ns - $0.since_ns > limits.wait_ns }) {
      sink.reject(call.reply, .timedOut)
    }
  }
}
