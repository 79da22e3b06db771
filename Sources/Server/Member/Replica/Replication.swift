// Keeps the store equal to the upstream's: with a watch while that continues the store, and otherwise with a base copy.
import NeedletailMVCC
import NeedletailMessages

struct Replication {
  /// What the core must do after a response.
  enum Outcome {
    case continues
    case needsProbe
    case mismatch(HistoryMismatch)
  }

  private enum Phase {
    /// A watch begins after the next probe.
    case idle
    case watching(UpstreamWatch)
    /// Neither side has events before `handed` + 1. The next probe shows whether the upstream is a replica with a base
    /// copy at `handed`, which has no later revision yet. A new base copy would then change nothing.
    case atUpstreamBase
    /// A base copy begins after the next probe.
    case stale(why: String)
    /// Reads the upstream's keys, to store them or to compare them: see `BaseCopy.nextWatch`.
    case copying(BaseCopy)
    /// `isObsolete`: a restore was noticed after the copy had been read.
    case installing(BaseCopy, isObsolete: Bool)
  }

  private static let restored = Phase.stale(why: "the upstream was restored")
  private static let cancellationPause_ns = 200 * ReplicaTime.millisecond

  private let options: ReplicaOptions
  private var phase: Phase
  private(set) var backlog: EventBacklog
  /// Only a probe with a higher call number that returns at this time or later ends a phase that waits for one.
  private var resumption: (afterCall: UInt64, at_ns: UInt64) = (0, 0)
  /// Each attempt makes the upstream read all its data, so attempts in quick succession back off.
  private var lastCopy: (begun_ns: UInt64, pause_ns: UInt64)?
  private var paused: UpstreamConnectionID?
  private var setbacks = WatchSetbacks()
  private var hasReconnected = true
  /// Since the last comparison, there has been an outage, or a compaction has removed the events that could show a restore.
  private var mayBeRestored = true
  /// The upstream's compacted revision, if a watch since the last base copy was canceled with it.
  private var upstreamCompacted: UInt64 = 0
  /// The number of base copies that this process has installed.
  private(set) var copies: UInt64 = 0

  init(_ options: ReplicaOptions, applied: UInt64, _ history: RecentHistory, isRestored: Bool) {
    (self.options, backlog) = (options, EventBacklog(applied: applied, history))
    phase = applied == 0 ? .stale(why: "the replica has no data") : isRestored ? Self.restored : .idle
  }

  /// Whether the store may differ from the upstream's, or cannot be continued.
  var needsCopy: Bool { if case .stale = phase { true } else { isCopying } }

  var isCopying: Bool {
    switch phase {
    case .copying(let copy): copy.nextWatch == nil
    case .installing: true
    default: false
    }
  }

  private var isComparingData: Bool { if case .copying(let copy) = phase { copy.nextWatch != nil } else { false } }
  var isReadingKeys: Bool { isCopying || isComparingData }

  /// Whether a watch is open that has shown that the upstream has the store's history.
  var isCompared: Bool {
    guard case .watching(let watch) = phase else { return mutant(.replicaTrustsWithoutWatch) && !needsCopy }
    return watch.check.hasPassed || mutant(.replicaTrustsBeforeComparison)
  }

  var resumption_ns: UInt64 { resumption.at_ns }

  /// The highest revision that readers can see without a further decision of the core.
  var highestRevision: UInt64 { if case .installing(let copy, _) = phase { copy.revision } else { backlog.handed } }

  /// The watch, or the base copy's request.
  var awaited: UpstreamCall? {
    switch phase {
    case .watching(let watch): watch.call
    case .copying(let copy): copy.awaited
    default: nil
    }
  }

  /// How long the line for events may be silent. Nil if nothing is due.
  func silenceLimit_ns(confirmed: UInt64) -> UInt64? {
    switch phase {
    case .watching(let watch):
      let isDue = watch.memberRevision == nil || !watch.check.hasPassed || confirmed > backlog.received
      return isDue && paused == nil ? ReplicaTime.silence : nil
    case .copying(let copy) where copy.awaited != nil:
      return copy.step == .paging ? ReplicaTime.pageSilence : ReplicaTime.silence
    default: return nil
    }
  }

