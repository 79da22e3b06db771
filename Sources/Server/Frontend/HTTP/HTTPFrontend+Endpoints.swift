// The HTTP endpoints /health, /livez, /readyz, /version and /metrics.
import NeedletailTransport

extension HTTPFrontend {
  mutating func page(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ head: HTTPRequestHeader,
    _ responseOptions: HTTPResponseOptions,
    isMetricsOnly: Bool
  ) {
    let path = String(decoding: head.path, as: UTF8.self)
    if path == "/metrics" {
      let gauges = calls.server.store.gauges(calls.view())
      let type = "text/plain; version=0.0.4; charset=utf-8"
      return respond(connection, responseOptions, 200, calls.context.metricsPage(gauges), type: type)
    }
    let parameters = QueryParameters(head.query)
    let isKnown = path == "/health" || HealthCheck.checks(for: path) != nil || (path == "/version" && !isMetricsOnly)
    guard isKnown else { return respond(connection, responseOptions, 404, "404 page not found\n") }
    guard head.method.equals("GET") else {
      return respond(connection, responseOptions, 405, "Method Not Allowed\n", fields: "Allow: GET\r\n")
    }
    let request = EndpointRequest(path: path, parameters: parameters, responseOptions: responseOptions)
    guard request.readsTheNewest, !calls.isOnlyMember, !calls.server.isLeaderless else {
      return respond(&calls, connection, request, calls.server.isLeaderless ? .noLeader : nil)
    }
    let state = HTTPConnection.made(for: connection)
    state.lastNumber &+= 1
    do throws(StatusError) {
      try calls.wait(connection, stream: state.lastNumber, requiresLeader: true)
      state.page = WaitingEndpointRequest(number: state.lastNumber, request: request)
    } catch {
      respond(&calls, connection, request, error)
    }
  }

  /// Responds to a health check whose ReadIndex round has completed or failed.
  func resume(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ request: EndpointRequest, _ failure: StatusError?
  ) {
    HTTPConnection.of(connection)?.page = nil
    connection.pointee.release()
    respond(&calls, connection, request, failure)
  }

  /// `failure` is the error that a linearizable read would get.
  private func respond(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ request: EndpointRequest, _ failure: StatusError?
  ) {
    if request.path == "/health" {
      health(&calls, connection, request, failure)
    } else if let checks = HealthCheck.checks(for: request.path) {
      health(&calls, connection, checks, request, failure)
    } else {
      let body = Version.page
      respond(connection, request.responseOptions, 200, body, type: HTTPFrontend.json)
    }
  }

  private func health(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ request: EndpointRequest, _ failure: StatusError?
  ) {
    let (parameters, responseOptions) = (request.parameters, request.responseOptions)
    let excluded = parameters.values(of: "exclude")
    let alarm = calls.server.status.alarms.list.first { !excluded.contains($0.kind.name) }
    var healthProblem = calls.healthProblem(excludingNoSpace: excluded.contains("NOSPACE"), excludingLeader: true)
    healthProblem = healthProblem ?? alarm.map { "ALARM \($0.kind.name)" }
    if healthProblem == nil, request.readsTheNewest, let failure {
      healthProblem = failure == .noLeader ? "RAFT NO LEADER" : "RANGE ERROR:\(failure.message)"
    }
    if healthProblem == nil, calls.state.isCatchingUp { healthProblem = StatusError.catchingUp.message }
    let status = calls.server.status
    if healthProblem == nil {
      status.healthSuccesses.wrappingAdd(1, ordering: .relaxed)
    } else {
      status.healthFailures.wrappingAdd(1, ordering: .relaxed)
    }
    let body = "{\"health\":\"\(healthProblem == nil)\",\"reason\":\((healthProblem ?? "").jsonQuoted)}"
    respond(connection, responseOptions, healthProblem == nil ? 200 : 503, body, type: HTTPFrontend.json)
  }

