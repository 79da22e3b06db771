// Events on their way: to synced watchers as they happen, to lagging ones as they are read.
import NeedletailMVCC
import NeedletailMessages

extension WatchHub {
  // MARK: What happens

  /// Gives a block's changes to those who watch them.
  func take(_ block: EventBlock) {
    guard block.through > through else { return }
    if block.after > through { skip(to: block.after) }
    let before = through
    through = block.through
    ring.append(block, bytesMax: options.ringBytes)
    guard index.count > 0 else { return }
    var gathering = Gathering(bytesMax: options.gatheredBytes)
    block.forEach(after: before) { gathering.take($0, for: &index) }
    // The hub's index holds watchers alone.
    for member in gathering.missedOut {
      let watcher = unsafeDowncast(member, to: Watcher.self)
      guard watcher.state == .synced else { continue }
      if watcher.position < through {
        fallBehind(watcher, at: max(before, watcher.position))
      } else if watcher.group == nil {
        index.insert(watcher)
      }
    }
    gathering.finish { group, run in
      for member in group.members {
        let watcher = unsafeDowncast(member, to: Watcher.self)
        guard watcher.state == .synced else { continue }
        let after = max(before, watcher.position)
        if let stop = send(run, to: watcher, after: after, through: through) { fallBehind(watcher, at: stop) }
      }
    }
  }

  /// Something up to `revision` may have happened that the hub was not told.
  func skip(to revision: UInt64) {
    guard revision > through else { return }
    figures.gaps.wrappingAdd(1, ordering: .relaxed)
    var behind: [Watcher] = []
    index.forEachMember { member in
      let watcher = unsafeDowncast(member, to: Watcher.self)
      guard watcher.state == .synced else { return }
      if watcher.position < revision { behind.append(watcher) }
    }
    let before = through
    through = revision
    ring.removeAll(floor: revision)
    for watcher in behind.inStableOrder() { fallBehind(watcher, at: max(before, watcher.position)) }
  }

  /// Sends the run's events above `after`; everything wanted up to `through` is among them. Where the stream's budget
  /// ends first, the revision up to which everything was sent; else nil.
  func send(_ run: EventRun, to watcher: Watcher, after: UInt64, through: UInt64) -> UInt64? {
    let stream = watcher.stream
    if stream.isClosed { return nil }
    var first = run.first(after: after)
    var position = after
    while first < run.marks.count {
      if isOverBudget(stream) || watcher.mustWait { return position }
      // No more than its budget has left, so that a stream nobody reads costs that and one revision.
      let room = budget(stream) - stream.outstandingBytes
      let end = run.pieceEnd(from: first, bytesMax: min(options.responseBytes, room))
      guard hasRoom(for: run.start(end) - run.start(first)) else {
        crowdOut(stream)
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

  /// `isLast`: nothing of the revision is left to come behind these.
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
      stream.answers, run: run, from: run.start(first), to: run.start(end), events: end - first
    ) { head.encode(to: &$0) }
    count(size, on: stream)
    watcher.wasSentEvents = true
    figures.events.wrappingAdd(UInt64(end - first), ordering: .relaxed)
    figures.pendingEvents.wrappingAdd(end - first, ordering: .relaxed)
  }

  // MARK: Budgets

  /// Whether the stream may be sent nothing now. Then it is paused, and its frontend says when its client has taken some.
  func isOverBudget(_ stream: WatchStream) -> Bool {
    if stream.isPaused { return true }
    if stream.outstandingBytes < budget(stream) { return false }
    stream.answers.pause()
    // Taken between the look and the mark: nobody would tell.
    if stream.outstandingBytes < budget(stream) {
      stream.answers.resume()
      return false
    }
    stream.isPaused = true
    figures.pausedStreams.wrappingAdd(1, ordering: .relaxed)
    return true
  }

  private func budget(_ stream: WatchStream) -> Int { isCrowded ? options.crowdedStreamBytes : options.streamBytes }

  /// All streams together have as much on their way as they may.
  var isCrowded: Bool { outstandingBytes >= options.allStreamsBytes }

  func hasRoom(for size: Int) -> Bool {
    !isCrowded || size <= options.crowdedStreamBytes || outstandingBytes + size <= options.allStreamsBytes / 4 * 5
  }

  func crowdOut(_ stream: WatchStream) {
    stream.answers.pause()
    stream.isPaused = true
    figures.pausedStreams.wrappingAdd(1, ordering: .relaxed)
    if !stream.isCrowdedOut { crowdedOut.append(stream) }
    stream.isCrowdedOut = true
  }

  /// Has those go on that wait for others, once there is room.
  func letIn() {
    guard !isCrowded else { return }
    for stream in crowdedOut {
      stream.isCrowdedOut = false
      if !stream.isClosed, stream.isPaused { goOn(stream) }
    }
    crowdedOut = []
  }

  func drained(_ answers: ResponseStream) {
    guard let stream = streams[ObjectIdentifier(answers)], stream.isPaused,
      stream.outstandingBytes <= max(options.crowdedStreamBytes / 2, options.streamBytes / 32)
    else { return }
    goOn(stream)
  }

  private func goOn(_ stream: WatchStream) {
    stream.isPaused = false
    stream.answers.resume()
    figures.pausedStreams.wrappingSubtract(1, ordering: .relaxed)
    unpark(stream)
  }

  func unpark(_ stream: WatchStream) {
    let parked = stream.parked.values.inStableOrder()
    stream.parked = [:]
    for watcher in parked {
      watcher.state = .queued
      queue.append(watcher)
    }
  }

  // MARK: Lagging watchers

  /// A synced watcher no longer is.
  private func fallBehind(_ watcher: Watcher, at position: UInt64) {
    unsync(watcher)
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
    if watcher.mustWait {
      watcher.park()
    } else {
      watcher.state = .queued
      queue.append(watcher)
    }
  }

  /// What was read of the past.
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
        if watcher.position == after { watcher.place = RevisionPlace(snapshot: snapshot) }
        queueOrPark(watcher)
      case .tooLarge: endTooLarge(member)
      case .part(let next): if takePart(member, next: next) { goOn(watcher, from: watcher.position + 1, &joining) }
      case .read(let reached):
        guard reached > watcher.position, !member.isMissedOut else {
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

  /// Everything up to `reached` was sent.
  private func goOn(_ watcher: Watcher, from reached: UInt64, _ joining: inout [Watcher]) {
    watcher.position = reached
    if ring.bytes(after: reached, upTo: options.joinBytes) { joining.append(watcher) } else { queueOrPark(watcher) }
  }

  /// Brings watchers that lag behind by little up to `through`: from here on they are synced.
  private func join(_ watchers: [Watcher]) {
    guard let start = watchers.map(\.position).min() else { return }
    // Some may not have left it since they fell behind.
    for watcher in watchers { index.remove(watcher) }
    if start < through { bringUp(watchers, from: start) }
    for watcher in watchers where watcher.state == .reading {
      watcher.position = max(watcher.position, through)
      unlag(watcher)
      sync(watcher)
    }
  }

  /// Sends what the ring has for them; whoever can't be sent all of it goes on lagging.
  private func bringUp(_ watchers: [Watcher], from start: UInt64) {
    var lagging = WatchIndex()
    for watcher in watchers { lagging.insert(watcher) }
    var gathering = Gathering(bytesMax: options.gatheredBytes)
    ring.read(after: start, compacted: compactedRevision) { gathering.take($0, for: &lagging) }
    var behind = gathering.missedOut.map { unsafeDowncast($0, to: Watcher.self) }.filter { $0.position < through }
    gathering.finish { group, run in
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