  /// Whether a silent watch suggests a frozen member, or a proxy that has dropped the rest of the backlog. If a failover
  /// at this revision has not helped, it does not.
  func expectsPromptEvents(confirmed: UInt64) -> Bool {
    guard case .watching(let watch) = phase, setbacks.failedOverAt != backlog.handed else { return false }
    return watch.expectsPromptEvents(after: backlog.received, confirmed: confirmed)
  }

  /// The comparison for a new watch. Nil if the store cannot be continued.
  func makeCheck(compacted: UInt64) -> HistoryCheck? {
    guard !needsCopy, compacted <= backlog.handed else { return nil }
    return HistoryCheck(backlog.history, last: backlog.handed, compacted: compacted)
  }

  // MARK: Starting

  /// Call for each successful probe while `connection` is open for events. `compacted` is the store's.
  mutating func probed(
    _ probe: Probes.Probe, confirmed: UInt64, compacted: UInt64, on connection: UpstreamConnectionID, now_ns: UInt64,
    _ effects: inout ReplicaEffects
  ) {
    guard probe.call.number > resumption.afterCall, now_ns >= resumption.at_ns else { return }
    let behind = confirmed - min(confirmed, backlog.handed)
    let why: String
    switch phase {
    case .idle where hasReconnected && behind > options.backlogMax: why = "the replica is \(behind) revisions behind"
    case .idle:
      let check = HistoryCheck(backlog.history, last: backlog.handed, compacted: max(compacted, upstreamCompacted))
      return watch(check, confirmed: confirmed, on: connection, now_ns: now_ns, &effects)
    case .atUpstreamBase where behind == 0:
      return watch(HistoryCheck(after: backlog.handed), confirmed: confirmed, on: connection, now_ns: now_ns, &effects)
    case .atUpstreamBase: why = "the upstream has compacted revision \(backlog.handed)"
    case .stale(let reason): why = reason
    case .watching, .copying, .installing: return
    }
    phase = .stale(why: why)
    if let lastCopy, now_ns < lastCopy.begun_ns + lastCopy.pause_ns { return }
    beginCopy(probed: confirmed, why: why, now_ns: now_ns, &effects)
  }

  /// Only the first attempt at the first copy is older than its probe. A later copy must not continue watches whose
  /// history has ended, and a retry must not lose another race with a compaction.
  private mutating func beginCopy(probed: UInt64, why: String, now_ns: UInt64, _ effects: inout ReplicaEffects) {
    let history = backlog.applied == 0 && lastCopy == nil ? options.firstHistory : 0
    let isRepeated = lastCopy.map { now_ns < $0.begun_ns + 60 * ReplicaTime.second } ?? false
    lastCopy = (
      now_ns, isRepeated ? min(2 * (lastCopy?.pause_ns ?? 0), 16 * ReplicaTime.second) : ReplicaTime.second / 4
    )
    let copy = BaseCopy(probed: probed, history: history, pageBytes: options.pageBytes, now_ns: now_ns)
    (phase, mayBeRestored) = (.copying(copy), false)
    effects.log(.notice, "taking a base copy of the upstream", ["revision": copy.revision, "why": why])
  }

  /// A check that has passed already has no events to compare. After an outage, the data is then compared first.
  private mutating func watch(
    _ check: HistoryCheck, confirmed: UInt64, on connection: UpstreamConnectionID, now_ns: UInt64,
    _ effects: inout ReplicaEffects
  ) {
    if check.hasPassed, mayBeRestored, backlog.handed > Store.firstRevision, !mutant(.replicaTrustsUncomparedData) {
      phase = .copying(BaseCopy(comparing: backlog.handed, then: check, pageBytes: options.pageBytes, now_ns: now_ns))
      return effects.log(.info, "comparing all keys with the upstream's", ["revision": backlog.handed])
    }
    let call = effects.send(.watch, .watch, check.request, on: connection)
    phase = .watching(UpstreamWatch(call: call, check: check, begun_ns: now_ns, hasBacklog: confirmed > backlog.handed))
    hasReconnected = false
  }

