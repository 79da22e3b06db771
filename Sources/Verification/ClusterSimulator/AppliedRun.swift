// One commit of a member's state machine, with the result of every command, whether or not a local client waits for it.

import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft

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
    /// Nil if no client waits for it at this member.
    let reply: ReplyAddress?
    let status: UInt32
    let body: [UInt8]
  }

  let entries: [Entry]
  private(set) var outcomes: [Outcome] = []
  /// The last entry that has changed the membership.
  let changeIndex: UInt64?
  let members: MemberTable

  init(_ list: ProposalList, _ applier: Applier) throws(MVCCError) {
    entries = list.map { Entry(term: $0.pointee.term, index: $0.pointee.index, bytes: $0.bytes) }
    let replies = list.map(\.pointee.reply)
    for (place, proposal) in list.enumerated() { proposal.pointee.reply = ReplyAddress(request: place) }
    defer { for (proposal, reply) in zip(list, replies) { proposal.pointee.reply = reply } }
    applier.capture?.removeAll()
    try applier.commit(list)
    (changeIndex, members) = (applier.memberChanges.last { $0.change != nil }?.index, applier.members)
    applier.forEachResponse { response in
      let place = Int(response.address.stream)
      outcomes.append(
        Outcome(entry: entries[place], reply: replies[place], status: response.status, body: [UInt8](response.body)))
    }
  }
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
