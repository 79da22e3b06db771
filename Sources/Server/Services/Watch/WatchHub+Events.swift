// Event delivery: to synced watchers as commits happen, and to lagging watchers as history is read.
import NeedletailMVCC
import NeedletailMessages

extension WatchHub {
  // MARK: New events

  /// Sends a block's changes to the matching watchers.
  func take(_ block: EventBlock) {
    guard block.through > through else { return }
    if block.after > through { skip(to: block.after) }
    let before = through
    synced.advance(to: block.through)
    catchUp.record(block, bytesMax: options.ringBytes)
    guard !synced.isEmpty else { return }
    var collector = EventCollector(bytesMax: options.collectedBytes)
    synced.collect(block, after: before, into: &collector)
    // The hub's index holds only `Watcher` objects.
    for member in collector.skippedMembers {
      let watcher = unsafeDowncast(member, to: Watcher.self)
      guard watcher.state == .synced else { continue }
      if watcher.position < through {
        fallBehind(watcher, at: max(before, watcher.position))
      } else {
        synced.restore(watcher)
      }
    }
    collector.finish { group, run in
      for member in group.members {
        let watcher = unsafeDowncast(member, to: Watcher.self)
        guard watcher.state == .synced else { continue }
        let after = max(before, watcher.position)
        if let stop = send(run, to: watcher, after: after, through: through) { fallBehind(watcher, at: stop) }
      }
    }
  }

  /// Handles a gap: revisions up to `revision` may have changes that the hub did not receive.
  func skip(to revision: UInt64) {
    guard revision > through else { return }
    figures.gaps.wrappingAdd(1, ordering: .relaxed)
    let behind = synced.watchers(below: revision)
    let before = through
    synced.advance(to: revision)
    catchUp.resetRing(floor: revision)
    for watcher in behind.inStableOrder() { fallBehind(watcher, at: max(before, watcher.position)) }
  }

  /// Sends the run's events above `after`. The run must hold all matching events up to `through`. Returns nil if all
  /// were sent, or the last revision that was sent in full if the stream had to pause.
  func send(_ run: EventRun, to watcher: Watcher, after: UInt64, through: UInt64) -> UInt64? {
    let stream = watcher.stream
    if stream.isClosed { return nil }
    var first = run.first(after: after)
    var position = after
    while first < run.marks.count {
      if isOverBudget(stream) || watcher.mustWait { return position }
      // Stay within the remaining budget, so that an unread stream costs at most its budget plus one revision.
      let room = budget.perStream - stream.outstandingBytes
      let end = run.pieceEnd(from: first, bytesMax: min(options.responseBytes, room))
      guard budget.hasRoom(for: run.start(end) - run.start(first)) else {
        pauseForSharedBudget(stream)
        return position
      }
      position = end == run.marks.count ? through : run.marks[end - 1].revision
      if watcher.wantsFragments {
        sendFragments(run, first, end, to: watcher, revision: position)
      } else {
        send(run, first, end, to: watcher, revision: position, isFragment: false)
      }
      first = end
    }
    return nil
  }

  /// `isLast` means that these events complete the revision.
  func sendFragments(
    _ run: EventRun, _ first: Int, _ end: Int, to watcher: Watcher, revision: UInt64, isLast: Bool = true
  ) {
    var first = first
    while first < end {
      var next = first + 1
      let limit = run.start(first) + options.fragmentBytes
      while next < end, run.marks[next].end <= limit { next += 1 }
      send(run, first, next, to: watcher, revision: revision, isFragment: next < end || !isLast)
      first = next
    }
  }

  func send(
    _ run: EventRun, _ first: Int, _ end: Int, to watcher: Watcher, revision: UInt64, isFragment: Bool
  ) {
    var head = WatchResponse()
    head.header = header(revision)
    head.watchID = watcher.id
    head.fragment = isFragment
    let stream = watcher.stream
    let size = delivery(for: stream).add(
      stream.responses, run: run, from: run.start(first), to: run.start(end), events: end - first
    ) { head.encode(to: &$0) }
    budget.charge(size, to: stream)
    watcher.wasSentEvents = true
    figures.events.wrappingAdd(UInt64(end - first), ordering: .relaxed)
    figures.pendingEvents.wrappingAdd(end - first, ordering: .relaxed)
  }

  // MARK: Budgets

  /// Pauses the stream if its budget is used up. The frontend reports when the client has read more.
  func isOverBudget(_ stream: WatchStream) -> Bool {
    if stream.isPaused { return true }
    if stream.outstandingBytes < budget.perStream { return false }
    stream.responses.pause()
    // Check again: a read between the first check and the pause would cause no notification.
    if stream.outstandingBytes < budget.perStream {
      stream.responses.resume()
      return false
    }
    stream.isPaused = true
    figures.pausedStreams.wrappingAdd(1, ordering: .relaxed)
    stream.reportAt_ns = clock() + options.unread_ms * 1_000_000
    nextReport_ns = min(nextReport_ns, stream.reportAt_ns)
    return true
  }

  /// It visits all streams, so it runs at most once a second.
  func reportUnreadStreams() {
    let now_ns = clock()
    guard now_ns >= nextReport_ns else { return }
    nextReport_ns = .max
    for stream in streams.open.values where stream.reportAt_ns != .max {
      if stream.reportAt_ns <= now_ns {
        stream.reportAt_ns = .max
        delivery(for: stream).unreadStreams.append(stream.responses.address)
      }
      nextReport_ns = min(nextReport_ns, max(stream.reportAt_ns, now_ns + 1_000_000_000))
    }
  }

