// Sends operations to whichever server answers: round-robin, failover, retry. It knows nothing of
// threads: whoever owns a dispatcher calls `submit`, and `step` again and again.
//
// The rules are those of etcd's client. Reads go again, to another server, when one is unavailable. A write goes again
// only when it was surely not executed: the end of its frame has not left this process, or what answered was a learner or
// no server of ours. Otherwise its caller is told that the outcome is unknown. What was refused for its token had no effect:
// it goes again once, after a login.

import Glibc
import NeedletailMessages

package struct DispatcherOptions: Sendable {
  /// How long one server may take to accept a connection, and how long an operation waits for any to be reachable.
  package var dialTimeout = Duration.seconds(2)
  /// When the server tried first has not accepted after this long, the next one is tried beside it.
  package var patience = Duration.milliseconds(250)
  /// Pause before a server that failed is tried again; doubles with each failure in a row.
  package var firstPause = Duration.milliseconds(25)
  package var longestPause = Duration.seconds(1)
  /// Endpoint to begin with; nil = any, so that many clients spread.
  package var startIndex: Int?
  /// False: requests stay with one endpoint as long as it is healthy.
  package var takesTurns = true
  /// How often servers are asked for their status; nil = never, and each that was given counts as healthy.
  package var checkInterval: Duration? = .seconds(1)
  package var routing = Routing()

  package init() {}
}

