// Keeps the store equal to the upstream's: with a watch while that continues the store, and otherwise with a base copy.
import NeedletailMVCC
import NeedletailMessages

struct Replication {
  private enum Phase {
    /// A watch begins after the next probe.
    case idle
    case watching(UpstreamCall, hasResponded: Bool)
    /// The upstream has no events before `handed` + 1. The next probe shows whether it is a replica with a base copy at
    /// `handed`, which has no later revision yet. A new base copy would then change nothing.
    case atUpstreamBase
    /// A base copy begins after the next probe.
    case stale(why: String)
    case copying(BaseCopy)
    case installing(BaseCopy)
  }

  private let options: ReplicaOptions
  private var phase: Phase
  private(set) var backlog: EventBacklog
  /// Only a probe with a higher call number that returns at this time or later ends a phase that waits for one.
  private var resumption: (afterCall: UInt64, at_ns: UInt64) = (0, 0)
  /// Each attempt makes the upstream read all its data, so attempts in quick succession back off.
  private var lastCopy: (begun_ns: UInt64, pause_ns: UInt64)?
  private var isPaused = false
  /// The revision at which the last watch fell silent.
  private var stalledAt: UInt64?
  private var hasReconnected = true
  /// The number of base copies that this process has installed.
  private(set) var copies: UInt64 = 0

  init(_ options: ReplicaOptions, applied: UInt64) {
    (self.options, backlog) = (options, EventBacklog(applied: applied))
    phase = applied == 0 ? .stale(why: "the replica has no data") : .idle
  }

  /// Whether the store may differ from the upstream's, or cannot be continued.
  var needsCopy: Bool { if case .stale = phase { true } else { isCopying } }

  var isCopying: Bool {
    switch phase {
    case .copying, .installing: true
    default: false
    }
  }

  /// The highest revision that readers can see without a further decision of the core.
  var highestRevision: UInt64 { if case .installing(let copy) = phase { copy.revision } else { backlog.handed } }

  /// How long the line for events may be silent. Nil if nothing is due.
  func silenceLimit_ns(confirmed: UInt64) -> UInt64? {
    switch phase {
    case .watching(_, let hasResponded):
      !isPaused && (!hasResponded || confirmed > backlog.received) ? ReplicaTime.silence : nil
    case .copying(let copy): copy.call != nil && !copy.isStoring ? ReplicaTime.pageSilence : nil
    default: nil
    }
  }

  // MARK: Starting

  /// Call for each successful probe. `isRestored`: the store belongs to a history that a restore has ended.
  mutating func probed(
    _ probe: Probes.Probe, confirmed: UInt64, isRestored: Bool, now_ns: UInt64, _ effects: inout ReplicaEffects
  ) {
    guard probe.call.number > resumption.afterCall, now_ns >= resumption.at_ns else { return }
    let behind = confirmed - min(confirmed, backlog.handed)
    let why: String
    switch phase {
    case .idle where isRestored, .atUpstreamBase where isRestored: why = "the upstream was restored"
    case .idle where hasReconnected && behind > options.backlogMax: why = "the replica is \(behind) revisions behind"
    case .idle: return watch(repeating: true, &effects)
    case .atUpstreamBase where behind == 0: return watch(repeating: false, &effects)
    case .atUpstreamBase: why = "the upstream has compacted revision \(backlog.handed)"
    case .stale(let reason): why = reason
    case .watching, .copying, .installing: return
    }
    phase = .stale(why: why)
    if let lastCopy, now_ns < lastCopy.begun_ns + lastCopy.pause_ns { return }
    let isRepeated = lastCopy.map { now_ns < $0.begun_ns + 60 * ReplicaTime.second } ?? false
    lastCopy = (
      now_ns, isRepeated ? min(2 * (lastCopy?.pause_ns ?? 0), 16 * ReplicaTime.second) : ReplicaTime.second / 4
    )
    phase = .copying(BaseCopy(revision: confirmed, pageBytes: options.pageBytes, now_ns: now_ns))
    effects.log(.notice, "taking a base copy of the upstream", ["revision": "\(confirmed)", "why": why])
  }

  private mutating func watch(repeating: Bool, _ effects: inout ReplicaEffects) {
    backlog.beginWatch(repeating: repeating)
    let request = UpstreamRequest.watch(from: backlog.handed + (repeating ? 0 : 1), allKeys: true)
    (phase, hasReconnected) = (.watching(effects.send(.watch, .watch, request), hasResponded: false), false)
  }

  /// Ends the watch or the download, and waits for a new probe.
  private mutating func restart(_ next: Phase, at_ns: UInt64 = 0, _ effects: inout ReplicaEffects) {
    if case .watching(let call, _) = phase { effects.append(.cancel(call)) }
    if case .copying(let copy) = phase, let call = copy.call { effects.append(.cancel(call)) }
    backlog.dropWaiting()
    (phase, resumption) = (next, (effects.lastCall, at_ns))
  }

