// A client of the simulated cluster. It sends one request at a time to any member, and records it in a history.

import NeedletailMessages
import NeedletailSimulator

/// The clients' requests and responses, in the format of Tests/Simulation/checker.md.
struct ClusterHistory {
  private var lines: [(client: Int, time_ns: Int64, words: String)] = []
  /// The result of each applied command, by ID.
  private var outcomes: [UInt64: Response] = [:]
  /// Commands that no client waits for, each with a history process of its own.
  private var open: [UInt64: (process: Int, words: (Response) throws -> String)] = [:]
  /// Applied commands that linearizable reads need not reflect yet.
  private var early: Set<UInt64> = []

  mutating func note(_ client: Int, _ time_ns: Int64, _ words: String) { lines.append((client, time_ns, words)) }

  /// Moves an abandoned command to a new history process, which ends with the command's real outcome. With unknown
  /// outcomes, the checker would try the commands in every order, and would not finish.
  mutating func abandonCommand(_ id: UInt64, _ client: SimulatedClient, _ time_ns: Int64) throws {
    guard let line = lines.lastIndex(where: { $0.client == client.number }) else { return }
    lines[line].client = 100 + line
    open[id] = (100 + line, { [request = client.request] in try request.words(for: $0).words })
    try closeIfApplied(id, time_ns)
  }

  /// Begins a command that no client has sent, just before it is first applied. `response` formats its result.
  mutating func begin(_ command: ClusterCommand, _ time_ns: Int64, response: @escaping (Response) throws -> String) {
    guard let words = ClientRequest.command(command).words else { return }
    open[command.id] = (100 + lines.count, response)
    note(100 + lines.count, time_ns, words)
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
    guard let outcome = outcomes[id], !early.contains(id), let (process, words) = open.removeValue(forKey: id) else {
      return
    }
    note(process, time_ns, try words(outcome))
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

enum RequestKind: CaseIterable {
  case put, delete, transaction, compact, get, range, pastRange, grant, leasedPut, keepAlive, leaseKeys, revoke

  /// The mix after the faults have ended, with which every member soon serves each kind.
  static let usualMix = allCases.flatMap { [RequestKind](repeating: $0, count: $0.weight) }

  var weight: Int {
    switch self {
    case .put: 30
    case .get: 24
    case .transaction: 13
    case .delete, .pastRange, .range: 6
    case .compact, .leasedPut, .grant, .keepAlive: 3
    case .leaseKeys, .revoke: 1
    }
  }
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

  static let keys = (0..<6).map { Array("k\($0)".utf8) }

  /// What a client knows of the store.
  struct Knowledge {
    /// Approximates the store's revision.
    let revision: Int64
    let leases: [Int64]
    let unusedLeaseIDs: [Int64]
    let alarms: Set<UInt64>
  }

  /// Makes a request of this kind the one in flight, and returns its ID.
  mutating func choose(_ kind: RequestKind, _ known: Knowledge, _ random: inout SimulatedRandom) -> UInt64 {
    asked += 1
    let id = asked << 8 | UInt64(number)
    (self.id, request) = (id, makeRequest(kind, id, known, &random))
    return id
  }

  private func makeRequest(_ kind: RequestKind, _ id: UInt64, _ known: Knowledge, _ random: inout SimulatedRandom)
    -> ClientRequest
  {
    let key = random.pick(Self.keys)
    func command(_ kind: ClusterCommand.Kind) -> ClientRequest {
      .command(ClusterCommand(id: id, key: key, kind: kind))
    }
    if let member = known.alarms.min(), random.chance(perMille: 150) { return command(.disarm(member: member)) }
    var value = Array("v\(number).\(asked)".utf8)
    // Some values span several sectors, so that a power cut can tear them.
    if random.chance(perMille: 100) { value += [UInt8](repeating: 0x2E, count: random.below(3000)) }
    // A few requests name a lease that does not exist, or grant one that does.
    let anyLease = random.pick(known.leases + known.unusedLeaseIDs)
    let lease = known.leases.isEmpty || random.chance(perMille: 100) ? anyLease : random.pick(known.leases)
    switch kind {
    case .put: return command(.put(value: value))
    case .delete: return command(.delete(end: random.chance(perMille: 200) ? Array("k9".utf8) : []))
    case .transaction:
      let mod = random.chance(perMille: 300) ? 0 : max(0, known.revision - random.between(0...8))
      return command(.transaction(mod: mod, value: value, otherwise: value + [0x65], otherKey: random.pick(Self.keys)))
    case .compact: return command(.compact(max(1, known.revision - random.between(0...20))))
    case .get: return .range(key: key, end: [], revision: 0)
    case .range: return .range(key: key, end: [0], revision: 0)
    case .pastRange: return .range(key: key, end: [0], revision: max(1, known.revision - random.between(-1...20)))
    case _ where known.leases.isEmpty: fallthrough
    case .grant:
      return command(.grant(lease: known.unusedLeaseIDs.first ?? anyLease, ttl: random.pick(LeaseOracle.ttls)))
    case .leasedPut: return command(.put(value: value, lease: lease))
    case .keepAlive: return .keepAlive(lease: lease)
    case .leaseKeys: return .leaseKeys(lease: lease)
    case .revoke:
      return command(random.chance(perMille: 300) ? .revoke(lease: lease) : .put(value: value, lease: lease))
    }
  }

  mutating func finish(hasResponded: Bool) {
    id = nil
    if hasResponded { responseCount += 1 }
  }
}
