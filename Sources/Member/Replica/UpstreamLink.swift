// The two connections to one endpoint of the upstream: dialing, login, liveness and backoff.
import NeedletailMessages

struct UpstreamLink {
  enum Phase: Equatable {
    case waiting(until_ns: UInt64)
    case connecting
    case loggingIn(UpstreamCall)
    /// Only probes are sent, until one has shown that the endpoint belongs to the right cluster.
    case verifying
    case open
    /// The endpoint accepts no more calls. Those in flight may finish until then.
    case draining(until_ns: UInt64)
  }

  private let options: ReplicaOptions
  private(set) var phase = Phase.waiting(until_ns: 0)
  private var isNew = false
  private var endpoint = 0
  private var failures: UInt64 = 0
  private var dialed_ns: UInt64 = 0
  private var jitter: UInt64
  /// For each line, when the wait for the next byte began, and how long it may take. Nil while nothing is due.
  private var silences: [(since_ns: UInt64, limit_ns: UInt64)?] = [nil, nil]
  /// Calls up to this number carry an earlier token.
  private var tokenBegin: UInt64 = 0
  /// The last problem that was logged for each endpoint. A retry loop repeats it every 30 s.
  private var logged: [Int: (why: String, at_ns: UInt64)] = [:]

  init(_ options: ReplicaOptions, seed: UInt64) { (self.options, jitter) = (options, seed) }

  var url: String { options.endpoints[endpoint] }
  var isDialed: Bool { if case .waiting = phase { false } else { true } }
  var acceptsProbes: Bool { phase == .verifying || phase == .open }
  var canLogIn: Bool { options.login != nil }

  var nextDeadline_ns: UInt64? {
    let silence = silences.compactMap { $0.map { $0.since_ns + $0.limit_ns } }.min()
    switch phase {
    case .waiting(let until_ns), .draining(let until_ns): return earlier(until_ns, silence)
    default: return silence
    }
  }

  mutating func dialIfDue(now_ns: UInt64, _ effects: inout ReplicaEffects) {
    guard case .waiting(let until_ns) = phase, until_ns <= now_ns else { return }
    (phase, isNew, dialed_ns) = (.connecting, true, now_ns)
    effects.append(.connect(endpoint: endpoint))
  }

  mutating func logIn(_ effects: inout ReplicaEffects) {
    guard let login = options.login else { return phase = .verifying }
    let request = AuthenticateRequest(name: login.name, password: login.password)
    phase = .loggingIn(effects.send(.login, .authenticate, request.encoded()))
  }

  /// Starts a login after `call` was rejected for its token, unless a newer token exists or is on its way.
  mutating func renewToken(after call: UpstreamCall, _ effects: inout ReplicaEffects) {
    if acceptsProbes, call.number > tokenBegin { logIn(&effects) }
  }

  func hasCurrentToken(_ call: UpstreamCall) -> Bool { call.number > tokenBegin }

  /// The token is empty if the upstream has authentication disabled.
  mutating func loggedIn(token: String, _ effects: inout ReplicaEffects) {
    (phase, tokenBegin) = (.verifying, effects.lastCall)
    effects.append(.useToken(token))
  }

  /// Returns false if only the token is new, and not the connection.
  mutating func verified() -> Bool {
    defer { (phase, isNew, logged) = (.open, false, [:]) }
    return isNew
  }

  mutating func drain(now_ns: UInt64) {
    if case .draining = phase { return }
    phase = .draining(until_ns: now_ns + ReplicaTime.second)
  }

  mutating func heard(_ line: UpstreamLine, now_ns: UInt64) { silences[line.rawValue]?.since_ns = now_ns }

  /// Sets how long the line may be silent. Nil if nothing is due.
  mutating func expect(_ line: UpstreamLine, within limit_ns: UInt64?, now_ns: UInt64) {
    let since_ns = silences[line.rawValue]?.since_ns ?? now_ns
    silences[line.rawValue] = limit_ns.map { (since_ns, $0) }
  }

  /// The first line that has been silent for too long.
  func timeout(now_ns: UInt64) -> (line: UpstreamLine, why: String)? {
    for line in UpstreamLine.allCases {
      guard let (since_ns, limit_ns) = silences[line.rawValue], since_ns + limit_ns <= now_ns else { continue }
      return (line, "no response for \(limit_ns / ReplicaTime.second) s")
    }
    return nil
  }

  /// Closes the connections. The next endpoint is tried after a jittered backoff.
  mutating func close(now_ns: UInt64, _ effects: inout ReplicaEffects) {
    failures = now_ns - dialed_ns > 10 * ReplicaTime.second ? 0 : min(failures + 1, 6)
    jitter = jitter &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
    let half_ns = min(ReplicaTime.backoffMax / 2, 25 * ReplicaTime.millisecond << failures)
    phase = .waiting(until_ns: now_ns + half_ns + (jitter >> 32) % half_ns)
    (endpoint, silences) = ((endpoint + 1) % options.endpoints.count, [nil, nil])
    effects.append(.disconnect)
  }

  mutating func shouldLog(_ why: String, now_ns: UInt64) -> Bool {
    if let last = logged[endpoint], last.why == why, now_ns < last.at_ns + 30 * ReplicaTime.second { return false }
    logged[endpoint] = (why, now_ns)
    return true
  }

  func checkInvariants() {
    precondition(options.endpoints.indices.contains(endpoint))
    precondition(isDialed || silences.allSatisfy { $0 == nil })
  }
}