  /// etcd reads the whole backlog before it sends any of it. If that takes too long, another watch would not help.
  mutating func stalled(_ effects: inout ReplicaEffects) {
    guard case .watching(_, hasResponded: true) = phase else { return }
    if stalledAt == backlog.received { restart(.stale(why: "the watch makes no progress"), &effects) }
    stalledAt = backlog.received
  }

  mutating func disconnected() {
    backlog.dropWaiting()
    (isPaused, hasReconnected) = (false, true)
    switch phase {
    case .watching, .atUpstreamBase: phase = .idle
    case .copying: phase = .stale(why: "the last base copy was interrupted")
    case .idle, .stale, .installing: break
    }
  }

  // MARK: Responses

  func awaits(_ call: UpstreamCall) -> Bool {
    switch phase {
    case .watching(let own, _): own == call
    case .copying(let copy): copy.call == call
    default: false
    }
  }

  /// Takes a response to the awaited call. Returns true if the phase has changed to one that waits for a probe.
  mutating func receive(_ body: [UInt8], now_ns: UInt64, _ effects: inout ReplicaEffects) -> Bool {
    do {
      if case .watching(let call, _) = phase { return try receive(watched: body, call, now_ns: now_ns, &effects) }
      guard case .copying(var copy) = phase else { return false }
      try copy.receive(body, now_ns: now_ns, &effects)
      phase = .copying(copy)
      return false
    } catch {
      restart(.stale(why: error is Divergence ? "\(error)" : "malformed response: \(error)"), &effects)
      return true
    }
  }

  private mutating func receive(
    watched body: [UInt8], _ call: UpstreamCall, now_ns: UInt64, _ effects: inout ReplicaEffects
  ) throws -> Bool {
    let outcome = try WatchOutcome(body)
    if outcome.compactRevision == backlog.handed + 1 {
      restart(.atUpstreamBase, &effects)
    } else if outcome.compactRevision != 0 {
      restart(.stale(why: "the upstream has compacted its history up to revision \(outcome.compactRevision)"), &effects)
    } else if outcome.isCanceled {
      effects.log(.warning, "the upstream has canceled the watch", ["why": outcome.reason])
      restart(.idle, at_ns: now_ns + 200 * ReplicaTime.millisecond, &effects)
    } else {
      guard !outcome.isFragment else { throw Divergence("the watch sent a part of a revision") }
      try backlog.receive(body)
      phase = .watching(call, hasResponded: true)
      return false
    }
    return true
  }

  /// Takes the error of the awaited call. Returns false if the connections must be replaced.
  mutating func failed(_ error: StatusError, _ effects: inout ReplicaEffects) -> Bool {
    guard case .copying(var copy) = phase else {
      guard error.isOversized || error.isAboutToken else { return false }
      restart(error.isOversized ? .stale(why: "a watch response is too large: \(error.message)") : .idle, &effects)
      return true
    }
    if error == .compacted {
      restart(.stale(why: "the upstream compacted revision \(copy.revision) during the last base copy"), &effects)
      return true
    }
    if error.isAboutToken { copy.repeatPage() } else if !error.isOversized || !copy.shrinkPage() { return false }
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
    phase = copy.isComplete ? .installing(copy) : .copying(copy)
    if copy.isComplete { effects.append(.install) }
  }

  mutating func installed(succeeded: Bool, _ effects: inout ReplicaEffects) {
    guard case .installing(let copy) = phase else { return assertionFailure("no install was begun") }
    guard succeeded else { return restart(.stale(why: "the last base copy could not be installed"), &effects) }
    // The revisions since the copy began are no reason for another one.
    (backlog, copies, hasReconnected) = (EventBacklog(applied: copy.revision), copies + 1, false)
    effects.log(.notice, "installed a base copy", ["revision": "\(copy.revision)", "keys": "\(copy.keys)"])
    restart(.idle, &effects)
  }

  mutating func flush(confirmed: UInt64, isOpen: Bool, _ effects: inout ReplicaEffects) {
    backlog.hand(through: mutant(.replicaPublishesUnprobed) ? .max : confirmed, &effects)
    if isOpen, case .copying(var copy) = phase {
      copy.requestPage(&effects)
      phase = .copying(copy)
    }
    var mustPause = false
    if case .watching = phase { mustPause = backlog.unpublishedBytes >= options.unpublishedBytesMax }
    if mustPause != isPaused { effects.append(.pauseEvents(mustPause)) }
    isPaused = mustPause
  }

  func checkInvariants() {
    backlog.checkInvariants()
    precondition(backlog.applied > 0 || needsCopy)
    if case .watching = phase { return }
    precondition(backlog.received == backlog.handed)
  }
}