  // MARK: Stopping

  /// Ends the watch or the download, and waits for a new probe.
  private mutating func restart(_ next: Phase, at_ns: UInt64 = 0, _ effects: inout ReplicaEffects) {
    if let awaited { effects.append(.cancel(awaited)) }
    backlog.dropWaiting()
    (phase, resumption) = (next, (effects.lastCall, at_ns))
  }

  /// Call when the upstream has shown another history.
  mutating func requireCopy(_ effects: inout ReplicaEffects) {
    guard case .installing(let copy, _) = phase else { return restart(Self.restored, &effects) }
    phase = .installing(copy, isObsolete: true)
  }

  /// etcd reads the whole backlog before it sends any of it. If that takes too long, another watch would not help. It
  /// would if the member only lags.
  mutating func stalled(_ effects: inout ReplicaEffects) {
    guard case .watching(let watch) = phase,
      watch.memberRevision ?? 0 >= backlog.received + (watch.check.hasPassed ? 1 : 0)
    else { return }
    if setbacks.stalledAt == backlog.received { restart(.stale(why: "the watch makes no progress"), &effects) }
    setbacks.stalledAt = backlog.received
  }

  /// The connection for events gets a successor. A page in flight may finish, but a watch would never.
  mutating func drain(_ effects: inout ReplicaEffects) { if case .watching = phase { restart(.idle, &effects) } }

  /// Call after an outage. Returns true if a watch has survived it, and will start again. One that has sent
  /// nothing of its backlog stays, because reading that may have caused the outage. So may reading all keys.
  mutating func compareAgain(_ effects: inout ReplicaEffects) -> Bool {
    if case .copying = phase { return false }
    mayBeRestored = true
    guard case .watching(let watch) = phase, watch.check.hasPassed,
      watch.check.next > watch.check.start || !watch.hasBacklog, !mutant(.replicaTrustsWatchAfterOutage)
    else { return false }
    restart(.idle, &effects)
    return true
  }

  /// Call when a replaced connection has closed.
  mutating func lost(_ connection: UpstreamConnectionID) {
    guard case .copying(var copy) = phase, copy.awaited?.connection == connection else { return }
    copy.repeatRequest()
    phase = .copying(copy)
  }

  mutating func disconnected(isFailover: Bool) {
    backlog.dropWaiting()
    (paused, hasReconnected) = (nil, true)
    if isFailover { setbacks.failedOverAt = backlog.handed }
    switch phase {
    case .watching, .atUpstreamBase: phase = .idle
    case .copying: phase = isComparingData ? .idle : .stale(why: "the last base copy was interrupted")
    case .idle, .stale, .installing: break
    }
  }

  // MARK: Responses

  /// Takes a response to the awaited call. `revision` is that of its header. See `Probes.hasOutage`.
  mutating func receive(
    _ body: [UInt8], revision: UInt64, confirmed: UInt64, hasOutage: Bool, now_ns: UInt64,
    _ effects: inout ReplicaEffects
  ) -> Outcome {
    do {
      if case .watching(var watch) = phase {
        // These events may follow a restore, and a probe from before the outage would let them pass without another.
        let followsOutage = hasOutage && now_ns > watch.heard_ns + ReplicaTime.outage && confirmed > backlog.received
        if followsOutage, compareAgain(&effects) { return .needsProbe }
        (watch.memberRevision, watch.heard_ns) = (revision, now_ns)
        return try receive(watched: body, watch, confirmed: confirmed, now_ns: now_ns, &effects)
      }
      guard case .copying(var copy) = phase else { return .continues }
      try copy.receive(body, now_ns: now_ns, &effects)
      phase = .copying(copy)
      return .continues
    } catch let mismatch as HistoryMismatch {
      return .mismatch(mismatch)
    } catch {
      restart(.stale(why: error is Divergence ? "\(error)" : "malformed response: \(error)"), &effects)
      return .needsProbe
    }
  }

