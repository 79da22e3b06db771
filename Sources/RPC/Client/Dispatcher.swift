// Routes operations to servers, with round-robin, failover and retries. It has no thread of its own: the owner calls
// `submit`, and calls `step` in a loop.
//
// The retry rules are those of etcd's client. A read is retried on another server if one is unavailable. A write is
// retried only if it was certainly not executed: its frame was not sent completely, the peer is a learner or not a
// Needletail server, or the server refused its HTTP/2 stream. Otherwise it fails with an unknown outcome. A request
// that was rejected for its token had no effect, and is retried once after a login.

import Glibc
import NeedletailMessages

package struct DispatcherOptions: Sendable {
  /// The time limit for a connection attempt, and for an operation's wait until any server is reachable.
  package var dialTimeout = Duration.seconds(2)
  /// If a connection attempt takes longer than this, the next server is dialed concurrently.
  package var patience = Duration.milliseconds(250)
  /// The initial backoff before a failed server is dialed again. It doubles with each consecutive failure.
  package var initialBackoff = Duration.milliseconds(25)
  package var backoffMax = Duration.seconds(1)
  /// The first endpoint to use. Nil selects a random one, which spreads clients over the servers.
  package var startIndex: Int?
  /// Enables round-robin. If false, requests stay on one endpoint while it is healthy.
  package var takesTurns = true
  /// The interval between health checks. Nil disables them, and every configured endpoint counts as healthy.
  package var checkInterval: Duration? = .seconds(1)
  package var routing = Routing()

  package init() {}
}

