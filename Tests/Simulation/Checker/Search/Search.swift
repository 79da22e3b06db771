// The search for a linearization: Wing and Gong's algorithm, with Lowe's just-in-time linearization and memoization.
//
// The search walks the events. It *takes* (linearizes) calls only when it reaches the response of a call that is not
// yet taken. Any open call may then go first, and each choice is a branch of a depth-first search. The delay loses no
// order: each call in an order can be deferred until a response forces it or a later call. A *configuration* is the
// forcing event, the open calls that were taken, and the state. All paths to a configuration have the same outcome, so
// it is explored once.
//
// Four rules prune branches:
// - A pure call, which changes no state, is taken as soon as its response matches. In any valid order it can be moved
//   to that point. The exception is if taking it would pass the deadline of a call that might still be taken.
// - A state is not entered if an open call with a response can never be taken after it.
// - A state is not entered if it cannot lead to the next pure call's response, and no call that can be taken before
//   that response leads to a state that can.
// - A call with neither a response nor a deadline is taken only while a call that depends on it is open. In any valid
//   order it can be moved to just before the next such call, or be omitted if there is none.

struct Search<M: Model> {
  private let history: History
  private var model: M
  private let plan: SlotPlan
  private let goals: Goals
  private let wordCount: Int

  // The state of the walk. Between choices, `taken`, `state` and `latest` describe the configuration at `position`.
  private var position = 0
  /// The call in each slot that is open at `position`, or −1.
  private var occupants: [Int32]
  private var taken: [UInt64]
  private var state: StateID = 0
  /// The latest start of all taken calls. A call whose deadline is at or before it can no longer be taken.
  private var latest = -1

  private struct Frame {
    var position: Int
    var state: StateID
    var latest: Int
    /// The next choice: −1 for the call whose response forces the choice, and then the slots in order.
    var next: Int
  }

  private var frames: [Frame] = []
  /// The `taken` bits of each frame, `wordCount` words per frame.
  private var frameWords: [UInt64] = []

  private var seen: RowTable
  private var row: [UInt64]
  private var deepest = 0
  private var steps = 0

  init(_ history: History, _ model: M) {
    self.history = history
    self.model = model
    plan = SlotPlan(history)
    goals = Goals(history, model)
    wordCount = max(1, (plan.slotCount + 63) / 64)
    occupants = [Int32](repeating: -1, count: plan.slotCount)
    taken = [UInt64](repeating: 0, count: wordCount)
    seen = RowTable(width: wordCount + 1)
    row = [UInt64](repeating: 0, count: wordCount + 1)
  }

  mutating func run(until deadline: Deadline, bytes: Int) -> Verdict {
    state = model.initialState()
    if walk() { return .linearizable }
    while !frames.isEmpty {
      steps += 1
      if steps & 0xFF == 0 {
        if deadline.hasPassed { return .unknown(.time) }
        if byteCount > bytes || seen.count >= Int32.max / 2 { return .unknown(.memory) }
      }
      if takeNext(), walk() { return .linearizable }
    }
    let call = history.calls[Int(history.events[deepest].call)]
    return .notLinearizable(Refutation(callLine: call.startLine, responseLine: call.endLine ?? call.startLine))
  }

  private var byteCount: Int {
    seen.byteCount + model.byteCount + frames.capacity * MemoryLayout<Frame>.stride + frameWords.capacity * 8
  }

  // MARK: The walk

  /// Advances to the next response that forces a choice, and pushes a frame unless that configuration was visited.
  /// Returns true at the end of the events, which means that a linearization was found.
  private mutating func walk() -> Bool {
    while position < history.events.count {
      let event = history.events[position]
      let call = Int(event.call)
      if event.isEnd {
        let slot = plan.slots[call]
        if taken[slot >> 6] & 1 << UInt64(slot & 63) == 0 {
          takePure()
          if taken[slot >> 6] & 1 << UInt64(slot & 63) == 0 {
            pushFrame()
            return false
          }
        }
      }
      forward(event, call)
    }
    return true
  }

  private mutating func pushFrame() {
    deepest = max(deepest, position)
    row[0] = UInt64(position) << 32 | UInt64(UInt32(bitPattern: state))
    for word in 0..<wordCount { row[word + 1] = taken[word] }
    guard seen.insert(row).isNew else { return }
    frames.append(Frame(position: position, state: state, latest: latest, next: -1))
    frameWords.append(contentsOf: taken)
  }

  private mutating func forward(_ event: Event, _ call: Int) {
    if event.isEnd { vacate(call) } else { occupants[plan.slots[call]] = Int32(truncatingIfNeeded: call) }
    for closed in plan.closed(at: position) { vacate(Int(closed)) }
    position += 1
  }

  private mutating func vacate(_ call: Int) {
    let slot = plan.slots[call]
    occupants[slot] = -1
    taken[slot >> 6] &= ~(1 << UInt64(slot & 63))
  }

