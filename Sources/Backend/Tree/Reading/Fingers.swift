// Where one reader's last lookups have ended, so that keys in order need no descent. CDescent/fingers.h uses them.

import CDescent

/// A reader's state for one tree.
struct Finger {
  var position: nt_finger
  /// The last get's tree as the descent takes it. Assembling that anew would be a fifth of a get's instructions.
  var pages: nt_pages
  /// The root for which `pages` is valid, or -1.
  var preparedRoot = -1
  var seeks: SeekHints
}

extension UnsafeMutablePointer<Finger> {
  // A stored property always has a pointer.
  @inline(__always) var position: UnsafeMutablePointer<nt_finger> { pointer(to: \.position).unsafelyUnwrapped }
  @inline(__always) var pages: UnsafeMutablePointer<nt_pages> { pointer(to: \.pages).unsafelyUnwrapped }
  @inline(__always) var seeks: UnsafeMutablePointer<SeekHints> { pointer(to: \.seeks).unsafelyUnwrapped }
}

/// A trivial handle. One thread at a time uses it, and its owner calls `free`.
struct Fingers {
  private struct State {
    /// The snapshot whose leaves the fingers are on.
    var transaction: UInt64 = 0
    var all: InlineArray<8, Finger>
  }

  private let state: UnsafeMutablePointer<State>

  /// `meter` is the reader's.
  init(_ meter: MissMeter, seekHints: RecordHints?) {
    var finger = nt_finger()
    finger.verify = { verifyForDescent($0, BranchPage($1), child: $2) }
    finger.context = UnsafeMutableRawPointer(meter.state)
    state = .allocateCacheLines()
    let none = nt_pages(
      base: state, shift: 0, size: 0, verified: nil, prefix: state, prefix_length: 0, root: 0, level: 0, limit: 0,
      seed: 0, guesses: false, omits_prefix: false, trusts_ends: false, buckets: nil, bucket_count: 0, key_count: 0,
      finger: nil)
    let seeks = SeekHints(table: seekHints, pages: none)
    state.initialize(to: State(all: InlineArray(repeating: Finger(position: finger, pages: none, seeks: seeks))))
  }

  func free() { state.deallocate() }

  /// Must follow each pin. A leaf of another snapshot may have been replaced and reused.
  @inline(__always) func enter(_ transaction: UInt64) {
    guard _slowPath(state.pointee.transaction != transaction) else { return }
    state.pointee.transaction = transaction
    for i in state.pointee.all.indices {
      (state.pointee.all[i].preparedRoot, state.pointee.all[i].seeks.preparedRoot) = (-1, -1)
      if !mutant(.fingersOutliveSnapshots) { state.pointee.all[i].position.root = 0 }
    }
  }

  /// A join reads several trees in turn, so each has its own finger. Trees that share one only lose its speed.
  @inline(__always) func finger(of tree: TreeID, packedID: UInt32) -> UnsafeMutablePointer<Finger> {
    // A stored property always has a pointer.
    let first = UnsafeMutableRawPointer(state.pointer(to: \.all).unsafelyUnwrapped)
    return first.assumingMemoryBound(to: Finger.self) + (Int(tree.raw) &- Int(packedID)) & 7
  }
}

/// Verifies a page where the fast descent meets it. The checked path reports a failure. It also takes over from a lookup
/// that is being timed, because the meter must not count a miss twice.
private func verifyForDescent(_ pages: UnsafePointer<nt_pages>, _ branch: BranchPage, child: Int) -> Bool {
  guard let bits = pages.pointee.verified, let context = pages.pointee.finger?.pointee.context else { return false }
  let meter = MissMeter(state: context.assumingMemoryBound(to: MissMeter.State.self))
  guard !meter.isCold, !meter.shouldTime(reads: 0) else { return false }
  // While most gets are the first of their page, few keys come again, and hints would cost a tenth of the time.
  pages.pointee.finger?.pointee.uncounted_gets = 2
  let verified = VerifiedPages(bits: bits)
  let source = PageSource(
    base: pages.pointee.base, shift: pages.pointee.shift, pageSize: pages.pointee.size, limit: pages.pointee.limit,
    verified: verified, scratch: nil, meter: meter)
  return (try? source.verify(child: child, of: branch, level: branch.level &- 1, verified)) != nil
}
