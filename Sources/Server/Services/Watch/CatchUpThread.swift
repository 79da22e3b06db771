// Reads history for lagging watchers on separate threads, so that neither the apply thread nor the hub's other
// watchers wait. One read serves all watchers that need the same span of history.
import NeedletailBackend
import NeedletailMVCC
import NeedletailSystem

/// A lagging watcher in a catch-up job. Sendable: the hub creates it, the catch-up thread fills it in, and the hub
/// takes it back.
final class CatchUpMember: WatchMember, @unchecked Sendable {
  let watcher: Watcher
  /// The events of the watcher's group. They may include events that this watcher has already received, because other
  /// members of the group lag further.
  var run: EventRun?
  /// Its events exceeded the memory limit, so its position does not advance.
  var isSkipped = false

  init(_ watcher: Watcher) {
    self.watcher = watcher
    super.init(watcher.interest)
  }
}

struct CatchUpJob: Sendable {
  let members: [CatchUpMember]
  /// The lowest position among the members.
  let start: UInt64
  let ring: EventRing
  let compacted: UInt64
  /// Set if the revision after `start` is being read in parts. All members are at this offset in it.
  let place: RevisionCursor?
  let thread: Int
}

struct CatchUpResult: Sendable {
  enum Outcome: Sendable {
    /// All revisions up to `reached` were read.
    case read(reached: UInt64)
    /// The revision that follows `after` must be read in parts. Applies to the members whose position is `after`.
    case large(after: UInt64, PinnedSnapshot)
    /// One part of a large revision. `next` is the offset of the next part, or nil after the last.
    case part(next: UInt32?)
    /// The revision does not fit in one response. Applies to the members that have a run.
    case tooLarge
    /// The start was compacted. The value is the oldest available revision.
    case compacted(UInt64)
    case failed(String)
  }

  let members: [CatchUpMember]
  let outcome: Outcome
  /// The `thread` of the job.
  let thread: Int
}

final class CatchUpThread: WorkerService {
  private let store: Store
  private let options: WatchOptions
  private let figures: WatchMetrics
  private let done: @Sendable (CatchUpResult) -> Void
  enum Message: Sendable {
    case read(CatchUpJob)
    /// Releases the stream on this thread, because freeing thousands of watchers would delay the hub.
    case letGo(WatchStream)
  }

  let worker = Worker<Message>("watch-past", niceness: 5)

  init(
    _ store: Store, options: WatchOptions, figures: WatchMetrics, done: @escaping @Sendable (CatchUpResult) -> Void
  ) {
    self.store = store
    self.options = options
    self.figures = figures
    self.done = done
  }

  func read(_ job: CatchUpJob) { worker.post(.read(job)) }

  func letGo(_ stream: WatchStream) { worker.post(.letGo(stream)) }

  func run() {
    while let messages = worker.next() { turn(messages) }
  }

  func turn(_ messages: [Message]) {
    for case .read(let job) in messages {
      done(CatchUpResult(members: job.members, outcome: read(job), thread: job.thread))
    }
  }

  private func read(_ job: CatchUpJob) -> CatchUpResult.Outcome {
    var index = WatchIndex()
    for member in job.members { index.insert(member) }
    // The first member determined where the read starts, so its group is never skipped.
    let priorityGroup = job.members.first?.group
    var collector = EventCollector(bytesMax: options.collectedBytes, priorityGroup: priorityGroup)
    let outcome = fill(&index, &collector, job)
    for member in collector.skippedMembers { unsafeDowncast(member, to: CatchUpMember.self).isSkipped = true }
    collector.finish { group, run in
      if case .tooLarge = outcome, group !== priorityGroup { return }
      for member in group.members { unsafeDowncast(member, to: CatchUpMember.self).run = run }
    }
    for member in job.members { index.remove(member) }
    return outcome
  }

  private func fill(
    _ index: inout WatchIndex, _ collector: inout EventCollector, _ job: CatchUpJob
  ) -> CatchUpResult.Outcome {
    if let place = job.place { return fill(&index, &collector, job, from: place) }
    if job.start >= job.ring.floor {
      figures.ringReads.wrappingAdd(1, ordering: .relaxed)
      let reached = job.ring.read(
        after: job.start, bytesMax: 2 * options.responseBytes, compacted: job.compacted
      ) { collector.take($0, for: &index) }
      return .read(reached: reached)
    }
    figures.logReads.wrappingAdd(1, ordering: .relaxed)
    let snapshot: PinnedSnapshot
    do { snapshot = PinnedSnapshot(try store.database.makeReader()) } catch {
      return .failed("needletail: watch: \(error)")
    }
    defer { withExtendedLifetime(snapshot) {} }
    let view = snapshot.view
    if store.database.expectsMisses { view.expectMisses() }
    do {
      var window = EventWindow()
      (window.changesMax, window.bytesMax) = (options.changesPerRead, options.responseBytes)
      window.revisionBytesMax = options.revisionBytes
      let wanted = index
      let reached = try store.changes(view, after: job.start, window, wants: wanted.watches) {
        collector.take($0, for: &index)
      }
      let isStuck = reached == job.start && view.word(StoreWord.revision) > reached
      return isStuck ? .large(after: reached, snapshot) : .read(reached: reached)
    } catch .compacted {
      return .compacted(store.oldestEvents(view))
    } catch {
      return .failed(error.message)
    }
  }

  /// Reads the next part of a large revision, or all the rest for watchers that do not accept fragments.
  private func fill(
    _ index: inout WatchIndex, _ collector: inout EventCollector, _ job: CatchUpJob, from place: RevisionCursor
  ) -> CatchUpResult.Outcome {
    let inParts = job.members.first?.watcher.wantsFragments ?? true
    let wanted = index
    do {
      let next = try store.changes(
        place.snapshot.view, of: job.start + 1, from: place.sub, rowsMax: inParts ? EventWindow().rowsMax : .max,
        wants: wanted.watches
      ) { event in
        collector.take(event, for: &index)
        return inParts ? collector.byteCount < options.responseBytes : collector.priorityBytes < options.wholeBytes
      }
      return next == nil || inParts ? .part(next: next) : .tooLarge
    } catch .compacted {
      return .compacted(place.snapshot.view.word(StoreWord.compactedRevision))
    } catch {
      return .failed(error.message)
    }
  }
}
