// Probes, which serve as ReadIndex, permission check and heartbeat. See `UpstreamRequest.probe`.
import NeedletailMessages

struct Probes {
  struct Probe {
    let call: UpstreamCall
    let sent_ns: UInt64
    /// The reads up to this ticket arrived before the probe was sent.
    let ticket: UInt64
    /// The highest revision that an earlier probe had returned by then. Only a restore makes a later result lower.
    let floor: UInt64
    var revision: UInt64 = 0
    var term: UInt64 = 0
    var succeeded_ns: UInt64 = 0
  }

  private static let inFlightMax = 8
  private static let eventInterval_ns = 10 * ReplicaTime.millisecond
  private static let retry_ns = 100 * ReplicaTime.millisecond
  /// A connection that carries other bytes is not silent, so a probe has a limit of its own.
  private static let timeout_ns = 30 * ReplicaTime.second

  private var inFlight: [Probe] = []
  /// Successful probes whose revisions are not published yet.
  private var unpublished: [Probe] = []
  /// The highest revision that a probe has returned, or that the store had at the start.
  private(set) var confirmed: UInt64
  private var ticket: UInt64 = 0
  private var grantedTicket: UInt64 = 0
  /// A request waits for a probe that has not been sent yet.
  private var isWanted = true
  private var lastSent_ns: UInt64 = 0
  private var pausedUntil_ns: UInt64 = 0
  /// When the first of the latest consecutive failures came.
  private var failingSince_ns: UInt64?
  /// Until then, probes are `UpstreamRequest.costlyProbe`, one at a time.
  private var costlyUntil_ns: UInt64 = 0
  /// The duration and the end of the last successful probe.
  private(set) var roundTrip_ns: UInt64 = 0
  private(set) var succeeded_ns: UInt64 = 0

  init(confirmed: UInt64) { self.confirmed = confirmed }

  var isAnyInFlight: Bool { !inFlight.isEmpty }
  var timeout_ns: UInt64? { inFlight.first.map { $0.sent_ns + Self.timeout_ns } }
  /// Since when a successful response has been due.
  var waitingSince_ns: UInt64? { earlier(inFlight.first?.sent_ns, failingSince_ns) }

  /// Whether no probe has succeeded for so long that the upstream may have been restored. The allowance for the round trip
  /// is bounded, because the last probe may have waited through an earlier outage.
  func hasOutage(until_ns now_ns: UInt64) -> Bool {
    now_ns > succeeded_ns + ReplicaTime.outage + min(roundTrip_ns, ReplicaTime.second)
  }

  func uses(_ connection: UpstreamConnectionID) -> Bool { inFlight.contains { $0.call.connection == connection } }

  mutating func want() { isWanted = true }

  mutating func want(at_ns: UInt64) { (isWanted, pausedUntil_ns) = (true, max(pausedUntil_ns, at_ns)) }

  mutating func want(forReads ticket: UInt64) { (self.ticket, isWanted) = (ticket, true) }

  /// When the next probe is due. Probes for events leave half of the slots to requests.
  func due_ns(eventsWait: Bool) -> UInt64? {
    guard inFlight.count < (lastSent_ns < costlyUntil_ns ? 1 : Self.inFlightMax) else { return nil }
    if isWanted { return pausedUntil_ns }
    if eventsWait, inFlight.count < Self.inFlightMax / 2 { return lastSent_ns + Self.eventInterval_ns }
    return inFlight.isEmpty ? lastSent_ns + ReplicaTime.second : nil
  }

  mutating func send(on connection: UpstreamConnectionID, now_ns: UInt64, _ effects: inout ReplicaEffects) {
    inFlight.append(sendUntracked(on: connection, now_ns: now_ns, &effects))
    (isWanted, lastSent_ns) = (false, now_ns)
  }

