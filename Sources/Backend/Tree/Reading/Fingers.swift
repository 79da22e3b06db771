// One reader's fingers. A join reads several trees in turn, so each has its own. Trees that share one only lose its speed.

import CDescent

/// A trivial handle. One thread at a time uses it, and its owner calls `free`.
struct Fingers {
  private struct State {
    /// The snapshot whose leaves the fingers are on.
    var transaction: UInt64 = 0
    var all: InlineArray<8, Finger>
  }

  private let state: UnsafeMutablePointer<State>

  init() {
    state = .allocateCacheLines()
    let none = nt_pages(
      base: state, shift: 0, size: 0, verified: nil, prefix: state, prefix_length: 0, root: 0, level: 0, limit: 0,
      verify: { _, _, _ in false }, context: nil)
    state.initialize(to: State(all: InlineArray(repeating: Finger(none))))
  }

  func free() { state.deallocate() }

  /// Must follow each pin. A leaf of another snapshot may have been replaced and reused.
  @inline(__always) func enter(_ transaction: UInt64) {
    guard _slowPath(state.pointee.transaction != transaction) else { return }
    state.pointee.transaction = transaction
    for i in state.pointee.all.indices {
      state.pointee.all[i].preparedRoot = -1
      if !mutant(.fingersOutliveSnapshots) { state.pointee.all[i].root = 0 }
    }
  }

  @inline(__always) func finger(of tree: TreeID, packedID: UInt32) -> UnsafeMutablePointer<Finger> {
    // A stored property always has a pointer.
    let first = UnsafeMutableRawPointer(state.pointer(to: \.all).unsafelyUnwrapped)
    return first.assumingMemoryBound(to: Finger.self) + (Int(tree.raw) &- Int(packedID)) & 7
  }
}
