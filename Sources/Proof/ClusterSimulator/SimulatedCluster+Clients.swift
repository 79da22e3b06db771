// What clients do.

import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailSimulator

extension SimulatedCluster {
  private static var patience_ns: Int64 { 600_000_000 }

  /// The client's next request, if a member is up to take it.
  func turn(_ number: Int) throws {
    guard let member = random.chance(perMille: 30) ? random.pick(members) : pickMember(&random),
      let process = member.process, member.isAwake
    else {
      return queue.add(.turn(client: number), after: random.between(1_000_000...20_000_000))
    }
    let id = clients[number].choose(&random, revision: revision, leases: leases, alarms: oracle.alarms)
    if let words = clients[number].requestWords { history.note(number, now_ns, words) }
    process.waiting.insert(id)
    do {
      switch clients[number].request {
      case .command(let command): try propose(command, member, process)
      case .range, .keepAlive, .leaseKeys: try process.replica.readIndex([UInt8](number: id))
      }
      queue.add(.timeout(client: number, id: id), after: SimulatedCluster.patience_ns)
    } catch RaftError.proposalDropped, RaftError.readDropped {
      process.giveUp(id)
      finish(number, ":type :fail, :error :refused", isAnswered: false)
    } catch let refusal as MVCCError where !refusal.isFatal {
      process.giveUp(id)
      try answer(id, .failure(StatusError(refusal)))
    }
    try guarded(member) { process in try work(member, process) }
  }

  /// As a server takes a write: alarms and the quota are asked first.
  private func propose(_ command: ClusterCommand, _ member: SimulatedMember, _ process: SimulatedMember.Process) throws
  {
    if try process.admit(command) { return try propose(entry(command), command.id, process) }
    faults[.quotaReached] += 1
    note("\(member.id) has reached its quota")
    let alarm = ClusterCommand(id: command.id, kind: .raiseNoSpace(member: member.id))
    try propose(entry(alarm), command.id, process)
  }

  private func propose(_ bytes: [UInt8], _ id: UInt64, _ process: SimulatedMember.Process) throws(RaftError) {
    try process.replica.propose([Entry(data: bytes)])
    process.proposed.append((process.raft.term, id, bytes))
  }

  /// As a server does: what has not come when an entry of a later term is committed never will, and is proposed again.
  func proposeAgain(_ process: SimulatedMember.Process) throws(RaftError) {
    let committed = process.tree.applied.term
    let lost = process.proposed.filter { RaftNode.isLost(proposedIn: $0.term, committed: committed) }
    guard !lost.isEmpty else { return }
    process.proposed.removeAll { RaftNode.isLost(proposedIn: $0.term, committed: committed) }
    for proposal in lost where process.waiting.contains(proposal.id) {
      do throws(RaftError) {
        try propose(proposal.bytes, proposal.id, process)
        faults[.secondProposal] += 1
      } catch {
        guard error == .proposalDropped else { throw error }
        process.proposed.append(proposal)
      }
    }
  }

  func answer(_ id: UInt64, _ answer: Result<[UInt8], StatusError>) throws {
    let number = Int(id & 0xFF)
    // Who has given up is not answered any more.
    guard clients[number].id == id else { return }
    let (words, seen) = try clients[number].answerWords(answer)
    revision = max(revision, seen)
    if case .command(let command) = clients[number].request, case .grant(let lease, _) = command.kind,
      (try? answer.get()) != nil
    {
      // The last few that were granted; some of them live.
      leases = leases.suffix(5) + [lease]
    }
    finish(number, words, isAnswered: true)
  }

  /// Nothing has come of it, and nothing will.
  func refuse(_ id: UInt64) {
    let number = Int(id & 0xFF)
    guard clients[number].id == id else { return }
    finish(number, ":type :fail, :error :refused", isAnswered: false)
  }

  func timeout(_ number: Int, _ id: UInt64) throws {
    guard clients[number].id == id else { return }
    for member in members { member.process?.giveUp(id) }
    guard case .command = clients[number].request, clients[number].requestWords != nil else {
      return finish(number, ":type :info", isAnswered: false)
    }
    try history.givesUp(id, clients[number], now_ns)
    finish(number, nil, isAnswered: false)
  }

  private func finish(_ number: Int, _ words: String?, isAnswered: Bool) {
    if let words, clients[number].requestWords != nil { history.note(number, now_ns, words) }
    clients[number].finish(isAnswered: isAnswered)
    queue.add(.turn(client: number), after: random.between(0...10_000_000))
  }

  package var answered: Int { clients.reduce(0) { $0 + $1.answered } }
}
