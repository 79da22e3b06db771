// What clients ask of the hub: watchers come and go, and want to know how far they are.
import NeedletailMessages

/// etcd's words.
private enum Refusal {
  static let emptyRange = "mvcc: watcher range is empty"
  static let duplicateID = "mvcc: duplicate watch ID provided on the WatchStream"
  static let compacted = "etcdserver: mvcc: required revision has been compacted"
  static let tooMany = "etcdserver: too many requests"
}

extension WatchHub {
  /// Any thread. `revision` is the store's as the caller sees it. `asker` may be nobody: then what needs a user is rejected.
  package func take(_ request: WatchRequestView, on stream: ResponseStream, revision: UInt64, by asker: WatchAsker) {
    switch request {
    case .create(let view): post(.create(stream, WatchCreate(view, asker), revision: revision))
    case .cancel(let watchID): post(.cancel(stream, watchID: watchID))
    case .progress: post(.progress(stream, revision: revision))
    case .none: post(.nothing(stream))
    }
  }

  /// Any thread. The client wants nothing more.
  package func streamEnded(_ stream: ResponseStream) { post(.closed(stream)) }

  /// Any thread. The client has read what the hub waited for.
  package func streamDrained(_ stream: ResponseStream) { post(.drained(stream)) }

  /// `revision`: what the client's reactor saw when the request came.
  func create(_ request: WatchCreate, on stream: WatchStream, seen revision: UInt64) {
    var answer = WatchResponse()
    answer.created = true
    let id: Int64
    do {
      id = try admit(request, on: stream)
    } catch {
      answer.header = header(isActive ? max(through, revision) : revision)
      answer.watchID = -1
      answer.canceled = true
      answer.cancelReason = error.reason
      return send(answer, on: stream)
    }
    activate()
    let now = max(through, revision)
    answer.header = header(now)
    answer.watchID = id
    send(answer, on: stream)
    // A start in the past is a position below `through`; one ahead of it just keeps earlier events away.
    let position = request.startRevision == 0 ? now : UInt64(request.startRevision) - 1
    add(Watcher(stream, id: id, request, position: position))
  }

  private struct Refused: Error { let reason: String }

  /// The id that the watcher gets.
  private func admit(_ request: WatchCreate, on stream: WatchStream) throws(Refused) -> Int64 {
    if let refusal = refusal(of: request.interest, to: request.asker) { throw Refused(reason: refusal) }
    if request.startRevision < 0 { throw Refused(reason: Refusal.compacted) }
    if request.interest.keys.isEmpty { throw Refused(reason: Refusal.emptyRange) }
    guard watcherCount < options.watchersMax, keyBytes < options.keyBytesMax else {
      throw Refused(reason: Refusal.tooMany)
    }
    guard connectionCounts[stream.connection, default: 0] < options.connectionWatchersMax else {
      throw Refused(reason: "needletail: a connection may have at most \(options.connectionWatchersMax) watches")
    }
    if request.watchID != 0 {
      guard stream.watchers[request.watchID] == nil else { throw Refused(reason: Refusal.duplicateID) }
      return request.watchID
    }
    while stream.watchers[stream.nextID] != nil { stream.nextID += 1 }
    defer { stream.nextID += 1 }
    return stream.nextID
  }

  private func add(_ watcher: Watcher) {
    let stream = watcher.stream
    stream.watchers[watcher.id] = watcher
    watcherCount += 1
    connectionCounts[stream.connection, default: 0] += 1
    keyBytes += watcher.interest.keys.byteCount
    figures.watchers.wrappingAdd(1, ordering: .relaxed)
    if watcher.wantsProgress {
      if stream.notifiedCount == 0 {
        notifiedStreams[ObjectIdentifier(stream.answers)] = stream
        setNotifyTime(stream)
      }
      stream.notifiedCount += 1
    }
    if watcher.position >= through {
      sync(watcher)
    } else {
      lag(watcher)
      queueOrPark(watcher)
      // The ring may still have it; what is compacted is not to be had all the same. One who was here before and lags
      // may be served from the ring: it was promised everything.
      let compacted = compactedRevision
      if watcher.position + 1 < compacted { endCompacted(watcher, at: compacted) }
    }
  }

  func cancel(_ id: Int64, on stream: WatchStream) {
    // etcd is silent about ids that are not there.
    guard let watcher = stream.watchers[id] else { return }
    remove(watcher)
    var answer = WatchResponse()
    answer.header = header(through)
    answer.watchID = id
    answer.canceled = true
    send(answer, on: stream)
    deactivateIfIdle()
  }

