// Client requests to the hub: creating and canceling watchers, and progress.
import NeedletailMessages

/// etcd's error texts.
private enum Rejection {
  static let emptyRange = "mvcc: watcher range is empty"
  static let duplicateID = "mvcc: duplicate watch ID provided on the WatchStream"
  static let compacted = "etcdserver: mvcc: required revision has been compacted"
  static let tooMany = "etcdserver: too many requests"
}

extension WatchHub {
  /// Any thread. `revision` is the store revision that the caller sees. If `asker` is anonymous, requests that need a
  /// user are rejected.
  package func take(_ request: WatchRequestView, on stream: ResponseStream, revision: UInt64, by asker: WatchCaller) {
    switch request {
    case .create(let view): post(.create(stream, WatchCreate(view, asker), revision: revision))
    case .cancel(let watchID): post(.cancel(stream, watchID: watchID))
    case .progress: post(.progress(stream, revision: revision))
    case .none: post(.nothing(stream))
    }
  }

  /// Any thread. Reports that the stream has closed.
  package func streamEnded(_ stream: ResponseStream) { post(.closed(stream)) }

  /// Any thread. Reports that the client of a paused stream has read more.
  package func streamDrained(_ stream: ResponseStream) { post(.drained(stream)) }

  /// Any thread. Reports events that were copied to their connection's buffer, or discarded.
  func delivered(eventCount: Int) {
    if eventCount > 0 { figures.pendingEvents.wrappingSubtract(eventCount, ordering: .relaxed) }
  }

  /// `revision` is the store revision that the reactor saw when the request arrived.
  func create(_ request: WatchCreate, on stream: WatchStream, seen revision: UInt64) {
    var response = WatchResponse()
    response.created = true
    let id: Int64
    do {
      id = try admit(request, on: stream)
    } catch {
      response.header = header(isActive ? max(through, revision) : revision)
      response.watchID = -1
      response.canceled = true
      response.cancelReason = error.reason
      return send(response, on: stream)
    }
    activate()
    let now = max(through, revision)
    response.header = header(now)
    response.watchID = id
    send(response, on: stream)
    // A start in the past gives a position below `through`, the hub's last revision, so the watcher must catch up. A
    // start in the future gives one above it, and the watcher skips the events up to that position.
    let position = request.startRevision == 0 ? now : UInt64(request.startRevision) - 1
    add(Watcher(stream, id: id, request, position: position))
  }

  private struct Rejected: Error { let reason: String }

  /// Validates the request and returns the new watcher's ID.
  private func admit(_ request: WatchCreate, on stream: WatchStream) throws(Rejected) -> Int64 {
    if let rejection = authorizer.rejection(of: request.interest, to: request.asker) {
      throw Rejected(reason: rejection)
    }
    if request.startRevision < 0 { throw Rejected(reason: Rejection.compacted) }
    if request.interest.keys.isEmpty { throw Rejected(reason: Rejection.emptyRange) }
    guard counts.total < options.watchersMax, counts.keyBytes < options.keyBytesMax else {
      throw Rejected(reason: Rejection.tooMany)
    }
    guard counts.count(on: stream.connection) < options.connectionWatchersMax else {
      throw Rejected(reason: "needletail: a connection may have at most \(options.connectionWatchersMax) watches")
    }
    if request.watchID != 0 {
      guard stream.watchers[request.watchID] == nil else { throw Rejected(reason: Rejection.duplicateID) }
      return request.watchID
    }
    while stream.watchers[stream.nextID] != nil { stream.nextID += 1 }
    defer { stream.nextID += 1 }
    return stream.nextID
  }

  private func add(_ watcher: Watcher) {
    let stream = watcher.stream
    stream.watchers[watcher.id] = watcher
    counts.add(watcher)
    figures.watchers.wrappingAdd(1, ordering: .relaxed)
    progress.add(watcher)
    if watcher.position >= through {
      synced.add(watcher)
    } else {
      lag(watcher)
      queueOrPark(watcher)
      // A new watcher cannot start at a compacted revision, even if the ring still holds it. An existing lagging
      // watcher may be served from the ring, because it was guaranteed every event.
      let oldest = oldestEvents
      if watcher.position + 1 < oldest { endCompacted(watcher, at: oldest) }
    }
  }

