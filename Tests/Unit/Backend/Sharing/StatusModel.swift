// A model of the status words of a read replica (`SharedStatus`). It shares no code with the engine.
//
// A step is one access to shared memory, and the first writer may be killed between any two. Every store is a release
// and every load an acquire, and only the writer stores, so the model needs no store buffers. A pin is one step:
// `SharingModel` covers its inside. A probe that is sent at time t returns revision t.

struct StatusModel {
  /// A deliberate change of the protocol.
  enum Mutant: CaseIterable {
    case confirmsBeforeExport, clearsAvailableAfterExport, keepsConfirmedAt, servesBeforeCatchingUp, reusesAvailable
    case loadsConfirmedAtFirst, pinsBeforeConfirmedAt, pinsFirst, noReload
  }

  enum Violation {
    /// The snapshot lacks a write from before the time that the reader loaded.
    case olderThanConfirmed
    /// A revision has gone back, although the replica reached its upstream.
    case rolledBack
  }

  private enum Store {
    case available(Int)
    case confirmedAt(Int)
    case export(revision: Int)
  }

  private enum Load { case available, confirmedAt, pin, reload }

  private struct Words: Hashable {
    var (available, confirmedAt, revision) = (0, 0, 0)
  }

  private struct State: Hashable {
    var (memory, loaded) = (Words(), Words())
    var (life, nextStore, nextLoad) = (0, 0, 0)
    /// The revision of the reader's last transaction.
    var lastRevision = 0
  }

  private let mutant: Mutant?
  private let reachesUpstream: Bool
  private(set) var violations: Set<Violation> = []
  /// The revisions of successful transactions, and whether one had to start again.
  private(set) var revisions: Set<Int> = []
  private(set) var hasRetried = false

  /// Visits every state. Unless it `reachesUpstream`, the restarted replica serves its checkpoint without a probe.
  init(reachesUpstream: Bool, mutant: Mutant? = nil) {
    (self.reachesUpstream, self.mutant) = (reachesUpstream, mutant)
    var (seen, pending) = (Set([State()]), [State()])
    while let state = pending.popLast() {
      var killed = state
      if state.life == 0 { (killed.life, killed.nextStore) = (1, 0) }
      pending += [killed, stepWriter(state), stepReader(state)].filter { seen.insert($0).inserted }
    }
  }

  private func probe(_ time: Int) -> [Store] {
    let stores: [Store] = [.export(revision: time), .confirmedAt(time)]
    return mutant == .confirmsBeforeExport ? stores.reversed() : stores
  }

  /// The checkpoint has revision 1.
  private func stores(life: Int) -> [Store] {
    guard life > 0 else { return probe(1) + [.available(1)] + probe(2) + [.export(revision: 3)] }
    var start: [Store] = [.available(0), .confirmedAt(0), .export(revision: 1)]
    if mutant == .clearsAvailableAfterExport { start.append(start.removeFirst()) }
    if mutant == .keepsConfirmedAt { start.remove(at: 1) }
    let (catchUp, serve) = (reachesUpstream ? probe(4) : [], [Store.available(mutant == .reusesAvailable ? 1 : 2)])
    return start + (mutant == .servesBeforeCatchingUp ? serve + catchUp : catchUp + serve)
  }

  private var loads: [Load] {
    switch mutant {
    case .loadsConfirmedAtFirst: [.confirmedAt, .available, .pin, .reload]
    case .pinsBeforeConfirmedAt: [.available, .pin, .confirmedAt, .reload]
    case .pinsFirst: [.pin, .available, .confirmedAt, .reload]
    default: [.available, .confirmedAt, .pin, .reload]
    }
  }

  private func stepWriter(_ state: State) -> State {
    guard let store = stores(life: state.life).dropFirst(state.nextStore).first else { return state }
    var next = state
    next.nextStore += 1
    switch store {
    case .available(let value): next.memory.available = value
    case .confirmedAt(let time): next.memory.confirmedAt = time
    case .export(let revision): next.memory.revision = revision
    }
    return next
  }

  private mutating func stepReader(_ state: State) -> State {
    var next = state
    next.nextLoad = (state.nextLoad + 1) % loads.count
    switch loads[state.nextLoad] {
    case .available: next.loaded.available = state.memory.available
    case .confirmedAt: next.loaded.confirmedAt = state.memory.confirmedAt
    case .pin: next.loaded.revision = state.memory.revision
    case .reload:
      next.loaded = Words()
      if state.loaded.available != state.memory.available, mutant != .noReload {
        hasRetried = true
      } else if state.loaded.available != 0 {
        check(state)
        next.lastRevision = state.loaded.revision
      }
    }
    return next
  }

  private mutating func check(_ state: State) {
    revisions.insert(state.loaded.revision)
    if state.loaded.revision < state.loaded.confirmedAt { violations.insert(.olderThanConfirmed) }
    if reachesUpstream, state.loaded.revision < state.lastRevision { violations.insert(.rolledBack) }
  }
}