package final class Dispatcher {
  /// The state of one endpoint. Invariant: `inFlight` is empty while `connection` is nil.
  struct Slot {
    let endpoint: Endpoint
    var connection: ClientConnection?
    var dialedAt = Instant(nanoseconds: 0)
    var retryAt = Instant(nanoseconds: 0)
    var consecutiveFailures = 0
    var lastFailure: ClientError?
    var inFlight: [UInt32: Operation] = [:]
    var streams: [UInt32: StreamCall] = [:]
    var health = EndpointHealth()
    /// False if the last member list did not contain this address.
    var isListed = true
    /// The slot only holds another slot's draining connection.
    var isDraining = false
    /// The last connection drained instead of failing, so `health` also applies to the next one.
    var keepsHealth = false

    var isOpen: Bool { !isDraining && connection?.isReady ?? false }

    /// Whether the server may have executed a write that is in flight.
    func mayHaveExecuted(_ operation: Operation) -> Bool {
      guard operation.kind == .write, let connection else { return false }
      return operation.frameEnd <= connection.sentBytes && !connection.isForeignPeer
    }
  }

  let options: DispatcherOptions
  @exclusivity(unchecked) var slots: [Slot]
  /// The number of configured endpoints. They occupy the first slots.
  let configuredCount: Int
  @exclusivity(unchecked) var turn: Int
  /// The time of the next health check, and whether an operation was submitted since the last one.
  var checkAt = Instant(nanoseconds: 0)
  @exclusivity(unchecked) var wasUsed = false
  /// The time of the next member list request, and the cluster ID in the last response.
  var syncAt: Instant
  var clusterID: UInt64?
  @exclusivity(unchecked) private var waiting: [Operation] = []
  var waitingStreams: [StreamCall] = []
  /// A lower bound on the deadlines of all pending operations.
  @exclusivity(unchecked) private var nextExpiry = Instant.never
  /// This step has already delivered a result. It must not block in `poll`, because the owner may be waiting for
  /// exactly that result.
  var hasNews = false
  /// The current step's poll set, with an entry for each slot and one for `wake`, and the time at which its wait ends.
  private var polls: [pollfd] = []
  private var waitsUntil = Instant.never
  /// The spare array that alternates with `waiting`, to avoid an allocation per step.
  private var candidates: [Operation] = []

  /// `endpoints` must not be empty.
  package init(_ endpoints: [Endpoint], _ options: DispatcherOptions = DispatcherOptions()) {
    precondition(!endpoints.isEmpty, "a dispatcher needs an endpoint")
    self.options = options
    slots = endpoints.map { Slot(endpoint: $0) }
    configuredCount = endpoints.count
    syncAt = options.routing.syncEvery == nil ? .never : .now
    turn = (options.startIndex ?? Int.random(in: 0..<endpoints.count)) % endpoints.count
  }

  /// The number of operations that are waiting or in flight.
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

  /// Whether `sendImmediately` may be called: nothing could share the system call, and no name has to be resolved, which
  /// would block.
  var isIdle: Bool { pendingCount == 0 && slots.indices.allSatisfy { slots[$0].isOpen || isRetired($0) } }

  /// Submits the operation and writes it to its socket immediately. Called while another thread is in `wait`. Returns
  /// false if that thread must be woken, because work remains or is due before its wait ends.
  func sendImmediately(_ operation: Operation) -> Bool {
    let now = Instant.now
    accept(operation, now)
    guard let at = operation.endpoint ?? healthySlot(for: operation, now), let connection = slots[at].connection,
      !awaitsSizeLimit(operation, at)
    else {
      waiting.append(operation)
      return false
    }
    send(operation, at, now)
    // The next step handles a failure, because the socket must stay open while it is polled.
    try? connection.advance(Int16(POLLOUT))
    return connection.pollEvents == Int16(POLLIN) && min(nextExpiry, nextCheck) >= waitsUntil
  }

  /// Waits for a socket event, a timer, input on `wake` or `deadline`, and then performs the pending work.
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

  /// Accesses only `polls`, so `sendImmediately` may run concurrently. Returns true if `wake` is readable.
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

  /// Closes the connections and fails all calls with `error`. A write that was sent fails with an unknown outcome.
  package func shutDown(_ error: ClientError) {
    var failures = waiting.map { ($0, error) }
    for slot in slots {
      failures += slot.inFlight.values.map {
        ($0, slot.mayHaveExecuted($0) ? .outcomeUnknown(error.description) : error)
      }
    }
    waiting = []
    for at in slots.indices {
      slots[at].inFlight = [:]
      slots[at].connection = nil
    }
    for (operation, failure) in failures { operation.fail(failure) }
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

  // MARK: Sending waiting operations

  /// Assigns waiting operations to connections, and dials if none is open.
  private func assign(_ now: Instant) {
    assignStreams(now)
    guard !waiting.isEmpty else { return }
    var stillWaiting: [Operation] = []
    swap(&candidates, &waiting)
    for operation in candidates where !operation.isFinished {
      if operation.notBefore > now {
        stillWaiting.append(operation)
      } else if let at = openSlot(endpoint: operation.endpoint, for: operation, now) {
        if awaitsSizeLimit(operation, at) { stillWaiting.append(operation) } else { send(operation, at, now) }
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
      do { try connection.advance(Int16(POLLOUT)) } catch {
        // The responses that arrived before the failure may show which requests were not processed.
        hasNews = true
        serve(at, Int16(POLLERR), now)
      }
    }
  }

  @discardableResult
  func dial(_ at: Int, _ now: Instant) -> Bool {
    guard slots[at].connection == nil, slots[at].retryAt <= now, !isRetired(at) else { return false }
    if !exchange(&slots[at].keepsHealth, with: false) { slots[at].health = EndpointHealth() }
    slots[at].dialedAt = now
    do {
      slots[at].connection = try ClientConnection(to: slots[at].endpoint)
      return true
    } catch {
      lose(at, error, now)
      return false
    }
  }

  /// A request above the default size limit waits for the Hello, which carries this server's limit.
  private func awaitsSizeLimit(_ operation: Operation, _ at: Int) -> Bool {
    guard let connection = slots[at].connection, connection.hello == nil else { return false }
    return operation.body.count > connection.requestBytesMax
  }

  private func send(_ operation: Operation, _ at: Int, _ now: Instant) {
    guard let connection = slots[at].connection else { return }
    if let error = limits.error(sending: operation.body.count) { return fail(operation, .server(error)) }
    // The server would close the connection, which would fail the other requests on it.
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

  /// Returns the error for a call that has waited too long for a reachable server, or nil if it should keep waiting.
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

  // MARK: Responses and failures

  private func serve(_ at: Int, _ events: Int16, _ now: Instant) {
    guard let connection = slots[at].connection else { return }
    // A probe's response may be queued behind a large one, so any input shows that the server is alive.
    if events & Int16(POLLIN) != 0 { slots[at].health.missedChecks = 0 }
    var failure: ClientError?
    do { try connection.advance(events) } catch { failure = error }
    // Responses that arrived before the connection failed are still valid.
    do {
      while let response = try connection.next() { take(response, at, now) }
    } catch {
      failure = error
    }
    if let failure { lose(at, failure, now) } else { drain(at) }
  }

  private func take(_ response: ResponseFrame, _ at: Int, _ now: Instant) {
    slots[at].consecutiveFailures = 0
    slots[at].lastFailure = nil
    defer {
      if response.code == .unavailable, response.error != .notProcessed { slots[at].health.wasUnavailable = true }
    }
    if handleProbeResponse(response, at, now) || handleStreamResponse(response, at, now) { return }
    // The response to an operation that has timed out is discarded.
    guard let operation = slots[at].inFlight.removeValue(forKey: response.stream) else { return }
    guard let error = limits.error(in: response) else { return operation.succeed(response.body) }
    if error.requiresLogin, !operation.hasRenewedLogin, renewsLogin(at, operation.frameEnd, now) {
      operation.hasRenewedLogin = true
      retry(operation, after: .zero, now)
    } else if error == .notProcessed, operation.attempts == 1 {
      retry(operation, after: .zero, now)
    } else if error == .notProcessed || error.code == .unavailable && operation.kind == .read
      || operation.endpoint == nil && skipsLearner(error, at)
    {
      operation.lastFailure = error.message
      // The jitter keeps the clients of a failed server from all retrying at once.
      let pause = min(options.backoffMax, options.initialBackoff * operation.attempts) * Double.random(in: 0.9...1.1)
      retry(operation, after: pause, now)
    } else if error.code == .deadlineExceeded {
      // The deadline expired on the server slightly before it did here.
      fail(operation, .deadlineExceeded(operation.lastFailure))
    } else {
      fail(operation, .server(error))
    }
  }

  /// Handles the loss of a slot's connection: each call on it is retried or fails, by the rules at the top of this
  /// file.
  private func lose(_ at: Int, _ error: ClientError, _ now: Instant) {
    let lost = slots[at]
    let isForeignPeer = lost.connection?.isForeignPeer ?? false
    let operations = slots[at].inFlight.sorted { $0.value.frameEnd < $1.value.frameEnd }.map(\.value)
    slots[at].inFlight = [:]
    slots[at].connection = nil
    slots[at].lastFailure = error
    slots[at].retryAt = now + pause(slots[at].consecutiveFailures + 1)
    slots[at].consecutiveFailures += 1
    for operation in operations {
      operation.lastFailure = error.description
      if !lost.mayHaveExecuted(operation) {
        // Time spent on a peer that is not a Needletail server counts as waiting for a connection.
        let waitingSince = isForeignPeer ? operation.waitingSince : now
        retry(operation, after: .zero, now)
        operation.waitingSince = waitingSince
      } else {
        fail(operation, .outcomeUnknown(error.description))
      }
    }
    endLostStreams(at, error, now)
    if case .server(let rejection) = error { reject(at, rejection, now) }
  }

  /// Whether a request that was rejected for its token can be retried. Starts a new login if one is needed.
  func renewsLogin(_ at: Int, _ frameEnd: UInt64, _ now: Instant) -> Bool {
    guard slots[at].connection?.renewsLogin(for: frameEnd) == true else { return false }
    // Give the login `options.patience` to finish before another server is tried.
    slots[at].dialedAt = now
    return true
  }

  /// Handles a rejected login, which a retry would not fix. Fails the calls that wait for this server. If no connection
  /// is open, it also fails those that wait for any server.
  private func reject(_ at: Int, _ rejection: StatusError, _ now: Instant) {
    let error = ClientError.server(rejection)
    let isOnly = !slots.contains(where: \.isOpen) && !skipsLearner(rejection, at)
    func isRejected(_ endpoint: Int?) -> Bool { endpoint.map { $0 == at } ?? isOnly }
    let operations = waiting.filter { isRejected($0.endpoint) }
    waiting.removeAll { isRejected($0.endpoint) }
    for operation in operations { fail(operation, error) }
    failWaitingStreams(error, now, where: isRejected)
  }

  func retry(_ operation: Operation, after pause: Duration, _ now: Instant) {
    operation.waitingSince = now
    operation.notBefore = now + pause
    waiting.append(operation)
  }

  func pause(_ failures: Int) -> Duration {
    min(options.backoffMax, options.initialBackoff * (1 << min(max(failures - 1, 0), 10)))
  }

  // MARK: Timeouts

  private func dropSlowDials(_ now: Instant) {
    for at in slots.indices {
      guard let connection = slots[at].connection, connection.isConnecting,
        slots[at].dialedAt + options.dialTimeout <= now
      else { continue }
      lose(at, .unreachable("\(slots[at].endpoint): connection timed out"), now)
    }
  }

  /// Fails the operations whose deadline has passed. They are removed first, because a completion may submit another.
  private func expire(_ now: Instant) {
    guard nextExpiry <= now else { return }
    nextExpiry = .never
    var expired: [(Operation, String)] = []
    var kept: [Operation] = []
    for operation in waiting where !operation.isFinished {
      if isDue(operation, now) { expired.append((operation, waitReason(operation))) } else { kept.append(operation) }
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

  /// Whether the operation's deadline has passed. If not, `nextExpiry` is updated to include it.
  private func isDue(_ operation: Operation, _ now: Instant) -> Bool {
    if operation.deadline <= now { return true }
    nextExpiry = min(nextExpiry, operation.deadline)
    return false
  }

  private func waitReason(_ operation: Operation) -> String {
    if !operation.lastFailure.isEmpty { return operation.lastFailure }
    let tried = operation.endpoint.map { [slots[$0]] } ?? slots
    return tried.compactMap { slot in
      slot.connection?.login.isUnderWay == true ? "logging in at \(slot.endpoint)" : slot.lastFailure?.description
    }.joined(separator: "; ")
  }

  /// The time of the next timer event.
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

  /// The time of the next timer event for a call that waits for a connection.
  private func next(_ endpoint: Int?, _ waitingSince: Instant, _ notBefore: Instant, _ now: Instant) -> Instant {
    if notBefore > now { return notBefore }
    var next = max(waitingSince + options.dialTimeout, now + .milliseconds(10))
    for slot in endpoint.map({ [slots[$0]] }) ?? slots {
      // The end of this server's backoff, or the time at which its slow dial lets the next server be tried.
      let due = slot.connection == nil ? slot.retryAt : slot.dialedAt + options.patience
      if due > now { next = min(next, due) }
    }
    return next
  }
}