  private mutating func receive(
    watched body: [UInt8], _ watch: UpstreamWatch, confirmed: UInt64, now_ns: UInt64, _ effects: inout ReplicaEffects
  ) throws -> Outcome {
    let outcome = try WatchOutcome(body)
    if outcome.compactRevision != 0 {
      // etcd's gRPC proxy passes on the cancellation of another client's watch, if it has merged the two. Until all its
      // clients have left that watch, it attaches new ones to it.
      let isForeign =
        outcome.compactRevision < watch.check.next && watch.check.hasAdvanced
        && !mutant(.replicaObeysForeignCancellation)
      if isForeign { backlog.hand(through: confirmed, &effects) }
      let next = phase(afterCompactionAt: outcome.compactRevision, next: isForeign ? 0 : watch.check.next)
      restart(next, at_ns: isForeign ? now_ns + Self.cancellationPause_ns : 0, &effects)
    } else if outcome.isCanceled {
      effects.log(.warning, "the upstream has canceled the watch", ["why": outcome.reason])
      restart(.idle, at_ns: now_ns + Self.cancellationPause_ns, &effects)
    } else {
      guard !outcome.isFragment else { throw Divergence("the watch sent a part of a revision") }
      return try receive(events: body, watch, confirmed: confirmed, now_ns: now_ns, &effects)
    }
    return .needsProbe
  }

  /// etcd's gRPC proxy merges a watch with a current one after its first events, and drops the rest of its backlog. The
  /// next watch is compared like any other, because a restore can cause a gap too.
  private mutating func receive(
    events body: [UInt8], _ watch: UpstreamWatch, confirmed: UInt64, now_ns: UInt64, _ effects: inout ReplicaEffects
  ) throws -> Outcome {
    var watch = watch
    let hadPassed = watch.check.hasPassed
    backlog.receive(try watch.check.take(body))
    if watch.check.hasPassed, !hadPassed { mayBeRestored = false }
    if watch.check.hasAdvanced, now_ns < watch.begun_ns + ReplicaTime.patience.lowerBound / 2 { watch.wasPrompt = true }
    phase = .watching(watch)
    guard let skippedTo = watch.check.skippedTo else {
      if backlog.received >= max(confirmed, watch.memberRevision ?? 0) { setbacks.caughtUp() }
      return .continues
    }
    // A restart drops what is not handed, so the next watch would make no progress.
    backlog.hand(through: confirmed, &effects)
    let resumes = setbacks.noteGap(of: skippedTo - watch.check.next, now_ns: now_ns)
    if resumes {
      effects.log(.info, "resuming the watch after a gap", ["expected": watch.check.next, "got": skippedTo])
    }
    restart(resumes ? .idle : .stale(why: "the watch keeps having gaps, and does not catch up"), &effects)
    return .needsProbe
  }

  /// A watch was canceled as compacted while it awaited revision `next`, which is 0 for another client's watch.
  private mutating func phase(afterCompactionAt compacted: UInt64, next: UInt64) -> Phase {
    // No compaction explains this. A replica cancels all watches after a base copy, even at an equal revision.
    guard compacted > next else { return .stale(why: "the upstream has replaced its history") }
    // If only the store has events, the upstream has taken a new base copy, which may follow a restore.
    if compacted == backlog.handed + 1, backlog.history.entries.isEmpty { return .atUpstreamBase }
    guard compacted <= backlog.handed else {
      return .stale(why: "the upstream has compacted its history up to revision \(compacted)")
    }
    (upstreamCompacted, mayBeRestored) = (compacted, mayBeRestored || (next > 0 && compacted == backlog.handed))
    return .idle
  }