  func pauseForSharedBudget(_ stream: WatchStream) {
    stream.responses.pause()
    stream.isPaused = true
    figures.pausedStreams.wrappingAdd(1, ordering: .relaxed)
    budget.addWaiter(stream)
  }

  /// Resumes the streams that wait for the shared budget, once it has capacity.
  func resumeSharedBudgetWaiters() {
    for stream in budget.takeWaiters() where !stream.isClosed && stream.isPaused { goOn(stream) }
  }

  func drained(_ responses: ResponseStream) {
    guard let stream = streams[responses], stream.isPaused,
      stream.outstandingBytes <= max(options.reducedStreamBytes / 2, options.streamBytes / 32)
    else { return }
    goOn(stream)
  }

  private func goOn(_ stream: WatchStream) {
    (stream.isPaused, stream.reportAt_ns) = (false, .max)
    stream.responses.resume()
    figures.pausedStreams.wrappingSubtract(1, ordering: .relaxed)
    unpark(stream)
  }

  func unpark(_ stream: WatchStream) {
    let parked = stream.parked.values.inStableOrder()
    stream.parked = [:]
    for watcher in parked { catchUp.enqueue(watcher) }
  }

  // MARK: Lagging watchers

  /// Turns a synced watcher into a lagging one.
  private func fallBehind(_ watcher: Watcher, at position: UInt64) {
    synced.remove(watcher)
    watcher.position = position
    lag(watcher)
    queueOrPark(watcher)
  }

  func lag(_ watcher: Watcher) {
    watcher.stream.laggingCount += 1
    figures.slowWatchers.wrappingAdd(1, ordering: .relaxed)
  }

  func unlag(_ watcher: Watcher) {
    watcher.stream.laggingCount -= 1
    figures.slowWatchers.wrappingSubtract(1, ordering: .relaxed)
  }

  func queueOrPark(_ watcher: Watcher) {
    if watcher.mustWait { watcher.park() } else { catchUp.enqueue(watcher) }
  }

  /// Processes the result of a catch-up read.
  func take(_ result: CatchUpResult) {
    var joining: [Watcher] = []
    for member in result.members {
      let watcher = member.watcher
      guard watcher.state == .reading, !watcher.stream.isClosed else { continue }
      switch result.outcome {
      case .compacted(let revision) where watcher.position + 1 < revision: endCompacted(watcher, at: revision)
      case .failed(let reason): end(watcher, reason)
      case .compacted: queueOrPark(watcher)
      case .large(let after, let snapshot):
        if watcher.position == after { watcher.place = RevisionCursor(snapshot: snapshot) }
        queueOrPark(watcher)
      case .tooLarge: endTooLarge(member)
      case .part(let next): if takePart(member, next: next) { goOn(watcher, from: watcher.position + 1, &joining) }
      case .read(let reached):
        guard reached > watcher.position, !member.isSkipped else {
          queueOrPark(watcher)
          continue
        }
        if let run = member.run, let stop = send(run, to: watcher, after: watcher.position, through: reached) {
          watcher.position = stop
          queueOrPark(watcher)
        } else {
          goOn(watcher, from: reached, &joining)
        }
      }
    }
    join(joining)
    deactivateIfIdle()
  }

  /// Advances a watcher that has been sent everything up to `reached`.
  private func goOn(_ watcher: Watcher, from reached: UInt64, _ joining: inout [Watcher]) {
    watcher.position = reached
    if catchUp.ring.bytes(after: reached, upTo: options.joinBytes) {
      joining.append(watcher)
    } else {
      queueOrPark(watcher)
    }
  }

  /// Catches slightly lagging watchers up to `through` and marks them synced.
  private func join(_ watchers: [Watcher]) {
    guard let start = watchers.map(\.position).min() else { return }
    // Removal from the index is deferred, so some may still be in it.
    for watcher in watchers { synced.evict(watcher) }
    if start < through { catchUpFromRing(watchers, from: start) }
    for watcher in watchers where watcher.state == .reading {
      watcher.position = max(watcher.position, through)
      unlag(watcher)
      synced.add(watcher)
    }
  }

  /// Sends the watchers their events from the ring. A watcher that cannot receive all of them keeps lagging.
  private func catchUpFromRing(_ watchers: [Watcher], from start: UInt64) {
    var lagging = WatchIndex()
    for watcher in watchers { lagging.insert(watcher) }
    var collector = EventCollector(bytesMax: options.collectedBytes)
    catchUp.ring.read(after: start, compacted: compactedRevision) { collector.take($0, for: &lagging) }
    var behind = collector.skippedMembers.map { unsafeDowncast($0, to: Watcher.self) }.filter { $0.position < through }
    collector.finish { group, run in
      for member in group.members {
        let watcher = unsafeDowncast(member, to: Watcher.self)
        guard let stop = send(run, to: watcher, after: watcher.position, through: through) else { continue }
        watcher.position = stop
        behind.append(watcher)
      }
    }
    for watcher in watchers { lagging.remove(watcher) }
    for watcher in behind { queueOrPark(watcher) }
  }
}
