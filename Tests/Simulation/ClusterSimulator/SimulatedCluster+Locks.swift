// Clients that contend for one lock. They give up at one member and retry at another with the same lease, or call two
// members at once.
//
// K1: once a call has won, only its client or the end of its lease deletes its key.

import NeedletailMember
import NeedletailMessages
import NeedletailServices

/// A key is named by its create revision.
struct LockOracle {
  private var (won, cleanedUp) = (Set<Int64>(), Set<Int64>())

  mutating func win(_ created: Int64) throws(Violation) {
    won.insert(created)
    if cleanedUp.contains(created) { throw Violation("a call wins with a key that a cancelled call has deleted") }
  }

  mutating func cleanUp(_ created: Int64) throws(Violation) {
    cleanedUp.insert(created)
    if won.contains(created) { throw Violation("a cancelled call deletes a key with which a call has won") }
  }
}

final class Contender {
  /// Its keys precede those of the other clients, so their ranges omit them.
  static let name = Array("job".utf8)

  fileprivate let lease: Int64
  fileprivate var isHolding = false
  /// Counts its steps. Only the latest one that was scheduled runs.
  fileprivate var step = 0
  fileprivate var calls: [LockCall] = []

  fileprivate init(lease: Int64) { self.lease = lease }
}

struct LockCall {
  let request: SimulatedRequest
  let member: SimulatedMember
  let life: Int
}

extension SimulatedCluster {
  func startContenders() {
    contenders = (0..<profile.contenders).map { Contender(lease: 101 + Int64($0)) }
    for contender in contenders { resume(contender, after: 0...50_000_000) }
  }

  /// Sends a Lock, or a Campaign if there is a value. `member` must be awake.
  @discardableResult
  func lock(
    lease: Int64, value: [UInt8]? = nil, at member: SimulatedMember, onResponse: @escaping (Response) throws -> Void
  ) throws -> LockCall {
    let request =
      value.map { SimulatedRequest(.campaign, CampaignRequest(name: Contender.name, lease: lease, value: $0)) }
      ?? SimulatedRequest(.lock, LockRequest(name: Contender.name, lease: lease))
    request.onResponse = onResponse
    let call = LockCall(request: request, member: member, life: member.life)
    try send(request, to: member)
    return call
  }

  func unlock(lease: Int64, at member: SimulatedMember) throws {
    // An UnlockRequest has the layout of a LeaderRequest.
    try send(SimulatedRequest(.unlock, LeaderRequest(QueueKeys.key(Contender.name, lease: lease))), to: member)
  }

  func cancel(_ call: LockCall) throws {
    guard call.request.ending == nil, call.member.life == call.life, call.member.process?.recipes != nil else { return }
    faults[.lockCancelled] += 1
    note("a call at \(call.member) is cancelled")
    try guarded(call.member) { $0.signals.recipeMessages.append(.cancel(CallID(call.request.reply))) }
  }

  private func resume(_ contender: Contender, after delay_ns: ClosedRange<Int64>) {
    contender.step += 1
    later(random.between(delay_ns)) { [step = contender.step] in if contender.step == step { try $0.act(contender) } }
  }

  /// A member may notice late that the client has gone.
  private func cancelCalls(of contender: Contender) {
    for call in exchange(&contender.calls, with: []) {
      later(random.chance(perMille: 700) ? 0 : random.between(0...50_000_000)) { try $0.cancel(call) }
    }
  }

  private func act(_ contender: Contender) throws {
    cancelCalls(of: contender)
    guard phase != .quiet else { return }
    resume(contender, after: 5_000_000...40_000_000)
    guard let member = pickMember(&random), member.isAwake else { return }
    if exchange(&contender.isHolding, with: false), random.chance(perMille: 900) {
      try unlock(lease: contender.lease, at: member)
    } else if oracle.leases[contender.lease] == nil {
      try sendUnattended(.grant(lease: contender.lease, ttl: 1), to: member)
    } else if random.chance(perMille: 30) {
      try sendUnattended(.revoke(lease: contender.lease), to: member)
    } else {
      resume(contender, after: 0...random.pick([20_000_000, 100_000_000, 400_000_000]))
      try call(member, for: contender)
      if random.chance(perMille: 300), let second = pickMember(&random), second.isAwake {
        try call(second, for: contender)
      }
    }
  }

  private func call(_ member: SimulatedMember, for contender: Contender) throws {
    let value = random.chance(perMille: 500) ? nil : [UInt8(0x61 + random.below(2))]
    note("lease \(contender.lease) asks \(member) for the lock")
    let call = try lock(lease: contender.lease, value: value, at: member) {
      [unowned self, step = contender.step] response in
      note("lease \(contender.lease) at \(member): \(response.error?.message ?? "has the lock")")
      guard response.error == nil, contender.step == step else { return }
      faults[.lockWon] += 1
      contender.isHolding = true
      cancelCalls(of: contender)
      resume(contender, after: 0...random.pick([20_000_000, 20_000_000, 200_000_000]))
    }
    contender.calls.append(call)
  }
}