package final class Dispatcher {
  /// What is known of one endpoint. Invariant: `inFlight` is empty while `connection` is nil.
  struct Slot {
    let endpoint: Endpoint
    var connection: ClientConnection?
    var dialedAt = Instant(nanoseconds: 0)
    var retryAt = Instant(nanoseconds: 0)
    var failuresInRow = 0
    var lastFailure: ClientError?
    var inFlight: [UInt32: Operation] = [:]
    var streams: [UInt32: StreamCall] = [:]
    var health = EndpointHealth()
    /// False where the cluster was asked for its members, and did not name this address.
    var isListed = true

    var isOpen: Bool { connection?.isReady ?? false }
  }

  let options: DispatcherOptions
  @exclusivity(unchecked) var slots: [Slot]
  /// The first slots are the caller's endpoints.
  let givenCount: Int
  @exclusivity(unchecked) var turn: Int
  /// When health is checked next, and whether an operation came since the last time.
  var checkAt = Instant(nanoseconds: 0)
  @exclusivity(unchecked) var wasUsed = false
  /// When the members are asked for next, and the cluster that they belong to.
  var syncAt: Instant
  var clusterID: UInt64?
  @exclusivity(unchecked) private var waiting: [Operation] = []
  var waitingStreams: [StreamCall] = []
  /// No operation's time runs out before this. May lie too early, never too late.
  @exclusivity(unchecked) private var nextExpiry = Instant.never
  /// Whether this step has told somebody something: whoever waits for just that must get the turn before any more waiting.
  var hasNews = false
  /// Of the current step: an entry for each slot and one for `wake`, and when its wait ends.
  private var polls: [pollfd] = []
  private var waitsUntil = Instant.never
  /// The memory of `waiting`, kept for the next step.
  private var candidates: [Operation] = []

  /// `endpoints` must hold at least one.
  package init(_ endpoints: [Endpoint], _ options: DispatcherOptions = DispatcherOptions()) {
    precondition(!endpoints.isEmpty, "a dispatcher needs an endpoint")
    self.options = options
    slots = endpoints.map { Slot(endpoint: $0) }
    givenCount = endpoints.count
    syncAt = options.routing.syncEvery == nil ? .never : .now
    turn = (options.startIndex ?? Int.random(in: 0..<endpoints.count)) % endpoints.count
  }

  /// Operations that are not finished.
  package var pendingCount: Int { slots.indices.reduce(waiting.count) { $0 + slots[$1].inFlight.count } }

  package func submit(_ operation: Operation) {
    accept(operation, .now)
    waiting.append(operation)
  }

  private func accept(_ operation: Operation, _ now: Instant) {
    if options.routing.hasPreference, operation.method == .range {
      operation.isSerializable = operation.body.withUnsafeBytes { (try? RangeRequestView($0))?.serializable ?? false }
    }
    wasUsed = true
    operation.waitingSince = now
    nextExpiry = min(nextExpiry, operation.deadline)
  }

  /// Whether `sendAtOnce` may be called: nothing could share the system call, and no name has to be resolved, which would block.
  var isIdle: Bool { pendingCount == 0 && slots.indices.allSatisfy { slots[$0].isOpen || isRetired($0) } }

  /// As `submit`, and writes the request to its socket. For another thread than the one in `wait`. False if that wait must be ended,
  /// because something remains to be done or is due before the wait ends.
  func sendAtOnce(_ operation: Operation) -> Bool {
    let now = Instant.now
    accept(operation, now)
    guard let at = operation.endpoint ?? healthySlot(for: operation, now), let connection = slots[at].connection,
      !isTooEarly(operation, at)
    else {
      waiting.append(operation)
      return false
    }
    send(operation, at, now)
    // The next step deals with a failure: the socket must stay open while it is polled.
    try? connection.advance(Int16(POLLOUT))
    return connection.pollEvents == Int16(POLLIN) && min(nextExpiry, nextCheck) >= waitsUntil
  }

  /// Waits until something happens, `wake` is readable or `deadline` comes, and does what there is to do.
  package func step(until deadline: Instant, wake: Int32 = -1) {
    wait(timeout_ms: beginStep(until: deadline, wake: wake))
    endStep()
  }

  /// Returns the timeout for `wait`.
  func beginStep(until deadline: Instant, wake: Int32) -> Int32 {
    let now = Instant.now
    hasNews = false
    syncMembers(now)
    expire(now)
    assign(now)
    polls.removeAll(keepingCapacity: true)
    for at in slots.indices {
      // poll ignores a negative descriptor.
      let connection = slots[at].connection
      polls.append(pollfd(fd: connection?.descriptor ?? -1, events: connection?.pollEvents ?? 0, revents: 0))
    }
    polls.append(pollfd(fd: wake, events: Int16(POLLIN), revents: 0))
    waitsUntil = hasNews ? now : min(deadline, nextEvent(now))
    return waitsUntil.pollTimeout(from: now)
  }

  /// Touches nothing but `polls`, so `sendAtOnce` may run meanwhile. True if `wake` is readable.
  @discardableResult
  func wait(timeout_ms: Int32) -> Bool {
    poll(&polls, nfds_t(polls.count), timeout_ms) > 0 && polls[polls.count - 1].revents != 0
  }

  func endStep() {
    let now = Instant.now
    for at in 0..<polls.count - 1 {
      if polls[at].revents != 0 {
        serve(at, polls[at].revents, now)
      } else if case .closed = slots[at].connection?.state {
        serve(at, Int16(POLLERR), now)
      }
    }
    dropSlowDials(now)
    checkHealth(now)
    expire(now)
    assign(now)
  }

  /// Finishes everything with `error` and closes the connections.
  package func shutDown(_ error: ClientError) {
    let operations = waiting + slots.flatMap { $0.inFlight.values }
    waiting = []
    for at in slots.indices {
      slots[at].inFlight = [:]
      slots[at].connection = nil
    }
    for operation in operations { operation.fail(error) }
    let streams = waitingStreams + slots.flatMap { $0.streams.values }
    waitingStreams = []
    for at in slots.indices { slots[at].streams = [:] }
    for call in streams where !call.isClosed {
      call.isClosed = true
      _ = call.ended(error)
    }
  }

  private func fail(_ operation: Operation, _ error: ClientError) {
    hasNews = true
    operation.fail(error)
  }

  // MARK: From waiting to in flight

  /// Gives waiting operations to connections, and starts connections where none is open.
  private func assign(_ now: Instant) {
    assignStreams(now)
    guard !waiting.isEmpty else { return }
    var stillWaiting: [Operation] = []
    swap(&candidates, &waiting)
    for operation in candidates where !operation.isFinished {
      if operation.notBefore > now {
        stillWaiting.append(operation)
      } else if let at = openSlot(endpoint: operation.endpoint, for: operation, now) {
        if isTooEarly(operation, at) { stillWaiting.append(operation) } else { send(operation, at, now) }
      } else if let why = unreachable(endpoint: operation.endpoint, since: operation.waitingSince, now) {
        fail(operation, why)
      } else {
        stillWaiting.append(operation)
      }
    }
    candidates.removeAll(keepingCapacity: candidates.capacity <= 4_096)
    waiting += stillWaiting
    for at in slots.indices where slots[at].isOpen {
      guard let connection = slots[at].connection else { continue }
      do { try connection.advance(Int16(POLLOUT)) } catch { lose(at, error, now) }
    }
  }

  @discardableResult
  func dial(_ at: Int, _ now: Instant) -> Bool {
    guard slots[at].connection == nil, slots[at].retryAt <= now, !isRetired(at) else { return false }
    slots[at].health = EndpointHealth()
    slots[at].dialedAt = now
    do {
      slots[at].connection = try ClientConnection(to: slots[at].endpoint)
      return true
    } catch {
      lose(at, error, now)
      return false
    }
  }

  /// What is larger than every server takes waits for this one to say what it takes.
  private func isTooEarly(_ operation: Operation, _ at: Int) -> Bool {
    guard let connection = slots[at].connection, connection.hello == nil else { return false }
    return operation.body.count > connection.requestBytesMax
  }

  private func send(_ operation: Operation, _ at: Int, _ now: Instant) {
    guard let connection = slots[at].connection else { return }
    // The server would end the connection, and with it what others have on it.
    guard operation.body.count <= connection.requestBytesMax else {
      return fail(operation, .server(.requestTooLarge))
    }
    let left = operation.deadline == .never ? 0 : (operation.deadline - now).frameDeadline
    let stream = operation.body.withUnsafeBytes {
      connection.submit(operation.method, encoded: $0, deadlineMS: left)
    }
    operation.frameEnd = connection.submittedBytes
    operation.slot = at
    operation.attempts += 1
    slots[at].inFlight[stream] = operation
  }

  /// Why an operation has waited long enough for a server, or nil if it shall go on waiting.
  func unreachable(endpoint: Int?, since: Instant, _ now: Instant) -> ClientError? {
    guard since + options.dialTimeout <= now else { return nil }
    let tried = endpoint.map { [slots[$0]] } ?? slots.indices.filter { !isRetired($0) }.map { slots[$0] }
    var whys: [String] = []
    for slot in tried {
      guard slot.connection == nil, let failure = slot.lastFailure else { return nil }
      if case .unreachable(let why) = failure { whys.append(why) } else { whys.append(failure.description) }
    }
    return .unreachable(whys.joined(separator: "; "))
  }

  // MARK: Answers and failures

  private func serve(_ at: Int, _ events: Int16, _ now: Instant) {
    guard let connection = slots[at].connection else { return }
    // A probe's answer may be queued behind a large one: any bytes show that the server is there.
    if events & Int16(POLLIN) != 0 { slots[at].health.silentChecks = 0 }
    var failure: ClientError?
    do { try connection.advance(events) } catch { failure = error }
    // Whatever arrived before the end of a connection still counts.
    do {
      while let answer = try connection.next() { take(answer, at, now) }
    } catch {
      failure = error
    }
    if let failure { lose(at, failure, now) }
  }

  private func take(_ answer: Answer, _ at: Int, _ now: Instant) {
    slots[at].failuresInRow = 0
    slots[at].lastFailure = nil
    defer { if answer.code == .unavailable { slots[at].health.wasUnavailable = true } }
    if takeForProbe(answer, at, now) || takeForStream(answer, at, now) { return }
    // The answer to an operation whose time ran out has no taker any more.
    guard let operation = slots[at].inFlight.removeValue(forKey: answer.stream) else { return }
    guard let error = answer.error else { return operation.succeed(answer.body) }
    if error.wantsLogin, !operation.hasRenewedLogin, renewsLogin(at, operation.frameEnd, now) {
      operation.hasRenewedLogin = true
      retry(operation, after: .zero, now)
    } else if error.code == .unavailable && operation.kind == .read
      || operation.endpoint == nil && passesOverLearner(error, at)
    {
      operation.lastFailure = error.message
      // Varied, so that the clients of a server that failed don't all come back at once.
      let pause = min(options.longestPause, options.firstPause * operation.attempts) * Double.random(in: 0.9...1.1)
      retry(operation, after: pause, now)
    } else if error.code == .deadlineExceeded {
      // The server's clock was a little ahead of ours.
      fail(operation, .deadlineExceeded(operation.lastFailure))
    } else {
      fail(operation, .server(error))
    }
  }

  /// The connection of a slot is gone: what it carried goes again or fails, each by the rules.
  private func lose(_ at: Int, _ error: ClientError, _ now: Instant) {
    let sentBytes = slots[at].connection?.sentBytes ?? 0
    let isStranger = slots[at].connection?.isStranger ?? false
    let operations = slots[at].inFlight.sorted { $0.value.frameEnd < $1.value.frameEnd }.map(\.value)
    slots[at].inFlight = [:]
    slots[at].connection = nil
    slots[at].lastFailure = error
    slots[at].retryAt = now + pause(slots[at].failuresInRow + 1)
    slots[at].failuresInRow += 1
    for operation in operations {
      operation.lastFailure = error.description
      if operation.kind == .read || operation.frameEnd > sentBytes || isStranger {
        // At a stranger's it has only waited on.
        let waitingSince = isStranger ? operation.waitingSince : now
        retry(operation, after: .zero, now)
        operation.waitingSince = waitingSince
      } else {
        fail(operation, .outcomeUnknown(error.description))
      }
    }
    loseStreams(at, error, now)
    if case .server(let refusal) = error { refuse(at, refusal, now) }
  }

  /// Whether a request that was refused for its token can be made again after a login, which is under way then.
  func renewsLogin(_ at: Int, _ frameEnd: UInt64, _ now: Instant) -> Bool {
    guard slots[at].connection?.renewsLogin(for: frameEnd) == true else { return false }
    // No other server is tried before this one has had its time.
    slots[at].dialedAt = now
    return true
  }

  /// The login was refused, and would be again: who waits for this server, or for any while none is open, is told.
  private func refuse(_ at: Int, _ refusal: StatusError, _ now: Instant) {
    let error = ClientError.server(refusal)
    let isOnly = !slots.contains(where: \.isOpen) && !passesOverLearner(refusal, at)
    func isRefused(_ endpoint: Int?) -> Bool { endpoint.map { $0 == at } ?? isOnly }
    let operations = waiting.filter { isRefused($0.endpoint) }
    waiting.removeAll { isRefused($0.endpoint) }
    for operation in operations { fail(operation, error) }
    refuseStreams(error, now, where: isRefused)
  }

  func retry(_ operation: Operation, after pause: Duration, _ now: Instant) {
    operation.waitingSince = now
    operation.notBefore = now + pause
    waiting.append(operation)
  }

  func pause(_ failures: Int) -> Duration {
    min(options.longestPause, options.firstPause * (1 << min(max(failures - 1, 0), 10)))
  }

  // MARK: Time

  private func dropSlowDials(_ now: Instant) {
    for at in slots.indices {
      guard let connection = slots[at].connection, connection.isConnecting,
        slots[at].dialedAt + options.dialTimeout <= now
      else { continue }
      lose(at, .unreachable("\(slots[at].endpoint): connection timed out"), now)
    }
  }

  /// Finishes the operations whose time ran out. They leave their places first: a completion may submit anew.
  private func expire(_ now: Instant) {
    guard nextExpiry <= now else { return }
    nextExpiry = .never
    var expired: [(Operation, String)] = []
    var kept: [Operation] = []
    for operation in waiting where !operation.isFinished {
      if isDue(operation, now) { expired.append((operation, whyWaiting(operation))) } else { kept.append(operation) }
    }
    waiting = kept
    for at in slots.indices {
      for (stream, operation) in slots[at].inFlight where operation.isFinished || isDue(operation, now) {
        slots[at].inFlight[stream] = nil
        expired.append((operation, operation.lastFailure))
      }
    }
    for (operation, why) in expired { fail(operation, .deadlineExceeded(why)) }
  }

  /// Whether the operation's time ran out; if not, takes note of when it will.
  private func isDue(_ operation: Operation, _ now: Instant) -> Bool {
    if operation.deadline <= now { return true }
    nextExpiry = min(nextExpiry, operation.deadline)
    return false
  }

  private func whyWaiting(_ operation: Operation) -> String {
    if !operation.lastFailure.isEmpty { return operation.lastFailure }
    let tried = operation.endpoint.map { [slots[$0]] } ?? slots
    return tried.compactMap { slot in
      slot.connection?.login.isUnderWay == true ? "logging in at \(slot.endpoint)" : slot.lastFailure?.description
    }.joined(separator: "; ")
  }

  /// When there is something to do even if no socket says so.
  private func nextEvent(_ now: Instant) -> Instant {
    var next = min(nextExpiry, nextCheck, syncAt)
    for at in slots.indices where slots[at].connection?.isConnecting == true {
      next = min(next, slots[at].dialedAt + options.dialTimeout)
    }
    for operation in waiting {
      next = min(next, self.next(operation.endpoint, operation.waitingSince, operation.notBefore, now))
    }
    for call in waitingStreams { next = min(next, self.next(call.endpoint, call.waitingSince, call.notBefore, now)) }
    return next
  }

  /// When there is something to do for who waits for a connection.
  private func next(_ endpoint: Int?, _ waitingSince: Instant, _ notBefore: Instant, _ now: Instant) -> Instant {
    if notBefore > now { return notBefore }
    var next = max(waitingSince + options.dialTimeout, now + .milliseconds(10))
    for slot in endpoint.map({ [slots[$0]] }) ?? slots {
      // A server that may be tried again, or one whose turn comes because the first is slow.
      let due = slot.connection == nil ? slot.retryAt : slot.dialedAt + options.patience
      if due > now { next = min(next, due) }
    }
    return next
  }
}
