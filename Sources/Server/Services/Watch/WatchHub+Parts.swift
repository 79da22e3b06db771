// Revisions that are too large to read at once. A watcher that accepts fragments receives one part at a time, as its
// client reads, so a million changes need no more memory than a thousand. Other watchers receive the revision in one
// response, if it fits.
import NeedletailMVCC
import NeedletailMessages

extension WatchHub {
  /// Sends one part of the revision after the watcher's position. True if it was the last part and was sent.
  func takePart(_ member: CatchUpMember, next: UInt32?) -> Bool {
    let watcher = member.watcher
    let stream = watcher.stream
    // A part that cannot be sent now is read again later.
    guard !member.isSkipped, !isOverBudget(stream), !watcher.mustWait else {
      queueOrPark(watcher)
      return false
    }
    guard budget.hasRoom(for: member.run?.bytes.count ?? 0) else {
      pauseForSharedBudget(stream)
      queueOrPark(watcher)
      return false
    }
    send(member.run, isLast: next == nil, to: watcher)
    guard let next else {
      watcher.place = nil
      if stream.fragmented != nil { streams.endFragments(on: stream) }
      return true
    }
    watcher.place?.sub = next
    _ = isOverBudget(stream)
    queueOrPark(watcher)
    return false
  }

  private func send(_ run: EventRun?, isLast: Bool, to watcher: Watcher) {
    let revision = watcher.position + 1
    let stream = watcher.stream
    if let run, watcher.wantsFragments {
      sendFragments(run, 0, run.marks.count, to: watcher, revision: revision, isLast: isLast)
      if !isLast { stream.fragmented = watcher.id }
    } else if let run {
      send(run, 0, run.marks.count, to: watcher, revision: revision, isFragment: false)
    } else if isLast, stream.fragmented != nil {
      // No matching event followed the fragments already sent. An empty response tells the client that the revision is
      // complete.
      var end = WatchResponse()
      end.header = header(revision)
      end.watchID = watcher.id
      send(end, on: stream)
    }
  }

  /// Cancels a watcher whose events do not fit in one response. Watchers of other groups in the same read are requeued.
  func endTooLarge(_ member: CatchUpMember) {
    let watcher = member.watcher
    guard member.run != nil else { return queueOrPark(watcher) }
    let advice = watcher.interest.withPrevious ? "with `fragment`, or without `prev_kv`" : "with `fragment`"
    end(
      watcher,
      "needletail: revision \(watcher.position + 1) has more events for this watch than one response holds "
        + "(\(options.wholeBytes >> 20) MiB): watch from it \(advice)")
  }

  /// Sends the responses and resumes the watchers that waited for a fragmented revision to complete.
  func resumeAfterFragments() {
    for stream in streams.takeUnfragmented() where !stream.isClosed {
      stream.fragmented = nil
      let held = stream.held
      stream.held = []
      for response in held { send(response, on: stream) }
      if !stream.isPaused { unpark(stream) }
    }
  }
}
