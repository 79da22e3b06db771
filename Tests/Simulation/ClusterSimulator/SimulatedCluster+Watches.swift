// Watchers of the server's own `WatchHub`, which the simulator steps in place of its two threads.
//
// W1: a watch gets each change once, in order and without gaps, whichever members it moves between.
// W2: a progress response never overtakes an event, and never names a revision before the one that the watch has reached.

import NeedletailSystem
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailSimulator

extension SimulatedCluster {
  /// One step of a watcher: it attaches to a member, reads, requests progress, or switches members.
  func watch(_ number: Int) throws {
    guard phase != .quiet else { return }
    queue.add(.watch(number), after: random.between(5_000_000...40_000_000))
    if attachedMember(number).map(isAbandoned) ?? true || random.chance(perMille: 20) { detach(number) }
    guard let member = attachedMember(number) ?? pickMember(&random), member.isAwake else { return }
    try guarded(member) { process in
      if watchers[number].attachment == nil { attach(number, to: member, process) }
      for _ in 0..<(isHostile ? 1 + random.below(4) : 20) {
        if random.chance(perMille: 300) { send(.progress, number, process) }
        process.hub.takeTurn()
        process.hub.runCatchUp { random.chance(perMille: 700) }
        if random.chance(perMille: 700) { try read(number, process) }
      }
    }
  }

  /// Readers see a commit before the hub is notified. Requests can arrive in between.
  func requestProgress(at member: SimulatedMember, _ process: SimulatedProcess) {
    for number in watchers.indices where attachedMember(number) === member && random.chance(perMille: 100) {
      send(.progress, number, process)
    }
  }

  // MARK: Streams

  func attachedMember(_ number: Int) -> SimulatedMember? {
    guard disaster == nil, let (id, life, _) = watchers[number].attachment, member(id).life == life, member(id).isAwake
    else {
      return nil
    }
    return member(id)
  }

  /// A member with another history keeps running outside the cluster, and gets no more events. Ending the faults
  /// includes that its clients leave it.
  private func isAbandoned(_ member: SimulatedMember) -> Bool {
    phase == .healing && !invariants.membership.everybody.contains(member.id)
  }

  private func attach(_ number: Int, to member: SimulatedMember, _ process: SimulatedProcess) {
    watchers[number].streamCount += 1
    let address = ReplyAddress(
      reactor: 0, method: 0, slot: UInt32(number), generation: 0, stream: watchers[number].streamCount, startedAt_ns: 0)
    watchers[number].attachment = (member.id, member.life, ResponseStream(address))
    for (i, watch) in watchers[number].watches.enumerated() {
      watchers[number].watches[i].isCreated = false
      (watch.key ?? [0]).withUnsafeBytes { key in
        var request = WatchCreateView()
        (request.key, request.watchID, request.startRevision) = (key, Int64(i + 1), watch.position + 1)
        (request.prevKV, request.progressNotify) = (true, true)
        if watch.key == nil { request.rangeEnd = key }
        send(.create(request), number, process)
      }
    }
  }

  private func detach(_ number: Int) {
    guard let (id, life, stream) = watchers[number].attachment.take(), member(id).life == life else { return }
    member(id).process?.hub.streamEnded(stream)
  }

  private func send(_ request: WatchRequestView, _ number: Int, _ process: SimulatedProcess) {
    guard let stream = watchers[number].attachment?.stream else { return }
    let root = WatchCaller(Caller(.certificate, Array("root".utf8), revision: .max))
    process.hub.take(request, on: stream, revision: UInt64(process.tree.revisions.revision), by: root)
  }

  private func read(_ number: Int, _ process: SimulatedProcess) throws {
    for (item, delivery) in process.signals.watchItems.removeValue(forKey: UInt32(number)) ?? [] {
      guard item.stream === watchers[number].attachment?.stream else { continue }
      var wire = OutBuffer()
      defer { wire.free() }
      delivery.append(item, to: &wire)
      if item.stream.take(item.byteCount) { process.hub.streamDrained(item.stream) }
      try check(try WatchResponse(wire.bytes), number, compacted: process.tree.revisions.compacted)
    }
  }

  // MARK: Checks

  private func check(_ response: WatchResponse, _ number: Int, compacted: Int64) throws {
    let (i, revision) = (Int(response.watchID) - 1, response.header.revision)
    if response.compactRevision != 0 {
      guard watchers[number].watches[i].position + 1 < response.compactRevision else {
        throw Violation(
          "watcher \(number) was canceled by a compaction at \(response.compactRevision) that it had passed")
      }
      faults[.watchCompacted] += 1
      watchers[number].watches[i].position = response.compactRevision
    }
    if response.canceled {
      note("watcher \(number) is canceled: \(response.cancelReason)")
      detach(number)
    } else if response.created {
      watchers[number].watches[i].isCreated = true
    } else if let last = response.events.last {
      faults[.watchEvents] += 1
      try advance(number, i, to: last.kv.modRevision, with: response.events, compacted: compacted)
    } else {
      try headers.check(response.header)
      faults[response.watchID == -1 ? .watchProgress : .watchNotification] += 1
      for j in watchers[number].watches.indices where watchers[number].watches[j].isCreated && (i < 0 || i == j) {
        try advance(number, j, to: revision, with: [], compacted: compacted)
      }
    }
  }

  /// `events` must be all events of the watch up to `revision`.
  private func advance(_ number: Int, _ i: Int, to revision: Int64, with events: [WatchEvent], compacted: Int64) throws
  {
    let (watch, name) = (watchers[number].watches[i], "watch \(i + 1) of watcher \(number)")
    guard revision >= watch.position else { throw Violation("\(name) went back from \(watch.position) to \(revision)") }
    guard revision <= oracle.revision else { throw Violation("\(name) is at the future revision \(revision)") }
    var given = events[...]
    for var expected in oracle.events(after: watch.position, through: revision) where watch.wants(expected) {
      let event = given.popFirst()
      // A compaction removes the pair that its revision replaced.
      if expected.kv.modRevision <= compacted, event?.prevKV == nil { expected.prevKV = nil }
      guard event != expected else { continue }
      let what = events.isEmpty ? "got progress to \(revision) before" : "missed"
      throw Violation("\(name) \(what) the event of revision \(expected.kv.modRevision)")
    }
    if let extra = given.first { throw Violation("\(name) got an extra event of revision \(extra.kv.modRevision)") }
    watchers[number].watches[i].position = revision
    hash.add(UInt64(revision))
  }
}
