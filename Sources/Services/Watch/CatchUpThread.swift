// Reading the past for watchers that lag behind, on a thread of its own: neither the apply thread nor the hub's other
// watchers wait for it. One reading serves everybody who waits at the same stretch of history.
import NeedletailBackend
import NeedletailMVCC
import NeedletailThreads

/// A lagging watcher, as the reader sees it. Sendable: the hub makes it, the reader fills it, the hub takes it back.
final class CatchUpMember: WatchMember, @unchecked Sendable {
  let watcher: Watcher
  /// Events for the watcher and its like; those up to its position are among them where others need them.
  var run: EventRun?
  /// There was no room for its events: it stays where it was.
  var isMissedOut = false

  init(_ watcher: Watcher) {
    self.watcher = watcher
    super.init(watcher.interest)
  }
}

struct CatchUpJob: Sendable {
  let members: [CatchUpMember]
  /// The lowest position of them.
  let start: UInt64
  let ring: EventRing
  let compacted: UInt64
  /// Where all of them are within the revision behind `start`.
  let place: RevisionPlace?
}

struct CatchUpResult: Sendable {
  enum Outcome: Sendable {
    /// Everything from the start up to here.
    case read(reached: UInt64)
    /// The revision behind `after` is to be read in parts, for those who have come so far.
    case large(after: UInt64, HeldSnapshot)
    /// A part of it; it goes on at `next`, or is over.
    case part(next: UInt32?)
    /// All of it is more than one response holds, for those who have a run.
    case tooLarge
    /// The start is no longer there; this is the oldest revision.
    case compacted(UInt64)
    case failed(String)
  }

  let members: [CatchUpMember]
  let outcome: Outcome
}

final class CatchUpThread: WorkerService {
  private let store: Store
  private let options: WatchOptions
  private let figures: WatchFigures
  private let done: @Sendable (CatchUpResult) -> Void
  enum Message: Sendable {
    case read(CatchUpJob)
    /// To let go of a thousand watchers takes a while.
    case letGo(WatchStream)
  }

  let worker = Worker<Message>("watch-past", niceness: 5)

  init(
    _ store: Store, options: WatchOptions, figures: WatchFigures, done: @escaping @Sendable (CatchUpResult) -> Void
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
    for case .read(let job) in messages { done(CatchUpResult(members: job.members, outcome: read(job))) }
  }

  private func read(_ job: CatchUpJob) -> CatchUpResult.Outcome {
    var index = WatchIndex()
    for member in job.members { index.insert(member) }
    // The first decided where the reading begins, and wants what comes there.
    let favourite = job.members.first?.group
    var gathering = Gathering(bytesMax: options.gatheredBytes, favourite: favourite)
    let outcome = fill(&index, &gathering, job)
    for member in gathering.missedOut { unsafeDowncast(member, to: CatchUpMember.self).isMissedOut = true }
    gathering.finish { group, run in
      if case .tooLarge = outcome, group !== favourite { return }
      for member in group.members { unsafeDowncast(member, to: CatchUpMember.self).run = run }
    }
    for member in job.members { index.remove(member) }
    return outcome
  }

  private func fill(
    _ index: inout WatchIndex, _ gathering: inout Gathering, _ job: CatchUpJob
  ) -> CatchUpResult.Outcome {
    if let place = job.place { return fill(&index, &gathering, job, from: place) }
    if job.start >= job.ring.floor {
      figures.ringReads.wrappingAdd(1, ordering: .relaxed)
      let reached = job.ring.read(
        after: job.start, bytesMax: 2 * options.responseBytes, compacted: job.compacted
      ) { gathering.take($0, for: &index) }
      return .read(reached: reached)
    }
    figures.logReads.wrappingAdd(1, ordering: .relaxed)
    let snapshot: HeldSnapshot
    do { snapshot = HeldSnapshot(try store.database.makeReader()) } catch {
      return .failed("needletail: watch: \(error)")
    }
    defer { withExtendedLifetime(snapshot) {} }
    let view = snapshot.view
    do {
      var window = EventWindow()
      window.bytesMax = options.responseBytes
      window.revisionBytesMax = options.revisionBytes
      let wanted = index
      let reached = try store.changes(view, after: job.start, window, wants: wanted.watches) {
        gathering.take($0, for: &index)
      }
      let isStuck = reached == job.start && view.word(StoreWord.revision) > reached
      return isStuck ? .large(after: reached, snapshot) : .read(reached: reached)
    } catch .compacted {
      return .compacted(view.word(StoreWord.compactedRevision))
    } catch {
      return .failed(error.message)
    }
  }

  /// The next part of a large revision; all that is left of it for those who take no fragments.
  private func fill(
    _ index: inout WatchIndex, _ gathering: inout Gathering, _ job: CatchUpJob, from place: RevisionPlace
  ) -> CatchUpResult.Outcome {
    let inParts = job.members.first?.watcher.wantsFragments ?? true
    let wanted = index
    do {
      let next = try store.changes(
        place.snapshot.view, of: job.start + 1, from: place.sub, rowsMax: inParts ? EventWindow().rowsMax : .max,
        wants: wanted.watches
      ) { event in
        gathering.take(event, for: &index)
        return inParts ? gathering.byteCount < options.responseBytes : gathering.favouriteBytes < options.wholeBytes
      }
      return next == nil || inParts ? .part(next: next) : .tooLarge
    } catch .compacted {
      return .compacted(place.snapshot.view.word(StoreWord.compactedRevision))
    } catch {
      return .failed(error.message)
    }
  }
}
