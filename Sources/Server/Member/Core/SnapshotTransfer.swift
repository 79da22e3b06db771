// Fetches and installs a peer's snapshot, for a member that is too far behind for the leader's log or has lost its database. A
// lagging member keeps serving its old store meanwhile, and Raft pauses only for the install.
import NeedletailRaft

struct SnapshotTransfer {
  private enum Phase: Equatable {
    /// No offer is accepted before that time.
    case idle(until_ns: UInt64)
    case fetching
    case verifying
    case installing(index: UInt64)
  }

  private let options: ConsensusOptions
  private var phase = Phase.idle(until_ns: 0)
  private var id = TransferID(rawValue: 0)
  private var source = Node.none
  /// The connection of the requests in flight.
  private var connection: ConnectionID?
  private var download: SnapshotDownload?
  private var unwrittenChunks = 0
  /// When the last chunk arrived.
  private var progress_ns: UInt64 = 0
  /// The number of consecutive local failures.
  private var failures = 0

  init(_ options: ConsensusOptions) { self.options = options }

  var isIdle: Bool { if case .idle = phase { true } else { false } }
  var isFetching: Bool { phase == .fetching }
  /// When the download times out. A pause after a rejection needs no timer, because Raft's next tick starts a turn.
  var nextDeadline_ns: UInt64? { isFetching ? stalled_ns : nil }

  private var stalled_ns: UInt64 { progress_ns + 2 * options.requestTimeout_ns }

  /// Whether the response is to a snapshot request. Their numbers have the top bit set, unlike those of forwarded
  /// requests, and differ between attempts.
  static func isOwn(_ response: PeerResponse) -> Bool { response.number >> 63 == 1 }

  // MARK: Fetching

  mutating func offered(by peer: NodeID, now_ns: UInt64, _ effects: inout Effects) {
    switch phase {
    case .idle(let until_ns): guard now_ns >= until_ns else { return }
    case .fetching:
      // Switch to `peer` only if the current source has sent no chunk for an election timeout.
      guard peer != source, now_ns >= progress_ns + options.election_ns else { return }
      end(now_ns: now_ns, &effects)
    case .verifying, .installing: return
    }
    id.rawValue += 1
    (phase, source, connection, unwrittenChunks, progress_ns) = (.fetching, peer, nil, 0, now_ns)
    download = SnapshotDownload(options, lastNumber: 1 << 63 | id.rawValue << 32)
    effects.append(.record(.receivingSnapshot(from: peer, true)))
    effects.log(.info, "fetching a snapshot from a peer", ["remote-peer-id": hex(peer)])
  }

  /// A rescue needs no leader. It tries the peers in turn, and stays with one while that is connected.
  mutating func fetch(fromOneOf peers: [NodeID], now_ns: UInt64, _ effects: inout Effects) {
    guard isIdle || !peers.contains(source), let next = peers.filter({ $0 > source }).min() ?? peers.min() else {
      return
    }
    offered(by: next, now_ns: now_ns, &effects)
  }

  mutating func request(now_ns: UInt64, _ effects: inout Effects, route: (NodeID) -> ConnectionID?) {
    guard now_ns < stalled_ns else { return abort("no progress", now_ns, &effects) }
    let current = route(source)
    if current != connection { download?.repeatInFlight() }
    connection = current
    guard let connection else { return }
    // Unwritten chunks count against the window's limit, so that a slow disk holds back requests as a slow link does.
    while let inFlight = download?.requestsInFlight, inFlight + unwrittenChunks < SnapshotDownload.windowMax,
      let request = download?.next(now_ns: now_ns)
    {
      effects.send(.request(request), on: connection)
    }
  }

  mutating func receive(_ response: PeerResponse, now_ns: UInt64, _ effects: inout Effects) {
    switch download?.receive(response, now_ns: now_ns) {
    case .chunk(let chunk):
      (progress_ns, unwrittenChunks) = (now_ns, unwrittenChunks + 1)
      effects.append(.storage(.writeChunk(id, chunk)))
    case .failed(let why): return abort(why, now_ns, &effects)
    case .rejected, .ignored, nil: return
    }
    guard download?.isComplete == true else { return }
    releaseSource(&effects)
    phase = .verifying
    effects.append(.storage(.verify(id)))
  }

  mutating func chunkWritten(_ transfer: TransferID, failure: String?, now_ns: UInt64, _ effects: inout Effects) {
    guard transfer == id, phase == .fetching || phase == .verifying else { return }
    unwrittenChunks -= 1
    guard let failure else { return }
    effects.log(.error, "cannot save a peer's snapshot", ["why": failure])
    end(hasFailed: true, now_ns: now_ns, &effects)
  }

  // MARK: Installing

  mutating func verified(
    _ transfer: TransferID, _ result: Result<EntryID, PeerError>, _ node: RaftNode, now_ns: UInt64,
    _ effects: inout Effects
  ) {
    guard transfer == id, phase == .verifying else { return }
    switch result {
    case .failure(let error):
      effects.log(.error, "cannot read a peer's snapshot", ["why": error.description])
      end(now_ns: now_ns, &effects)
    case .success(let last):
      effects.log(.info, "fetched a snapshot", ["index": last.index])
      if let why = node.objection(toRescueWith: last) { return abort(why, now_ns, &effects) }
      guard node.beginInstall(of: last.index) else { return end(now_ns: now_ns, &effects) }
      phase = .installing(index: last.index)
      effects.append(.storage(.install))
    }
  }

  mutating func installed(applied: UInt64, now_ns: UInt64, _ effects: inout Effects) {
    guard case .installing(let index) = phase else { return assertionFailure("no install was begun") }
    end(hasFailed: applied < index, now_ns: now_ns, &effects)
  }

  // MARK: Ending a transfer

  private mutating func abort(_ why: String, _ now_ns: UInt64, _ effects: inout Effects) {
    effects.log(.warning, "failed to fetch a peer's snapshot", ["remote-peer-id": hex(source), "why": why])
    end(now_ns: now_ns, &effects)
  }

  /// `hasFailed` marks a local failure, such as a full disk, and increases the backoff. The next attempt is likely to
  /// fail too, and each makes the source read its whole store.
  private mutating func end(hasFailed: Bool = false, now_ns: UInt64, _ effects: inout Effects) {
    releaseSource(&effects)
    effects.append(.storage(.discard))
    failures = hasFailed ? min(failures + 1, 5) : 0
    phase = .idle(until_ns: now_ns + min(2 << UInt64(failures), 60) * options.second_ns)
  }

  private mutating func releaseSource(_ effects: inout Effects) {
    if let request = download?.release(), let connection { effects.send(.request(request), on: connection) }
    if download != nil { effects.append(.record(.receivingSnapshot(from: source, false))) }
    download = nil
  }

  /// Ends a download at shutdown. An install in progress is left alone, and deletes the snapshot file itself.
  mutating func stop(now_ns: UInt64, _ effects: inout Effects) {
    if phase == .fetching || phase == .verifying { end(now_ns: now_ns, &effects) }
  }

  func checkInvariants() {
    precondition((download != nil) == isFetching)
    precondition((0...SnapshotDownload.windowMax).contains(unwrittenChunks))
    download?.checkInvariants()
  }
}
