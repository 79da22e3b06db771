// The recipe thread of a process: the server's own `RecipeCore`, with its watch hub and its read gate.
//
// K2: a call that has waited wins only with every write that was acknowledged before its member saw its turn come.
// K3: an observer is not told of a write that has changed nothing.

import NeedletailBackend
import NeedletailSystem
import NeedletailClient
import NeedletailMember
import NeedletailMessages
import NeedletailServices

final class SimulatedRecipes {
  /// Keeps the core's writes until its turn has ended.
  fileprivate final class Host: RecipeHost {
    var writes: [(write: RecipeWrite, number: UInt32)] = []
    var withdrawn: [UInt32] = []

    func propose(_ write: RecipeWrite, _ view: SnapshotView, reply: ReplyAddress, by caller: Caller?) {
      writes.append((write, reply.stream))
    }

    func withdraw(_ reply: ReplyAddress) { withdrawn.append(reply.stream) }

    func authorizeObserver(of name: [UInt8], _ caller: Caller?) {}

    func release(_ request: RecipeRequest) {}
  }

  fileprivate struct Call {
    let request: SimulatedRequest
    let key: [UInt8]
    /// The last entry that was acknowledged while the member had the key behind another. Nil until the call waits.
    var acknowledged: UInt64?
  }

  fileprivate static let root = Caller(.certificate, UserTable.root, revision: .max)

  let core: RecipeCore
  fileprivate let host = Host()
  fileprivate(set) var turnAt_ns = Int64.max
  fileprivate var writesInFlight: [UInt32: SimulatedRequest] = [:]
  fileprivate var calls: [Call] = []
  fileprivate let observer = ResponseStream(
    ReplyAddress(reactor: 0, method: 0, slot: 100, generation: 0, stream: 1, startedAt_ns: 0))
  fileprivate var observed: KeyValue?

  fileprivate init(_ process: SimulatedProcess) throws {
    core = try RecipeCore(
      process.tree.store, process.inbox, hub: process.hub, sink: process.signals, host: host,
      logger: SimulatedProcess.logger
    ) { [signals = process.signals] in signals.recipeMessages.append($0) }
    observe(process)
  }

  fileprivate func observe(_ process: SimulatedProcess) {
    observed = nil
    process.signals.recipeMessages.append(.observe(name: Contender.name, observer, Self.root))
  }
}

extension SimulatedCluster {
  /// Takes a Lock, Campaign or Unlock that the reactor has admitted.
  func beginRecipe(_ request: SimulatedRequest, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    let recipes = try process.recipes ?? SimulatedRecipes(process)
    process.recipes = recipes
    let parsed: RecipeRequest = try request.body.withUnsafeBytes { body in
      guard request.isPatient else { return .unlock(key: try UnlockRequest(body).key) }
      // A LockRequest is a CampaignRequest without a value.
      let call = try CampaignRequest(body)
      recipes.calls.append(.init(request: request, key: QueueKeys.key(call.name, lease: call.lease)))
      guard request.rpc == .campaign else { return .lock(name: call.name, lease: call.lease) }
      return .campaign(name: call.name, lease: call.lease, value: call.value)
    }
    process.signals.recipeMessages.append(.begin(parsed, request.reply, SimulatedRecipes.root))
  }

  /// `local_ns` is by the member's clock.
  func wakeRecipes(_ member: SimulatedMember, _ process: SimulatedProcess, at local_ns: UInt64 = 0) {
    guard let recipes = process.recipes, local_ns != .max else { return }
    let at_ns = now_ns + member.clock.wait_ns(for: local_ns, at: now_ns) + random.between(5_000...300_000)
    guard at_ns + 300_000 < recipes.turnAt_ns else { return }
    recipes.turnAt_ns = at_ns
    schedule(.recipes(at_ns), member, after: at_ns - now_ns)
  }

  func runRecipes(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    guard let recipes = process.recipes, disaster == nil else { return }
    recipes.turnAt_ns = .max
    recipes.core.turn(exchange(&process.signals.recipeMessages, with: []), now_ns: process.signals.now_ns)
    try checkWins(recipes, member, process)
    for _ in 0..<2 {
      process.hub.takeTurn()
      process.hub.runCatchUp()
    }
    process.hub.takeTurn()
    try readObserver(recipes, member, process)
    wakeRecipes(member, process, at: recipes.core.nextDeadline_ns)
    for (write, number) in exchange(&recipes.host.writes, with: []) where member.process === process {
      try propose(write, number, member, process)
    }
    for number in exchange(&recipes.host.withdrawn, with: []) where member.process === process {
      if let write = recipes.writesInFlight[number] { try guarded(member) { $0.inbox.abandon(.call(write.reply)) } }
    }
  }

