// One commit of a member's state machine, with the result of every command, whether or not a local client waits for it.

import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices

struct AppliedRun {
  /// The kind of an entry, for the oracles.
  enum Subject {
    case request(Int)
    /// A leader has revoked an expired lease. If auth has been enabled meanwhile, an anonymous command is rejected.
    case expiry(lease: Int64, isAnonymous: Bool)
    /// Applied writes have taken a member past its quota.
    case noSpace(member: NodeID)
    case checkpoint([LeaseCheckpoint])
    case other

    init(_ entry: Entry) {
      self = entry.withBytes { bytes in
        guard let command = try? Command(bytes) else { return .other }
        if let number = ClusterCommand.requestNumber(in: command.request) { return .request(number) }
        if command.tag == .noSpace, let alarm = try? AlarmMember(command.request) {
          return .noSpace(member: alarm.memberID)
        }
        if command.tag == .leaseCheckpoint, let request = try? LeaseCheckpointRequest(command.request) {
          return .checkpoint(request.checkpoints)
        }
        guard command.tag == .leaseRevoke, let lease = try? LeaseRequest(command.request).id else { return .other }
        return .expiry(lease: lease, isAnonymous: command.proposer == .nobody)
      }
    }
  }

  struct Outcome {
    let entry: Entry
    let status: UInt32
    let body: [UInt8]
  }

  let commit: AppliedCommit
  let entries: [Entry]
  private(set) var outcomes: [Outcome] = []
  let members: MemberTable
  /// For each entry, the client that waits for it at this member.
  private let clients: [ReplyAddress?]

  /// The last entry that has changed the membership.
  var changeIndex: UInt64? { commit.consequences?.memberChanges.last { $0.change != nil }?.index }

  /// For a replay.
  init(_ list: ProposalList, _ applier: Applier) throws(MVCCError) {
    let clients = Self.requestAllResponses(list)
    defer { for (proposal, client) in zip(list, clients) { proposal.pointee.reply = client } }
    self.init(try applier.commit(list), of: list, applier, clients: clients)
  }

  /// Nil if the disk is full.
  init?(_ runner: ApplyRunner, within limits: ApplyRunner.Limits, on host: some ApplyHost) throws(MVCCError) {
    let clients = Self.requestAllResponses(runner.waiting)
    defer {
      for (proposal, client) in zip(Array(runner.part) + Array(runner.waiting), clients) {
        proposal.pointee.reply = client
      }
    }
    guard case .committed(let commit) = try runner.commit(within: limits, on: host) else { return nil }
    self.init(commit, of: runner.part, runner.applier, clients: clients)
  }

  private init(_ commit: AppliedCommit, of list: ProposalList, _ applier: Applier, clients: [ReplyAddress?]) {
    (self.commit, self.clients, members) = (commit, clients, applier.members)
    entries = list.map { Entry(term: $0.pointee.term, index: $0.pointee.index, bytes: $0.bytes) }
    applier.forEachResponse { response in
      let entry = entries[Int(response.address.stream)]
      outcomes.append(Outcome(entry: entry, status: response.status, body: [UInt8](response.body)))
    }
  }

  /// Gives each entry its position as a reply address, and returns the previous addresses.
  private static func requestAllResponses(_ list: ProposalList) -> [ReplyAddress?] {
    let clients = list.map(\.pointee.reply)
    for (place, proposal) in list.enumerated() { proposal.pointee.reply = ReplyAddress(request: place) }
    return clients
  }

  func client(of response: Applier.Response) -> ReplyAddress? { clients[Int(response.address.stream)] }
}

extension ReplyAddress {
  init(request number: Int) {
    self.init(reactor: 0, method: 0, slot: 0, generation: 0, stream: UInt32(number), startedAt_ns: 0)
  }
}

typealias Response = Result<[UInt8], StatusError>

extension Response {
  init(status: UInt32, body: [UInt8]) {
    let error = StatusError(
      StatusCode(rawValue: status) ?? .unknown, String(decoding: status == 0 ? [] : body, as: UTF8.self))
    self = status == 0 ? .success(body) : .failure(error)
  }

  var error: StatusError? { if case .failure(let error) = self { error } else { nil } }
}
