// Multiplexes a client's watches on one stream, which is reopened whenever it is lost. It has no thread: the thread
// that drives the dispatcher owns the session.
//
// Each watch tracks the first revision that it has not seen. After a reconnection it is created again at that revision,
// so no event is missed. Events before that revision are dropped, so none is duplicated. A response advances it past
// the last event's revision, which is safe because only a fragment can end within a revision.

import NeedletailMessages

package final class WatchSession {
  /// One watch. No callback runs after `ended`.
  package final class Watch {
    package let request: WatchRequest
    /// The first revision not yet seen. 0 means the first revision after the watch is created.
    package fileprivate(set) var nextRevision: Int64
    /// The key in `watches`. It increases with each watch.
    fileprivate var number: UInt64 = 0
    fileprivate var id: Int64?
    fileprivate var isOver = false
    /// The consumer's buffer is full. The watch is cancelled on the server until it is resumed.
    fileprivate var isPaused = false
    fileprivate var hasBegun = false
    /// The watch's token was rejected, and the server has not accepted the watch since.
    fileprivate var hasRenewedLogin = false
    /// The events received so far of a fragmented response.
    fileprivate var pieces: [WatchEvent] = []
    fileprivate let received: (WatchResponse) -> Void
    fileprivate let ended: (ClientError) -> Void

    fileprivate init(
      _ request: WatchRequest, received: @escaping (WatchResponse) -> Void, ended: @escaping (ClientError) -> Void
    ) {
      self.request = request
      nextRevision = request.startRevision
      self.received = received
      self.ended = ended
    }
  }

  private let dispatcher: Dispatcher
  private var call: StreamCall?
  /// The watches that have not ended, by number.
  private var watches: [UInt64: Watch] = [:]
  private var lastNumber: UInt64 = 0
  private var byID: [Int64: Watch] = [:]
  /// The watches whose create request on the current stream is pending. Responses arrive in this order.
  private var creating: ArraySlice<Watch> = []
  private var hasBeenOpen = false

  package init(_ dispatcher: Dispatcher) { self.dispatcher = dispatcher }

  /// `received` gets one response with `created`, then events and progress notifications.
  ///
  /// `ended` is called at most once: if the server cancels the watch, if its revision is compacted, if no server is
  /// reachable initially, or if the client closes. In the first two cases, `received` gets the server's response first.
  package func watch(
    _ request: WatchRequest, received: @escaping (WatchResponse) -> Void, ended: @escaping (ClientError) -> Void
  ) -> Watch {
    let watch = Watch(request, received: received, ended: ended)
    let message = request.encoded(from: watch.nextRevision)
    // The server would reject a request of this size, and the other watches would lose their stream.
    let serverError: StatusError? = message.count > FrameLimits.requestBodyBytes ? .requestTooLarge : nil
    if let error = dispatcher.limits.error(sending: message.count) ?? serverError {
      watch.isOver = true
      ended(.server(error))
      return watch
    }
    lastNumber += 1
    watch.number = lastNumber
    watches[lastNumber] = watch
    if let call {
      if dispatcher.send(message, on: call) { creating.append(watch) }
    } else {
      open()
    }
    return watch
  }

  /// Cancels a watch. None of its callbacks runs afterwards.
  package func cancel(_ watch: Watch) {
    guard !watch.isOver else { return }
    forget(watch)
    if let id = watch.id, let call {
      byID[id] = nil
      dispatcher.send(WatchRequestView.cancel(watchID: id).encoded(), on: call)
    }
    closeIfIdle()
  }

  /// Suspends a watch. Events that still arrive are dropped, and `resume` requests them again.
  package func pause(_ watch: Watch) {
    guard !watch.isOver, !watch.isPaused else { return }
    watch.isPaused = true
    watch.pieces = []
    guard let id = watch.id, let call else { return }
    watch.id = nil
    byID[id] = nil
    dispatcher.send(WatchRequestView.cancel(watchID: id).encoded(), on: call)
  }

  /// Resumes a paused watch at the first revision that it has not seen.
  package func resume(_ watch: Watch) {
    guard !watch.isOver, watch.isPaused else { return }
    watch.isPaused = false
    guard let call else { return open() }
    if dispatcher.send(watch.request.encoded(from: watch.nextRevision), on: call) { creating.append(watch) }
  }

  /// Requests a progress notification. Every watch receives it once all have caught up with the server's revision.
  package func requestProgress() {
    if let call { dispatcher.send(WatchRequestView.progress.encoded(), on: call) }
  }

  private func forget(_ watch: Watch) {
    watch.isOver = true
    watches[watch.number] = nil
  }

  private var oldestFirst: [Watch] { watches.values.sorted { $0.number < $1.number } }

  private func closeIfIdle() {
    guard watches.isEmpty, let call else { return }
    dispatcher.close(call)
    self.call = nil
    byID = [:]
    creating = []
  }

  private func open() {
    let call = StreamCall(
      .watch, opened: { [unowned self] in begin() }, received: { [unowned self] in take($0) },
      ended: { [unowned self] in lost($0) })
    self.call = call
    dispatcher.open(call)
  }

  /// Returns the create requests for a new stream. Each watch that is not paused resumes at its `nextRevision`.
  private func begin() -> [[UInt8]] {
    byID = [:]
    creating = oldestFirst.filter { !$0.isPaused }[...]
    for watch in watches.values {
      watch.id = nil
      watch.pieces = []
    }
    return creating.map { $0.request.encoded(from: $0.nextRevision) }
  }

  private func lost(_ error: ClientError) -> Bool {
    byID = [:]
    creating = []
    switch error {
    case .disconnected, .outcomeUnknown: return reopens
    case .unreachable where hasBeenOpen: return reopens
    case .server(let status) where status.code == .unavailable: return reopens
    default: break
    }
    let all = oldestFirst
    watches = [:]
    call = nil
    for watch in all {
      watch.isOver = true
      watch.ended(error)
    }
    return false
  }

  /// Whether to reopen a lost stream now. If all watches are paused, `resume` opens a new one later.
  private var reopens: Bool {
    if watches.values.contains(where: { !$0.isPaused }) { return true }
    call = nil
    return false
  }

  // MARK: Responses

  private func take(_ body: UnsafeRawBufferPointer) {
    let response: WatchResponse
    do { response = try WatchResponse(body) } catch {
      return endAll(.protocolViolation("malformed watch response: \(error)"))
    }
    hasBeenOpen = true
    if response.created { return handleCreated(response) }
    if response.watchID == -1 {
      for watch in oldestFirst where watch.id != nil { handleProgress(response, watch) }
      return
    }
    // Responses can still arrive for a watch that the client has cancelled.
    guard let watch = byID[response.watchID] else { return }
    if response.compactRevision != 0 {
      watch.received(response)
      end(watch, .compacted(response.compactRevision))
    } else if response.canceled {
      reject(watch, response)
    } else if response.events.isEmpty, !response.fragment, watch.pieces.isEmpty {
      handleProgress(response, watch)
    } else {
      handleEvents(response, watch)
    }
  }

  private func handleCreated(_ response: WatchResponse) {
    guard let watch = creating.popFirst() else { return }
    // A slice retains the elements that it has dropped.
    if creating.isEmpty { creating = [] }
    if watch.isOver || watch.isPaused {
      // The watch was cancelled or paused before its ID was known.
      guard !response.canceled, let call else { return }
      dispatcher.send(WatchRequestView.cancel(watchID: response.watchID).encoded(), on: call)
      return
    }
    guard !response.canceled else { return reject(watch, response) }
    watch.hasRenewedLogin = false
    watch.id = response.watchID
    byID[response.watchID] = watch
    if watch.nextRevision == 0 { watch.nextRevision = response.header.revision.addingClamped(1) }
    guard !watch.hasBegun else { return }
    watch.hasBegun = true
    watch.received(response)
  }

  /// Handles a cancellation by the server. After a token error, the shared stream reopens with a new login, and all
  /// watches resume.
  private func reject(_ watch: Watch, _ response: WatchResponse) {
    if !watch.hasRenewedLogin, let call, mayBeTokenError(response.cancelReason, call), dispatcher.renewLogin(of: call) {
      watch.hasRenewedLogin = true
      return
    }
    watch.received(response)
    end(watch, .server(StatusError(.cancelled, response.cancelReason)))
  }

  /// etcd 3.4 and early releases of 3.5 report an invalid token as a denied permission when they cancel a watch.
  private func mayBeTokenError(_ reason: String, _ call: StreamCall) -> Bool {
    StatusError.requiresLogin(reason)
      || dispatcher.usesGRPC(call) && reason.hasSuffix(StatusError.permissionDenied.message)
  }

  private func handleProgress(_ response: WatchResponse, _ watch: Watch) {
    watch.nextRevision = max(watch.nextRevision, response.header.revision.addingClamped(1))
    watch.received(response)
  }

  private func handleEvents(_ response: WatchResponse, _ watch: Watch) {
    watch.pieces += response.events
    guard !response.fragment else { return }
    var whole = response
    whole.events = watch.pieces.filter { $0.kv.modRevision >= watch.nextRevision }
    watch.pieces = []
    guard let last = whole.events.last else { return }
    watch.nextRevision = last.kv.modRevision.addingClamped(1)
    watch.received(whole)
  }

  private func end(_ watch: Watch, _ error: ClientError) {
    if let id = watch.id { byID[id] = nil }
    forget(watch)
    watch.ended(error)
    closeIfIdle()
  }

  private func endAll(_ error: ClientError) {
    for watch in oldestFirst { end(watch, error) }
  }
}