  private func propose(_ write: RecipeWrite, _ number: UInt32, _ member: SimulatedMember, _ process: SimulatedProcess)
    throws
  {
    var (kind, key) = (ClusterCommand.Kind.delete(end: []), [UInt8]())
    switch write {
    case .delete(let deleted): key = deleted
    case .transaction(let body): kind = .recipe(body)
    case .grantLease, .revokeLease: throw Violation("\(member) grants or revokes a lease for a call that has one")
    }
    let request = try sendUnattended(kind, key: key, to: member) { [unowned process] response in
      process.recipes?.writesInFlight[number] = nil
      let body = try response.error.map { Array($0.message.utf8) } ?? response.get()
      process.signals.recipeMessages.append(
        .responded(call: number, status: response.error?.code.rawValue ?? 0, body: body))
    }
    if request.ending == nil { process.recipes?.writesInFlight[number] = request }
  }

  // MARK: Checks

  /// The keys of the queue in the member's store, oldest first.
  private func queue(at process: SimulatedProcess) throws -> [KeyValue] {
    let body = try process.tree.range(RangeRequest(.prefix(Contender.name)).encoded()).get()
    return try body.withUnsafeBytes { try RangeResponse($0).kvs }.sorted { $0.createRevision < $1.createRevision }
  }

  /// Call after a turn of the core, before its responses are delivered.
  private func checkWins(_ recipes: SimulatedRecipes, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    recipes.calls.removeAll { $0.request.ending != nil }
    guard !recipes.calls.isEmpty else { return }
    let (queue, applied) = (try queue(at: process), process.tree.applied.index)
    for (address, status, body) in process.signals.responses where status == 0 {
      guard let call = recipes.calls.first(where: { $0.request.number == address.startedAt_ns }) else { continue }
      let revision = try body.withUnsafeBytes { try HeaderResponse($0).header?.revision } ?? 0
      guard let created = oracle.createRevision(of: call.key, at: revision), queue.first?.createRevision == created
      else {
        throw Violation("\(member) grants a lock to a key that is not the first in its queue")
      }
      try locks.win(created)
      guard let needed = call.acknowledged, applied < needed else { continue }
      throw Violation("\(member) grants a lock at entry \(applied), and \(needed) was acknowledged while it waited")
    }
    // Every call that has no write in flight has seen its position.
    guard recipes.writesInFlight.isEmpty, recipes.host.writes.isEmpty else { return }
    for (i, call) in recipes.calls.enumerated() where queue.dropFirst().contains(where: { $0.key == call.key }) {
      recipes.calls[i].acknowledged = acknowledgedIndex
    }
  }

  /// Call before each commit, which may bring a waiting call's turn.
  func noteWaitingLocks(_ process: SimulatedProcess) throws {
    guard let recipes = process.recipes, recipes.calls.contains(where: { $0.acknowledged != nil }) else { return }
    let behind = try queue(at: process).dropFirst().map(\.key)
    for (i, call) in recipes.calls.enumerated() where call.acknowledged != nil && behind.contains(call.key) {
      recipes.calls[i].acknowledged = acknowledgedIndex
    }
  }

  private func readObserver(_ recipes: SimulatedRecipes, _ member: SimulatedMember, _ process: SimulatedProcess) throws
  {
    for (item, delivery) in process.signals.watchItems.removeValue(forKey: recipes.observer.address.slot) ?? [] {
      guard item.endCode == nil else {
        if phase != .quiet, process.state == .voter { recipes.observe(process) }
        continue
      }
      var wire = OutBuffer()
      defer { wire.free() }
      delivery.append(item, to: &wire)
      if item.stream.take(item.byteCount) { process.signals.recipeMessages.append(.drained(item.stream)) }
      let leader = try LeaderResponse(wire.bytes).kv
      defer { recipes.observed = leader }
      guard leader.createRevision == recipes.observed?.createRevision, leader.value == recipes.observed?.value else {
        continue
      }
      throw Violation("\(member) tells an observer of the same leader and value twice")
    }
  }
}