  /// Undoes the walk back to `target`. Does not restore `taken`.
  private mutating func rewind(to target: Int) {
    while position > target {
      position -= 1
      let event = history.events[position]
      for closed in plan.closed(at: position) { occupants[plan.slots[Int(closed)]] = closed }
      occupants[plan.slots[Int(event.call)]] = event.isEnd ? event.call : -1
    }
  }

  /// Takes every open pure call whose response matches the state.
  private mutating func takePure() {
    let bound = firstOpenDeadline
    for slot in occupants.indices {
      let call = Int(occupants[slot])
      guard call >= 0, isOpen(slot), model.isPure(call), history.calls[call].start < bound else { continue }
      guard model.apply(call, to: state, by: history.events[position].time_ns) != nil else { continue }
      taken[slot >> 6] |= 1 << UInt64(slot & 63)
      latest = max(latest, history.calls[call].start)
    }
  }

  private func isOpen(_ slot: Int) -> Bool { taken[slot >> 6] & 1 << UInt64(slot & 63) == 0 }

  /// The earliest deadline of the calls without a response that may still be taken.
  private var firstOpenDeadline: Int {
    guard plan.hasDeadlines else { return .max }
    var first = Int.max
    for slot in occupants.indices where occupants[slot] >= 0 && isOpen(slot) {
      if let deadline = history.calls[Int(occupants[slot])].deadline, deadline > latest { first = min(first, deadline) }
    }
    return first
  }

  // MARK: Choices

  /// Tries the next choice of the top frame. Returns false if there is none, or if it fails.
  private mutating func takeNext() -> Bool {
    let top = frames.count - 1
    let frame = frames[top]
    rewind(to: frame.position)
    let forcing = history.events[position].call
    let slot: Int
    if frame.next < 0 {
      slot = plan.slots[Int(forcing)]
    } else {
      guard frame.next < occupants.count else {
        frames.removeLast()
        frameWords.removeLast(wordCount)
        return false
      }
      slot = frame.next
      guard occupants[slot] >= 0, occupants[slot] != forcing else {
        frames[top].next += 1
        return false
      }
    }
    frames[top].next += 1
    state = frame.state
    latest = frame.latest
    for word in 0..<wordCount { taken[word] = frameWords[top * wordCount + word] }
    return isOpen(slot) && take(slot)
  }

  private mutating func take(_ slot: Int) -> Bool {
    let call = Int(occupants[slot])
    let start = history.calls[call].start
    if let deadline = history.calls[call].deadline, deadline <= latest { return false }
    if canWait(call) { return false }
    guard let after = model.apply(call, to: state, by: history.events[position].time_ns) else { return false }
    if !history.calls[call].isRepeatable {
      taken[slot >> 6] |= 1 << UInt64(slot & 63)
      latest = max(latest, start)
    }
    guard after != state else { return true }
    state = after
    return isViable
  }

  private mutating func canWait(_ call: Int) -> Bool {
    guard history.calls[call].end == nil, history.calls[call].deadline == nil,
      let dependents = model.dependents(of: call, in: state)
    else { return false }
    return !dependents.contains { $0 != call && occupants[plan.slots[$0]] == $0 && isOpen(plan.slots[$0]) }
  }

  /// Whether the remaining responses may still be satisfiable from this state.
  private var isViable: Bool {
    for slot in occupants.indices where occupants[slot] >= 0 && isOpen(slot) {
      let call = Int(occupants[slot])
      if history.calls[call].end != nil, model.isOverdue(call, in: state) { return false }
    }
    guard let goal = nextGoal, !model.mayReach(to: goal, state) else { return true }
    for slot in occupants.indices where occupants[slot] >= 0 && isOpen(slot) {
      if model.mayRedirect(Int(occupants[slot]), to: goal) { return true }
    }
    for event in history.events[position..<(history.calls[goal].end ?? position)] where !event.isEnd {
      if model.mayRedirect(Int(event.call), to: goal) { return true }
    }
    return false
  }

  /// The pure call with the earliest response among those not yet taken.
  private var nextGoal: Int? {
    var index = goals.first[position]
    while index < goals.calls.count {
      let goal = goals.calls[index]
      let isTaken = history.calls[goal].start < position && !isOpen(plan.slots[goal])
      if !isTaken { return goal }
      index += 1
    }
    return nil
  }
}

/// The pure calls that have responses, in response order.
private struct Goals {
  let calls: [Int]
  /// For each event, the index of the first of `calls` whose response is at or after it.
  let first: [Int]

  init<M: Model>(_ history: History, _ model: M) {
    var calls: [Int] = []
    var first: [Int] = []
    for event in history.events {
      first.append(calls.count)
      if event.isEnd, model.isPure(Int(event.call)) { calls.append(Int(event.call)) }
    }
    self.calls = calls
    self.first = first
  }
}