  /// Takes the error of the awaited call. Returns false if the connections must be replaced.
  mutating func failed(_ error: StatusError, _ effects: inout ReplicaEffects) -> Bool {
    guard case .copying(var copy) = phase else {
      guard error.isOversized || error.isAboutToken else { return false }
      restart(error.isOversized ? .stale(why: "a watch response is too large: \(error.message)") : .idle, &effects)
      return true
    }
    if error == .compacted {
      guard copy.locateCompaction() else {
        restart(.stale(why: "the upstream compacted revision \(copy.revision) before all its keys were read"), &effects)
        return true
      }
    } else if error.isAboutToken || error == .notProcessed {
      copy.repeatRequest()
    } else if !error.isOversized || !copy.shrinkPage() {
      return false
    }
    phase = .copying(copy)
    return true
  }

  // MARK: The store

  mutating func published(_ revision: UInt64) { backlog.published(revision) }

  mutating func diverged(why: String, _ effects: inout ReplicaEffects) {
    if !needsCopy { restart(.stale(why: why), &effects) }
    backlog = EventBacklog(applied: backlog.applied)
  }

  mutating func pageStored(_ call: UpstreamCall, failure: String?, _ effects: inout ReplicaEffects) {
    guard case .copying(var copy) = phase, copy.call == call else { return }
    if let failure {
      effects.log(.error, "cannot save the base copy", ["why": failure])
      return restart(.stale(why: "the last base copy could not be saved"), &effects)
    }
    copy.pageStored()
    let installs = copy.isComplete && !isComparingData
    phase = installs ? .installing(copy, isObsolete: false) : .copying(copy)
    if installs { effects.append(.install) }
  }

  /// Returns the mismatch if the page differs from the store.
  mutating func pageCompared(_ call: UpstreamCall, isSame: Bool, _ effects: inout ReplicaEffects) -> HistoryMismatch? {
    guard case .copying(let copy) = phase, copy.call == call else { return nil }
    if isSame { pageStored(call, failure: nil, &effects) }
    return isSame ? nil : HistoryMismatch(revision: copy.revision)
  }

  mutating func installed(succeeded: Bool, _ effects: inout ReplicaEffects) {
    guard case .installing(let copy, let isObsolete) = phase else { return assertionFailure("no install was begun") }
    guard succeeded else { return restart(.stale(why: "the last base copy could not be installed"), &effects) }
    // The revisions since the copy began are no reason for another one.
    (backlog, copies, hasReconnected) = (EventBacklog(applied: copy.revision), copies + 1, false)
    upstreamCompacted = 0
    setbacks.installedCopy()
    effects.log(.notice, "installed a base copy", ["revision": copy.revision, "keys": copy.keys])
    restart(isObsolete ? Self.restored : .idle, &effects)
  }

  /// `connection` is nil unless the line for events is open.
  mutating func flush(
    confirmed: UInt64, on connection: UpstreamConnectionID?, now_ns: UInt64, _ effects: inout ReplicaEffects
  ) {
    backlog.hand(through: mutant(.replicaPublishesUnprobed) ? .max : confirmed, &effects)
    if let connection, case .copying(var copy) = phase {
      if copy.isComplete, !copy.isStoring, let check = copy.nextWatch {
        mayBeRestored = false
        watch(check, confirmed: confirmed, on: connection, now_ns: now_ns, &effects)
      } else if copy.nextWatch == nil || backlog.applied == copy.revision {
        copy.request(on: connection, &effects)
        phase = .copying(copy)
      }
    }
    let isFull = backlog.unpublishedBytes >= options.unpublishedBytesMax
    var mustPause: UpstreamConnectionID?
    if case .watching(let watch) = phase, isFull { mustPause = watch.call.connection }
    guard mustPause != paused else { return }
    if let paused { effects.append(.pause(paused, false)) }
    if let mustPause { effects.append(.pause(mustPause, true)) }
    paused = mustPause
  }

  func checkInvariants() {
    backlog.checkInvariants()
    precondition(backlog.applied > 0 || needsCopy)
    if case .watching = phase { return }
    precondition(backlog.received == backlog.handed)
  }
}
