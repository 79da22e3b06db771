// The two connections to one endpoint of the upstream: their login, their liveness, and their successors after a GOAWAY.
import NeedletailMessages

struct UpstreamLink {
  enum Phase: Equatable {
    /// A login begins once both connections are open.
    case connecting
    case loggingIn(UpstreamCall)
    /// Only probes are sent, until one has shown that the endpoint belongs to the right cluster.
    case verifying
    case open
  }

  private struct Line {
    var id: UpstreamConnectionID
    /// The connection that this one has replaced. Its calls may still finish.
    var predecessor: UpstreamConnectionID?
    var isConnected = false
    var hasServed = false
    /// A successor carries only probes until one has succeeded, which must happen by this time.
    var probeDue_ns: UInt64?
    /// When the wait for the next byte began, and how long it may take. Nil while nothing is due.
    var silence: (since_ns: UInt64, limit_ns: UInt64)?
  }

  let endpoint: UpstreamEndpoint
  let dialed_ns: UInt64
  private let login: ReplicaOptions.Login?
  private(set) var phase = Phase.connecting
  /// No probe has succeeded yet.
  private(set) var isNew = true
  /// In the order of `UpstreamLine`.
  private var lines: [Line]
  private var token = ""
  /// Calls up to this number carry an earlier token.
  private var tokenBegin: UInt64 = 0

  init(to endpoint: UpstreamEndpoint, _ login: ReplicaOptions.Login?, now_ns: UInt64, _ effects: inout ReplicaEffects) {
    (self.endpoint, dialed_ns, self.login) = (endpoint, now_ns, login)
    lines = UpstreamLine.allCases.map { Line(id: effects.connect($0, to: endpoint)) }
  }

  private subscript(line: UpstreamLine) -> Line {
    get { lines[line.rawValue] }
    _modify { yield &lines[line.rawValue] }
  }

  var connections: [UpstreamConnectionID] { lines.map(\.id) }
  var acceptsProbes: Bool { (phase == .verifying || phase == .open) && self[.calls].isConnected }

  func connection(_ line: UpstreamLine) -> UpstreamConnectionID { self[line].id }

  func owns(_ id: UpstreamConnectionID) -> Bool { self[id.line].id == id }

  /// Nil unless the line accepts all calls.
  func openConnection(_ line: UpstreamLine) -> UpstreamConnectionID? {
    phase == .open && self[line].isConnected && self[line].probeDue_ns == nil ? self[line].id : nil
  }

  /// The connection for events, if it is a successor that waits for a probe.
  var unprobedEvents: UpstreamConnectionID? {
    self[.events].isConnected && self[.events].probeDue_ns != nil ? self[.events].id : nil
  }

  var nextDeadline_ns: UInt64? {
    lines.reduce(nil) { earlier($0, earlier($1.probeDue_ns, $1.silence.map { $0.since_ns + $0.limit_ns })) }
  }

  // MARK: Logins

  mutating func connected(_ id: UpstreamConnectionID, _ effects: inout ReplicaEffects) {
    self[id.line].isConnected = true
    if !token.isEmpty { effects.append(.useToken(id, token)) }
  }

  mutating func logInIfDue(_ effects: inout ReplicaEffects) {
    guard phase == .connecting, lines.allSatisfy(\.isConnected) else { return }
    guard let login else { return phase = .verifying }
    let request = AuthenticateRequest(name: login.name, password: login.password)
    phase = .loggingIn(effects.send(.login, .authenticate, request.encoded(), on: self[.calls].id))
  }

  /// Takes the result of a login. Throws if the link is unusable.
  mutating func loggedIn(
    _ call: UpstreamCall, _ result: Result<[UInt8], StatusError>, _ effects: inout ReplicaEffects
  ) throws(StatusError) {
    guard phase == .loggingIn(call) else { return }
    switch result {
    case .failure(.notProcessed) where !isNew: return phase = .connecting
    case .failure(.authenticationNotEnabled): token = ""
    case .failure(let error): throw error
    case .success(let body):
      guard let response = body.withUnsafeBytes({ try? AuthenticateResponse($0) }) else { throw .malformedResponse }
      token = response.token
    }
    (phase, tokenBegin) = (.verifying, effects.lastCall)
    for line in lines where line.isConnected { effects.append(.useToken(line.id, token)) }
  }

  /// Schedules a login after `call` was rejected for its token, unless a newer token exists or is on its way.
  mutating func renewToken(after call: UpstreamCall) {
    if phase == .verifying || phase == .open, hasCurrentToken(call) { phase = .connecting }
  }

  func hasCurrentToken(_ call: UpstreamCall) -> Bool { call.number > tokenBegin }

  /// Call for each successful probe. Returns true for the link's first.
  mutating func passed(_ probe: UpstreamCall) -> Bool {
    if owns(probe.connection) { self[probe.connection.line].probeDue_ns = nil }
    guard phase == .verifying, hasCurrentToken(probe) else { return false }
    defer { (phase, isNew) = (.open, false) }
    return isNew
  }

  // MARK: GOAWAY

  /// A successor's own probe does not count before a watch, which could otherwise be replaced without end.
  mutating func served(_ call: UpstreamCall, isCopying: Bool) {
    guard owns(call.connection), call.kind != .probe || call.connection.line == .calls || isCopying else { return }
    self[call.connection.line].hasServed = true
  }

  func hasServed(_ line: UpstreamLine) -> Bool { self[line].hasServed }

  /// Dials a successor. False if the connection has been of no use, so that another attempt needs a pause.
  mutating func replace(_ id: UpstreamConnectionID, now_ns: UInt64, _ effects: inout ReplicaEffects) -> Bool {
    guard self[id.line].hasServed else { return false }
    let due_ns = now_ns + (mutant(.replicaAwaitsSuccessor) ? 60 : 1) * ReplicaTime.succession
    self[id.line] = Line(id: effects.connect(id.line, to: endpoint), predecessor: id, probeDue_ns: due_ns)
    return true
  }

  func awaitsLogin(on id: UpstreamConnectionID) -> Bool {
    if case .loggingIn(let call) = phase { call.connection == id } else { false }
  }

  /// Call when a replaced connection has closed.
  mutating func lost(_ id: UpstreamConnectionID) { if awaitsLogin(on: id) { phase = .connecting } }

  // MARK: Liveness

  mutating func heard(_ id: UpstreamConnectionID, now_ns: UInt64) {
    if owns(id) || self[id.line].predecessor == id { self[id.line].silence?.since_ns = now_ns }
  }

  /// Sets how long the line may be silent. Nil if nothing is due.
  mutating func expect(_ line: UpstreamLine, within limit_ns: UInt64?, now_ns: UInt64) {
    let since_ns = silentSince_ns(line) ?? now_ns
    self[line].silence = limit_ns.map { (since_ns, $0) }
  }

  func silentSince_ns(_ line: UpstreamLine) -> UInt64? { self[line].silence?.since_ns }

  /// The first connection that has exceeded a time limit.
  func timeout(now_ns: UInt64) -> (connection: UpstreamConnectionID, why: String)? {
    for line in lines {
      if let (since_ns, limit_ns) = line.silence, since_ns + limit_ns <= now_ns {
        return (line.id, "no response for \(limit_ns / ReplicaTime.second) s")
      }
      if let due_ns = line.probeDue_ns, due_ns <= now_ns { return (line.id, "the endpoint is closing its connections") }
    }
    return nil
  }
}

extension StatusError {
  static let malformedResponse = StatusError(.internal, "malformed response")
}