  func cancel(_ id: Int64, on stream: WatchStream) {
    // etcd does not respond to an unknown ID.
    guard let watcher = stream.watchers[id] else { return }
    remove(watcher)
    var response = WatchResponse()
    response.header = header(through)
    response.watchID = id
    response.canceled = true
    send(response, on: stream)
    deactivateIfIdle()
  }

  func close(_ responses: ResponseStream) {
    guard let stream = streams.close(responses) else { return }
    if stream.isPaused { figures.pausedStreams.wrappingSubtract(1, ordering: .relaxed) }
    progress.close(stream)
    figures.streams.wrappingSubtract(1, ordering: .relaxed)
  }

  /// Removes a watcher from its stream.
  func remove(_ watcher: Watcher) {
    watcher.stream.watchers[watcher.id] = nil
    forget(watcher)
  }

  func forget(_ watcher: Watcher) {
    let stream = watcher.stream
    switch watcher.state {
    case .synced: synced.remove(watcher)
    case .queued, .reading, .parked: unlag(watcher)
    case .gone: return
    }
    if watcher.state == .parked { stream.parked[watcher.id] = nil }
    watcher.place = nil
    if stream.fragmented == watcher.id { streams.endFragments(on: stream) }
    watcher.state = .gone
    counts.remove(watcher)
    figures.watchers.wrappingSubtract(1, ordering: .relaxed)
    progress.remove(watcher)
  }

  /// Cancels the watcher because its next revision was compacted.
  func endCompacted(_ watcher: Watcher, at compacted: UInt64) {
    let stream = watcher.stream
    remove(watcher)
    var response = WatchResponse()
    response.header = header(0)
    response.watchID = watcher.id
    response.canceled = true
    response.compactRevision = Int64(clamping: compacted)
    send(response, on: stream)
  }

  func endAll(afterBaseCopyAt revision: UInt64) {
    for watcher in streams.open.values.flatMap(\.watchers.values).inStableOrder() {
      endCompacted(watcher, at: revision + 1)
    }
    skip(to: revision)
    deactivateIfIdle()
  }

  /// Cancels the watcher with `reason`.
  func end(_ watcher: Watcher, _ reason: String) {
    let stream = watcher.stream
    remove(watcher)
    var response = WatchResponse()
    response.header = header(through)
    response.watchID = watcher.id
    response.canceled = true
    response.cancelReason = reason
    send(response, on: stream)
  }

  /// Cancels the watchers that have lost their permission, so that they receive no further events.
  func reauthorizeAll() {
    for stream in Array(streams.open.values) {
      for watcher in Array(stream.watchers.values) {
        if let rejection = authorizer.rejection(of: watcher.interest, to: watcher.asker, isNew: false) {
          end(watcher, rejection)
        }
      }
    }
    deactivateIfIdle()
  }

  // MARK: Progress

  /// Responds to a progress request once every watcher of its stream has been sent everything up to the store's
  /// revision at the time of the request. Other progress requests keep waiting.
  func respondToProgress() {
    guard !progress.requested.isEmpty else { return }
    for stream in progress.requested.values {
      guard let wanted = stream.progressWanted else { continue }
      let hasWatchers = !stream.watchers.isEmpty
      if hasWatchers {
        // A watcher must not receive a progress revision below its start.
        guard stream.laggingCount == 0 || mutant(.progressWhileLagging),
          stream.futureCount == 0 || mutant(.progressBeforeStart), through >= wanted || mutant(.progressOfUnseenCommit)
        else { continue }
      }
      var response = WatchResponse()
      response.header = header(hasWatchers ? max(through, wanted) : wanted)
      response.watchID = -1
      send(response, on: stream)
      progress.completeRequest(on: stream)
    }
  }

  /// Sends periodic progress notifications to watchers that requested them and had no events in the last interval.
  func notifyProgress() {
    for stream in progress.takeDue() {
      for watcher in stream.watchers.values.filter(\.wantsProgress).inStableOrder() where !isOverBudget(stream) {
        let isQuiet = !watcher.wasSentEvents
        watcher.wasSentEvents = false
        guard isQuiet, watcher.state == .synced || mutant(.notifiesLaggingWatcher), watcher.position <= through else {
          continue
        }
        var response = WatchResponse()
        response.header = header(through)
        response.watchID = watcher.id
        send(response, on: stream)
      }
    }
  }
}