  /// The caller awaits the response, which serves no read.
  func sendUntracked(on connection: UpstreamConnectionID, now_ns: UInt64, _ effects: inout ReplicaEffects) -> Probe {
    let (rpc, request) =
      now_ns < costlyUntil_ns ? (RPC.range, UpstreamRequest.costlyProbe) : (.txn, UpstreamRequest.probe)
    let call = effects.send(.probe, rpc, request, on: connection)
    return Probe(call: call, sent_ns: now_ns, ticket: ticket, floor: confirmed)
  }

  mutating func take(_ call: UpstreamCall) -> Probe? { inFlight.remove { $0.call == call }.first }

  mutating func succeeded(_ probe: Probe, now_ns: UInt64, _ effects: inout ReplicaEffects) {
    var probe = probe
    probe.succeeded_ns = now_ns
    if probe.ticket > grantedTicket {
      effects.append(.record(.readIndexWait(ns: now_ns - probe.sent_ns)))
      effects.append(.record(.readsConfirmed(ticket: probe.ticket, at_ns: now_ns)))
    }
    (confirmed, failingSince_ns, roundTrip_ns) = (max(confirmed, probe.revision), nil, now_ns - probe.sent_ns)
    succeeded_ns = now_ns
    // During a long base copy, a later probe stands in for an earlier one.
    if unpublished.count >= 1024, let last = unpublished.last {
      guard last.call.number < probe.call.number else { return }
      unpublished.removeLast()
    }
    unpublished.append(probe)
  }

  /// Schedules a retry. Returns false if probes have failed for so long that another endpoint should be tried.
  mutating func failed(now_ns: UInt64) -> Bool {
    let since_ns = failingSince_ns ?? now_ns
    (isWanted, pausedUntil_ns, failingSince_ns) = (true, now_ns + Self.retry_ns, since_ns)
    return now_ns < since_ns + ReplicaTime.silence
  }

  /// Each rejected Txn costs etcd a log entry, so the next is not tried soon. False if a Range has failed too.
  mutating func exceededQuota(now_ns: UInt64) -> Bool {
    guard lastSent_ns >= costlyUntil_ns else { return false }
    (costlyUntil_ns, isWanted) = (now_ns + 30 * ReplicaTime.second, true)
    return true
  }

  mutating func lost(_ connection: UpstreamConnectionID) {
    if !inFlight.remove(where: { $0.call.connection == connection }).isEmpty { isWanted = true }
  }

  /// Also forgets the results that no read has used, because their endpoint may not have passed its `HistoryCheck`.
  mutating func disconnected() {
    (inFlight, unpublished, isWanted, pausedUntil_ns, failingSince_ns) = ([], [], true, 0, nil)
  }

  /// Forgets the results above `revision`, which belong to a history that a restore has ended.
  mutating func rewind(to revision: UInt64) { (confirmed, unpublished) = (revision, []) }

  func hasResult(through revision: UInt64) -> Bool { unpublished.contains { $0.revision <= revision } }

  /// Removes the probes whose revisions are published. Returns the last of them, and its ticket if that is not granted
  /// yet.
  mutating func takePublished(through revision: UInt64, now_ns: UInt64, _ effects: inout ReplicaEffects)
    -> (last: Probe, ticket: UInt64?)?
  {
    let published = unpublished.remove { $0.revision <= revision }
    for probe in published where probe.ticket > grantedTicket {
      effects.append(.record(.readApplyWait(ns: now_ns - probe.succeeded_ns)))
    }
    guard let last = published.max(by: { $0.call.number < $1.call.number }) else { return nil }
    defer { grantedTicket = max(grantedTicket, last.ticket) }
    return (last, last.ticket > grantedTicket ? last.ticket : nil)
  }

  func checkInvariants() {
    precondition(inFlight.count <= Self.inFlightMax && unpublished.count <= 1024 && grantedTicket <= ticket)
    precondition(unpublished.allSatisfy { $0.revision <= confirmed })
  }
}
