// The client's thread and its mailbox. The thread owns the dispatcher, except while it waits in `poll`.
//
// A task that finds the thread waiting and nothing in flight writes its request to the socket itself, which saves a
// wake-up. Any other task leaves its call in the mailbox, so that calls share a system call. Only the first of them has
// to wake the thread.

import Glibc
import NeedletailMessages
import NeedletailSystem

/// The state that the client's thread drives: calls, watches and leases.
final class ClientLoop {
  let dispatcher: Dispatcher
  let watches: WatchSession
  let leases: LeaseKeeper

  init(_ dispatcher: Dispatcher) {
    self.dispatcher = dispatcher
    watches = WatchSession(dispatcher)
    leases = LeaseKeeper(dispatcher)
  }
}

/// Sendable: `mail` and `isAsleep` are guarded by `monitor`, and `loop` by `loopLock`. The thread holds the driver
/// until `close`.
final class ClientDriver: @unchecked Sendable {
  private struct Mail {
    var submitted: [Operation] = []
    var cancelled: [Operation] = []
    var jobs: [@Sendable (ClientLoop) -> Void] = []
    var isClosed = false

    var isEmpty: Bool { submitted.isEmpty && cancelled.isEmpty && jobs.isEmpty && !isClosed }
  }

  private enum Route {
    case rejected(ClientError)
    case mailbox(wakes: Bool)
    /// The task holds `loopLock`.
    case direct
  }

  let endpointIndices: Range<Int>
  private let loop: ClientLoop
  /// Tasks only use `tryLock`, so they never wait for the thread.
  private let loopLock = PlainMutex()
  private let monitor = Monitor()
  /// The ends of the pipe that wakes the thread.
  private let wakeRead: Int32
  private let wakeWrite: Int32
  @exclusivity(unchecked) private var mail = Mail()
  /// The thread will not check the mailbox until it is woken.
  @exclusivity(unchecked) private var isAsleep = false

  init(_ endpoints: [Endpoint], _ options: DispatcherOptions) throws(ClientError) {
    endpointIndices = endpoints.indices
    loop = ClientLoop(Dispatcher(endpoints, options))
    var ends: [Int32] = [-1, -1]
    let failure = pipe(&ends) == 0 ? 0 : errno
    wakeRead = ends[0]
    wakeWrite = ends[1]
    guard failure == 0 else { throw .unreachable("pipe: \(ClientError.systemText(failure))") }
    for end in ends {
      _ = fcntl(end, F_SETFL, O_NONBLOCK)
      _ = fcntl(end, F_SETFD, FD_CLOEXEC)
    }
    do { try Thread("needletail") { self.run() }.detach() } catch {
      throw .unreachable("thread: \(ClientError.systemText(error.code))")
    }
  }

  deinit {
    if wakeRead >= 0 {
      Glibc.close(wakeRead)
      Glibc.close(wakeWrite)
    }
  }

  // MARK: Tasks

  func submit(_ operation: Operation, _ completion: Operation.Completion) {
    operation.completion = completion
    switch monitor.locked({ route(operation) }) {
    case .rejected(let error): operation.fail(error)
    case .mailbox(let wakes): if wakes { ring() }
    case .direct:
      let isDone = loop.dispatcher.sendImmediately(operation)
      loopLock.unlock()
      if !isDone { ring() }
    }
  }

  private func route(_ operation: Operation) -> Route {
    if mail.isClosed { return .rejected(.closed) }
    // The cancellation handler ran first.
    if operation.isCancelled { return .rejected(.cancelled) }
    operation.isSubmitted = true
    if isAsleep, loopLock.tryLock() {
      if loop.dispatcher.isIdle { return .direct }
      loopLock.unlock()
    }
    mail.submitted.append(operation)
    return .mailbox(wakes: exchange(&isAsleep, with: false))
  }

  /// Runs `job` on the client's thread. Returns false if the client is closed.
  @discardableResult
  func run(_ job: @escaping @Sendable (ClientLoop) -> Void) -> Bool {
    post { mail in
      if !mail.isClosed { mail.jobs.append(job) }
      return !mail.isClosed
    }
  }

  func cancel(_ operation: Operation) {
    post { mail in
      operation.isCancelled = true
      if operation.isSubmitted, !mail.isClosed { mail.cancelled.append(operation) }
    }
  }

  func close() { post { $0.isClosed = true } }

  private func post<R>(_ change: (inout Mail) -> R) -> R {
    let (result, wakes) = monitor.locked { (change(&mail), exchange(&isAsleep, with: false)) }
    if wakes { ring() }
    return result
  }

  private func ring() {
    var byte: UInt8 = 1
    // A full pipe wakes the thread as well.
    _ = write(wakeWrite, &byte, 1)
  }

  // MARK: The thread

  private func run() {
    let dispatcher = loop.dispatcher
    var taken = Mail()
    var bell = [UInt8](repeating: 0, count: 64)
    loopLock.lock()
    defer { loopLock.unlock() }
    while takeMail(&taken) {
      let timeout_ms = dispatcher.beginStep(until: loop.leases.turn(), wake: wakeRead)
      loopLock.unlock()
      let sleeps = monitor.locked {
        isAsleep = mail.isEmpty
        return isAsleep
      }
      // Bytes left in the pipe only cause a spurious wake-up.
      if dispatcher.wait(timeout_ms: sleeps ? timeout_ms : 0) { _ = read(wakeRead, &bell, bell.count) }
      monitor.locked { isAsleep = false }
      loopLock.lock()
      dispatcher.endStep()
    }
    dispatcher.shutDown(.closed)
  }

  /// Returns false if the client is closed. The two mailboxes alternate, so that their arrays keep their capacity.
  private func takeMail(_ taken: inout Mail) -> Bool {
    monitor.locked {
      swap(&taken, &mail)
      mail.isClosed = taken.isClosed
    }
    for job in taken.jobs { job(loop) }
    for operation in taken.submitted { loop.dispatcher.submit(operation) }
    // Failing a finished operation has no effect. The dispatcher removes finished operations lazily.
    for operation in taken.cancelled { operation.fail(.cancelled) }
    taken.submitted.removeAll(keepingCapacity: taken.submitted.capacity <= 4_096)
    taken.cancelled.removeAll()
    taken.jobs.removeAll()
    return !taken.isClosed
  }
}
