// endpoint status, health, hashkv: query all given endpoints concurrently.

import NeedletailClient
import NeedletailMessages

extension Command {
  private static let cluster = Flag(.cluster, "use all endpoints from the cluster member list")

  static let endpointStatus = Command(
    words: ["endpoint", "status"], usage: "",
    summary: "Prints out the status of endpoints specified in `--endpoints` flag",
    details: """
      When --write-out is set to simple, this command prints out comma-separated status lists for each endpoint.
      The items in the lists are endpoint, ID, version, db size, is leader, is learner, raft term, raft index,
      raft applied index, errors.
      """,
    flags: [cluster]
  ) { line throws(Failure) in try EndpointCommand.status(line) }

  static let endpointHealth = Command(
    words: ["endpoint", "health"], usage: "",
    summary: "Checks the healthiness of endpoints specified in `--endpoints` flag",
    flags: [cluster]
  ) { line throws(Failure) in try EndpointCommand.health(line) }

  static let endpointHashKV = Command(
    words: ["endpoint", "hashkv"], usage: "",
    summary: "Prints the KV history hash for each endpoint in --endpoints",
    details: """
      Two hashes are comparable if they are of the same revision, and both members have compacted to the same revision.
      The command fails if two such hashes of one cluster differ. While clients write, give all a revision with --rev.
      """,
    flags: [cluster, Flag(.rev, value: "REVISION", "maximum revision to hash (default: all revisions)")]
  ) { line throws(Failure) in try EndpointCommand.hashKV(line) }
}

enum EndpointCommand {
  static func status(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line)
    let client = try options.makeClient(forAll: line)
    var rows: [EndpointStatus] = []
    var failed = false
    for (endpoint, response) in zip(client.endpoints, try client.callEach(.status)) {
      do throws(ClientError) {
        let body = try response.result.get()
        let status = try decode(body) { bytes throws(ProtoError) in try StatusResponse(bytes) }
        rows.append(EndpointStatus(endpoint: endpoint.text, status: status))
      } catch {
        printError("Failed to get the status of endpoint \(endpoint) (\(error))")
        failed = true
      }
    }
    EndpointOutput(format: options.format).statuses(rows)
    if failed { throw .reported() }
  }

  static func hashKV(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line)
    let request = HashKVRequest(try line.number(.rev) ?? 0)
    let client = try options.makeClient(forAll: line)
    var rows: [EndpointHash] = []
    var failure: ClientError?
    for (endpoint, response) in zip(client.endpoints, try client.callEach(.hashKV, request.encoded())) {
      do throws(ClientError) {
        let hash = try decode(try response.result.get()) { bytes throws(ProtoError) in try HashResponse(bytes) }
        rows.append(EndpointHash(endpoint: endpoint.text, response: hash))
      } catch {
        printError("Failed to get the hash of endpoint \(endpoint) (\(error))")
        failure = error
      }
    }
    EndpointOutput(format: options.format).hashes(rows)
    let comparable = Dictionary(grouping: rows) { row in
      // etcd 3.4 does not report the revision that it has hashed.
      let header = row.response.header
      let revision = [row.response.hashRevision, request.revision].first { $0 > 0 } ?? header.revision
      return [Int64(bitPattern: header.clusterID), revision, row.response.compactRevision]
    }
    if let group = comparable.values.first(where: { Set($0.map(\.response.hash)).count > 1 }) {
      throw .message("the data differs between \(group.map(\.endpoint).joined(separator: ", ")) at the same revision")
    }
    if let failure { throw .client(failure) }
    guard comparable.count > Set(rows.map(\.response.header.clusterID)).count else { return }
    printError(
      "Not all hashes are comparable, because the members' revisions or compacted revisions differ. If clients write, "
        + "give all a revision with --rev. Otherwise a member lags, or its data differs")
  }

  static func health(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line)
    let client = try options.makeClient(forAll: line)
    let responses = try client.callEach(.health)
    let alarms = try client.callEach(.alarm, AlarmRequest().encoded())
    let rows = client.endpoints.indices.map { at in
      let failure: String?
      switch responses[at].result {
      case .failure(let error): failure = error.description
      case .success: failure = activeAlarms(alarms[at].result)
      }
      let took = DurationText.format(responses[at].took)
      return EndpointHealth(endpoint: client.endpoints[at].text, took: took, failure: failure)
    }
    EndpointOutput(format: options.format).healths(rows)
    if rows.contains(where: { $0.failure != nil }) { throw .message("unhealthy cluster") }
  }

  /// A server with an active alarm is unhealthy, as in etcdctl 3.5 and later.
  private static func activeAlarms(_ response: Result<[UInt8], ClientError>) -> String? {
    do throws(ClientError) {
      let raised = try decode(try response.get()) { bytes throws(ProtoError) in try AlarmResponse(bytes) }.alarms
      return raised.isEmpty ? nil : "Active Alarm(s): " + raised.map { $0.name + " " }.joined()
    } catch { return error == .server(.emptyUserName) ? error.description : "Unable to fetch the alarm list" }
  }
}

extension BlockingClient {
  /// Queries all endpoints concurrently. A rejected login fails the whole command with a single error.
  func callEach(
    _ method: Method, _ body: [UInt8] = []
  ) throws(Failure) -> [(result: Result<[UInt8], ClientError>, took: Duration)] {
    let responses = callAll(method, body)
    for case (.failure(let error), _) in responses where error == .server(.authenticationFailed) {
      throw .client(error)
    }
    return responses
  }
}
