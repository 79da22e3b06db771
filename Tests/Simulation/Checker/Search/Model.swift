// The sequential specification that the search checks against. The model interns states as numbers, so the search can
// compare and store them cheaply.

typealias StateID = Int32

protocol Model {
  mutating func initialState() -> StateID

  /// The state after a call, or nil if its response contradicts the state. It may also be nil for a call that has no
  /// response and would change nothing. `time_ns` is a time by which the call has taken effect.
  mutating func apply(_ call: Int, to state: StateID, by time_ns: Int64) -> StateID?

  /// Whether the call never changes any state. Such a call is linearized as soon as its response matches.
  func isPure(_ call: Int) -> Bool

  /// Whether the completed call can no longer be linearized in this state or any successor. Always false is a safe
  /// result.
  func isOverdue(_ call: Int, in state: StateID) -> Bool

  /// Whether the pure call `goal` may match `state`, or a successor reached only by calls for which `mayRedirect` is
  /// false. The search prunes a state if this is false and `mayRedirect` is false for every open call. Always true is a
  /// safe result.
  func mayReach(to goal: Int, _ state: StateID) -> Bool

  /// Whether `call` may lead, from any state, to one for which `mayReach` is true.
  func mayRedirect(_ call: Int, to goal: Int) -> Bool

  /// The only calls that can require `call`, which has no response, to take effect in `state`. It can be moved after any
  /// other call. Nil means all calls, and is always a safe result.
  mutating func dependents(of call: Int, in state: StateID) -> [Int]?

  /// The memory used for states.
  var byteCount: Int { get }
}

extension Model {
  func isOverdue(_ call: Int, in state: StateID) -> Bool { false }
  func mayReach(to goal: Int, _ state: StateID) -> Bool { true }
  func mayRedirect(_ call: Int, to goal: Int) -> Bool { true }
  func dependents(of call: Int, in state: StateID) -> [Int]? { nil }
}