  func close(_ answers: ResponseStream) {
    let id = ObjectIdentifier(answers)
    guard let stream = streams.removeValue(forKey: id) else { return }
    stream.isClosed = true
    closing.append(stream)
    if stream.isPaused { figures.pausedStreams.wrappingSubtract(1, ordering: .relaxed) }
    progressStreams[id] = nil
    notifiedStreams[id] = nil
    figures.streams.wrappingSubtract(1, ordering: .relaxed)
  }

  /// Takes a watcher off its stream.
  func remove(_ watcher: Watcher) {
    watcher.stream.watchers[watcher.id] = nil
    forget(watcher)
  }

  func forget(_ watcher: Watcher) {
    let stream = watcher.stream
    switch watcher.state {
    case .synced: unsync(watcher)
    case .queued, .reading, .parked: unlag(watcher)
    case .gone: return
    }
    if watcher.state == .parked { stream.parked[watcher.id] = nil }
    watcher.place = nil
    if stream.fragmented == watcher.id { unfragmented.append(stream) }
    watcher.state = .gone
    watcherCount -= 1
    let others = connectionCounts[stream.connection, default: 1] - 1
    connectionCounts[stream.connection] = others > 0 ? others : nil
    keyBytes -= watcher.interest.keys.byteCount
    figures.watchers.wrappingSubtract(1, ordering: .relaxed)
    guard watcher.wantsProgress else { return }
    stream.notifiedCount -= 1
    if stream.notifiedCount == 0 { notifiedStreams[ObjectIdentifier(stream.answers)] = nil }
  }

  /// The watcher has been told: its revision is gone.
  func endCompacted(_ watcher: Watcher, at compacted: UInt64) {
    let stream = watcher.stream
    remove(watcher)
    var answer = WatchResponse()
    answer.header = header(0)
    answer.watchID = watcher.id
    answer.canceled = true
    answer.compactRevision = Int64(clamping: compacted)
    send(answer, on: stream)
  }

  /// The watcher can't be served.
  func end(_ watcher: Watcher, _ reason: String) {
    let stream = watcher.stream
    remove(watcher)
    var answer = WatchResponse()
    answer.header = header(through)
    answer.watchID = watcher.id
    answer.canceled = true
    answer.cancelReason = reason
    send(answer, on: stream)
  }

  // MARK: Progress

  /// Answers those requests for progress that can be answered: every watcher of the stream has been sent everything up
  /// to the revision that the store had when the request came. The others wait.
  func answerProgress() {
    guard !progressStreams.isEmpty else { return }
    for (id, stream) in progressStreams {
      guard let wanted = stream.progressWanted else { continue }
      let hasWatchers = !stream.watchers.isEmpty
      if hasWatchers {
        // A watcher that starts ahead of here must not be told to be here.
        guard stream.laggingCount == 0 || mutant(.progressWhileLagging),
          stream.aheadCount == 0 || mutant(.progressBeforeStart), through >= wanted || mutant(.progressOfUnseenCommit)
        else { continue }
      }
      var answer = WatchResponse()
      answer.header = header(hasWatchers ? max(through, wanted) : wanted)
      answer.watchID = -1
      send(answer, on: stream)
      stream.progressWanted = nil
      progressStreams[id] = nil
    }
  }

  func setNotifyTime(_ stream: WatchStream) {
    // Spreads the streams over time, without a random source that a simulation could not repeat.
    let (address, now_ns) = (stream.answers.address, clock())
    let noise = (now_ns &+ (UInt64(address.slot) << 32 | UInt64(address.stream))) &* 0x9e37_79b9_7f4a_7c15
    let jitter = (noise >> 32) % (options.progress_ms / 10 + 1)
    stream.notify_ns = now_ns + (options.progress_ms + jitter) * 1_000_000
    notifyBy_ns = min(notifyBy_ns, stream.notify_ns)
  }

  /// Tells watchers that asked for it, and were sent nothing since the last time, how far they are.
  func notifyProgress() {
    guard notifyBy_ns != .max else { return }
    let now = clock()
    guard notifyBy_ns <= now else { return }
    defer {
      // With very many streams it is not looked for the next one all the time.
      let next = notifiedStreams.values.map(\.notify_ns).min()
      notifyBy_ns = next.map { max($0, now + UInt64(notifiedStreams.count) * 1_000) } ?? .max
    }
    for stream in notifiedStreams.values where stream.notify_ns <= now {
      setNotifyTime(stream)
      for watcher in stream.watchers.values.filter(\.wantsProgress).inStableOrder() where !isOverBudget(stream) {
        let isQuiet = !watcher.wasSentEvents
        watcher.wasSentEvents = false
        guard isQuiet, watcher.state == .synced || mutant(.notifiesLaggingWatcher), watcher.position <= through else {
          continue
        }
        var answer = WatchResponse()
        answer.header = header(through)
        answer.watchID = watcher.id
        send(answer, on: stream)
      }
    }
  }
}
