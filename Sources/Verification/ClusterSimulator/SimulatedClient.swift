// A client of the simulated cluster. It sends one request at a time to any member, and records it in a history.

import NeedletailMessages
import NeedletailSimulator

/// The clients' requests and responses, in the format of docs/internals/checker.md.
struct ClusterHistory {
  private var lines: [(client: Int, time_ns: Int64, words: String)] = []
  /// The result of each applied command, by ID.
  private var outcomes: [UInt64: Response] = [:]
  /// Commands that were abandoned before they were applied: the client's state then, and a new history process.
  private var open: [UInt64: (client: SimulatedClient, process: Int)] = [:]
  /// Applied commands that linearizable reads need not reflect yet.
  private var early: Set<UInt64> = []

  mutating func note(_ client: Int, _ time_ns: Int64, _ words: String) { lines.append((client, time_ns, words)) }

  /// Moves an abandoned command to a new history process, which ends with the command's real outcome. With unknown
  /// outcomes, the checker would try the commands in every order, and would not finish.
  mutating func abandonCommand(_ id: UInt64, _ client: SimulatedClient, _ time_ns: Int64) throws {
    guard let line = lines.lastIndex(where: { $0.client == client.number }) else { return }
    lines[line].client = 100 + line
    open[id] = (client, 100 + line)
    try closeIfApplied(id, time_ns)
  }

  func outcome(of id: UInt64) -> Response? { outcomes[id] }

  /// `mayBeEarly`: the member is a learner of a sole voter. That voter serves linearizable reads from what it has
  /// applied itself, which is correct because no other member acknowledges writes.
  mutating func applied(_ id: UInt64, _ outcome: Response, _ time_ns: Int64, mayBeEarly: Bool) throws {
    let isFirst = outcomes.updateValue(outcome, forKey: id) == nil
    if !mayBeEarly { early.remove(id) } else if isFirst { early.insert(id) }
    try closeIfApplied(id, time_ns)
  }

  private mutating func closeIfApplied(_ id: UInt64, _ time_ns: Int64) throws {
    guard let outcome = outcomes[id], !early.contains(id), let (client, process) = open.removeValue(forKey: id) else {
      return
    }
    note(process, time_ns, try client.request.words(for: outcome).words)
  }

  /// A command that no member has applied is recorded as `:refused`.
  var text: String {
    var lines = lines
    for (id, command) in open.sorted(by: { $0.value.process < $1.value.process }) {
      let words = early.contains(id) ? ":type :info" : ":type :fail, :error :refused"
      lines.append((command.process, lines.last?.time_ns ?? 0, words))
    }
    return lines.reduce(into: "{:history :needletail, :version 1}\n") {
      $0 += "{:process \($1.client), :time \($1.time_ns), \($1.words)}\n"
    }
  }
}

enum ClientRequest {
  case command(ClusterCommand)
  /// A linearizable read of the current or a past revision.
  case range(key: [UInt8], end: [UInt8], revision: Int64)
  case keepAlive(lease: Int64)
  /// Queries whether the lease exists, and its keys.
  case leaseKeys(lease: Int64)
}

struct SimulatedClient {
  let number: Int
  /// The request in flight.
  private(set) var id: UInt64?
  private(set) var request = ClientRequest.range(key: [], end: [], revision: 0)
  private(set) var responseCount = 0
  private var asked: UInt64 = 0
  /// The last request, and the process that received it.
  var pending: (request: SimulatedRequest, member: SimulatedMember, life: Int)?

  init(_ number: Int) { self.number = number }

  private static let keys = (0..<6).map { Array("k\($0)".utf8) }

  /// Chooses the next request. `revision` approximates the store's revision, and `leases` may still exist.
  mutating func choose(_ random: inout SimulatedRandom, revision: Int64, leases: [Int64], alarms: Set<UInt64>) -> UInt64
  {
    asked += 1
    let id = asked << 8 | UInt64(number)
    let key = random.pick(SimulatedClient.keys)
    var value = Array("v\(number).\(asked)".utf8)
    if let member = alarms.min(), random.chance(perMille: 150) {
      request = .command(ClusterCommand(id: id, kind: .disarm(member: member)))
      self.id = id
      return id
    }
    // Some values span several sectors, so that a power cut can tear them.
    if random.chance(perMille: 100) { value += [UInt8](repeating: 0x2E, count: random.below(3000)) }
    switch random.below(100) {
    case 0..<30: request = .command(ClusterCommand(id: id, key: key, kind: .put(value: value)))
    case 30..<40 where leases.isEmpty || random.chance(perMille: 200):
      let grant = ClusterCommand.Kind.grant(lease: Int64(id), ttl: random.chance(perMille: 700) ? 1 : 2)
      request = .command(ClusterCommand(id: id, kind: grant))
    case 30..<40: chooseOfLease(random.pick(leases), id, key, value, &random)
    case 40..<47:
      let end = random.chance(perMille: 200) ? Array("k9".utf8) : []
      request = .command(ClusterCommand(id: id, key: key, kind: .delete(end: end)))
    case 47..<60:
      let mod = random.chance(perMille: 300) ? 0 : max(0, revision - random.between(0...8))
      request = .command(
        ClusterCommand(
          id: id, key: key,
          kind: .transaction(
            mod: mod, value: value, otherwise: value + [0x65], otherKey: random.pick(SimulatedClient.keys))))
    case 60..<63:
      request = .command(ClusterCommand(id: id, kind: .compact(max(1, revision - random.between(0...20)))))
    case 63..<70: request = .range(key: key, end: [0], revision: max(1, revision - random.between(-1...20)))
    case 70..<76: request = .range(key: key, end: [0], revision: 0)
    default: request = .range(key: key, end: [], revision: 0)
    }
    self.id = id
    return id
  }

  private mutating func chooseOfLease(
    _ lease: Int64, _ id: UInt64, _ key: [UInt8], _ value: [UInt8], _ random: inout SimulatedRandom
  ) {
    switch random.below(10) {
    case 0..<6: request = .command(ClusterCommand(id: id, key: key, kind: .put(value: value, lease: lease)))
    case 6, 7: request = .keepAlive(lease: lease)
    case 8: request = .leaseKeys(lease: lease)
    default: request = .command(ClusterCommand(id: id, kind: .revoke(lease: lease)))
    }
  }

  mutating func finish(hasResponded: Bool) {
    id = nil
    if hasResponded { responseCount += 1 }
  }
}