  /// /livez and /readyz. The body lists every check if one fails or with `?verbose`, and is otherwise "ok".
  private func health(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ checks: [HealthCheck], _ request: EndpointRequest,
    _ failure: StatusError?
  ) {
    let (parameters, responseOptions) = (request.parameters, request.responseOptions)
    let excluded = parameters.values(of: "exclude")
    var lines = ""
    var isWell = true
    let type = request.path.hasPrefix("/readyz") ? "readyz" : "livez"
    for check in checks where !excluded.contains(check.rawValue) {
      // A member that is catching up is alive: a failing /livez would get it killed during its snapshot transfer.
      let isUnready = check == .serializableRead && calls.state.isCatchingUp && type == "readyz"
      let failure = isUnready ? StatusError.catchingUp.message : self.failure(&calls, of: check, failure)
      calls.server.status.healthChecks.record(type: type, name: check.rawValue, isHealthy: failure == nil)
      if let failure {
        isWell = false
        lines += "[-]\(check.rawValue) failed: \(failure)\n"
      } else {
        lines += "[+]\(check.rawValue) ok\n"
      }
    }
    guard isWell else { return respond(connection, responseOptions, 503, lines + "\n") }
    respond(connection, responseOptions, 200, (parameters.has("verbose") ? lines : "") + "ok\n")
  }

  private func failure(_ calls: inout Calls, of check: HealthCheck, _ readFailure: StatusError?) -> String? {
    switch check {
    case .dataCorruption:
      if let damage = calls.server.status.corruption { return damage }
      return calls.server.status.alarms.list.contains { $0.kind == .corrupt } ? "alarm activated: CORRUPT" : nil
    case .nonLearner: return calls.server.status.isLearner.load(ordering: .relaxed) ? "not supported for learner" : nil
    case .serializableRead, .linearizableRead:
      if let failure = calls.context.latch.failure { return failure }
      if calls.server.status.isStopping.load(ordering: .relaxed) { return "etcdserver: server stopped" }
      return check == .linearizableRead ? readFailure.map { "range error: \($0.message)" } : nil
    }
  }
}

/// A request for an HTTP endpoint.
struct EndpointRequest {
  let path: String
  let parameters: QueryParameters
  let responseOptions: HTTPResponseOptions

  /// Whether the response depends on a linearizable read.
  var readsTheNewest: Bool {
    if path == "/health" { return !parameters.values(of: "serializable").contains("true") }
    let checks = HealthCheck.checks(for: path) ?? []
    return checks.contains(.linearizableRead) && !parameters.values(of: "exclude").contains("linearizable_read")
  }
}

/// The checks of /livez and /readyz. Each is also an endpoint below them.
enum HealthCheck: String, CaseIterable {
  case dataCorruption = "data_corruption"
  case serializableRead = "serializable_read"
  case linearizableRead = "linearizable_read"
  case nonLearner = "non_learner"

  /// Nil if the path is not one of those endpoints.
  static func checks(for path: String) -> [HealthCheck]? {
    let parts = path.split(separator: "/", omittingEmptySubsequences: false).dropFirst()
    let all: [HealthCheck]
    switch parts.first {
    case "livez": all = [.serializableRead]
    case "readyz": all = HealthCheck.allCases
    default: return nil
    }
    if parts.count == 1 { return all }
    guard parts.count == 2, let name = parts.last, let check = HealthCheck(rawValue: String(name)), all.contains(check)
    else { return nil }
    return [check]
  }
}

/// The parameters of a query string.
struct QueryParameters {
  private let pairs: [(name: Substring, value: Substring)]

  init(_ query: UnsafeRawBufferPointer) {
    let text = String(decoding: query, as: UTF8.self)
    pairs = text.split(separator: "&").map { part in
      let sides = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      return (sides[0], sides.count > 1 ? sides[1] : "")
    }
  }

  func has(_ name: String) -> Bool { pairs.contains { $0.name == name } }

  func values(of name: String) -> Set<String> { Set(pairs.filter { $0.name == name }.map { String($0.value) }) }
}
