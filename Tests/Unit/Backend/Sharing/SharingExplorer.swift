// Visits every state of the sharing model, breadth first, so the first violation has a shortest trace.

struct SharingExplorer {
  typealias Model = SharingModel

  /// How each visited state was first reached. The initial state is number 0 and has no entry.
  private var origins: [(parent: Int32, move: Model.Move)] = []
  /// 64-bit hashes instead of states. A million states collide with a probability below one in ten million.
  private var seen: Set<Int> = []
  private let run: Model.Run
  private(set) var events: Set<Model.Event> = []
  private(set) var violation: Model.Violation?
  /// The moves that lead to `violation`, one a line.
  private(set) var trace = ""

  var states: Int { seen.count }

  init(_ scenario: Model.Scenario, _ ordering: Model.Ordering, mutant: Model.Mutant? = nil) {
    precondition(MemoryLayout<Model.State>.alignment == 1, "padding would make equal states hash differently")
    run = Model.Run(scenario: scenario, ordering: ordering, mutant: mutant)
    let initial = Model.State.initial(scenario)
    _ = visit(initial)
    var level = [(number: 0, state: initial)]
    while !level.isEmpty { level = successors(of: level) }
  }

  /// Returns the new states that are one move away, or none after a violation.
  private mutating func successors(of level: [(number: Int, state: Model.State)]) -> [(Int, Model.State)] {
    var next: [(Int, Model.State)] = []
    var moves: [Model.Move] = []
    for (number, state) in level {
      state.list(&moves, run)
      for move in moves {
        var successor = state
        do { try successor.apply(move, run, &events) } catch {
          violation = error
          trace = replay(path(to: number) + [move])
          return []
        }
        guard visit(successor) else { continue }
        origins.append((Int32(number), move))
        next.append((origins.count, successor))
      }
    }
    return next
  }

  /// Returns whether the state is new.
  private mutating func visit(_ state: Model.State) -> Bool {
    var hasher = Hasher()
    withUnsafeBytes(of: state) { hasher.combine(bytes: $0) }
    return seen.insert(hasher.finalize()).inserted
  }

  private func path(to number: Int) -> [Model.Move] {
    guard number > 0 else { return [] }
    let (parent, move) = origins[number - 1]
    return path(to: Int(parent)) + [move]
  }

  private func replay(_ moves: [Model.Move]) -> String {
    var state = Model.State.initial(run.scenario)
    var events: Set<Model.Event> = []
    var lines: [String] = []
    for move in moves {
      lines.append(state.describe(move))
      do { try state.apply(move, run, &events) } catch { lines.append("violation: \(error)") }
    }
    return lines.joined(separator: "\n")
  }
}
