// The fast path of seeks, and its choice between two tables of hints. Its descent is in CDescent/descent.h.
//
// Seeks of existing keys share the hints of gets, if the tree has them. All others have a table of their own, because
// there is no limit to the absent keys, and their hints would displace those of gets.

import CDescent
import CNeedletail

/// A reader's state for the seeks in one tree.
struct SeekHints {
  /// The database's table for seeks. Nil if hints are disabled.
  let table: RecordHints?
  /// As in `Finger`.
  var pages: nt_pages
  var preparedRoot = -1
  /// NT_HINTS_FOR_ABSENT if `pages` has the buckets of `table`, and otherwise 0.
  var options = 0
  var policy = SeekPolicy()
}

typealias SeekPath = UnsafeMutablePointer<nt_path_step>

extension UnsafeMutablePointer<SeekHints> {
  /// Requires that `pages` is prepared. Returns the outcome.
  @inline(__always) fileprivate func seek(_ key: nt_span, _ path: SeekPath) -> Int {
    let options = pointee.options | (pointee.policy.hintsPay ? 0 : NT_HINTS_FOR_SAMPLE)
    // A stored property always has a pointer.
    let outcome = nt_best_descent().pointee.seek(pointer(to: \.pages).unsafelyUnwrapped, key, path, options)
    if pointee.policy.note(outcome) { pointee.preparedRoot = -1 }
    return outcome
  }
}

extension TreeView {
  /// Fills `path`, including the leaf, for a key that `isFast`. Returns false if the checked path must do it. Swift would
  /// copy the view to call a method of it.
  @inline(__always) static func seek(_ key: nt_span, _ path: SeekPath, in view: UnsafePointer<TreeView>) -> Bool {
    let isTimed = view.pointee.source.meter?.shouldTime(reads: 1) == true
    guard let finger = view.pointee.finger, _fastPath(!isTimed), _fastPath(finger.pointee.position.wait >= 0),
      _fastPath(finger.seeks.pointee.preparedRoot == Int(view.pointee.root.page))
    else { return slowSeek(key, path, view, isTimed: isTimed) }
    return finger.seeks.seek(key, path) & NT_SEEK_DONE != 0
  }

  /// The meter sends about one seek in a hundred here, which keeps the choice of hints up to date.
  @inline(never)
  private static func slowSeek(_ key: nt_span, _ path: SeekPath, _ view: UnsafePointer<TreeView>, isTimed: Bool) -> Bool
  {
    let start = isTimed ? nt_rough_nanoseconds() : nil
    defer { if let start { view.pointee.source.meter?.endTiming(start, reads: 1, at: nil) } }
    if let seeks = view.pointee.prepareSeeks() {
      let (outcome, root) = (seeks.seek(key, path), view.pointee.root)
      guard outcome & NT_SEEK_DONE != 0 else { return false }
      let entries = LeafPage(path[Int(root.level)].page).count
      seeks.pointee.policy.note(
        outcome, hasSmallEntries: entries &* 64 > view.pointee.source.pageSize, treeEntries: root.live)
      return true
    }
    var pages = view.pointee.pages(gets: 0)
    if isTimed, view.pointee.source.isCold { pages.guesses = false }
    return nt_best_descent().pointee.seek(&pages, key, path, 0) & NT_SEEK_DONE != 0
  }

  /// Chooses the table. Nil if this seek is to use no hints: keys in order are faster without storing any, and a cold
  /// reader's wrong guess could read a page from disk.
  @inline(__always) private func prepareSeeks() -> UnsafeMutablePointer<SeekHints>? {
    guard let finger, finger.pointee.position.wait >= 0, let hints, !source.isCold else { return nil }
    let (seeks, prepared) = (finger.seeks, finger.seeks.pointee.preparedRoot)
    // If trees take turns with a finger, each seek comes here. That costs more than hints save below a single branch.
    guard root.level > 1 || prepared < 0 || prepared == Int(root.page) else { return nil }
    let shared = seeks.pointee.policy.meetsAbsentKeys ? nil : hints.settledBuckets(of: id, entries: hintedEntries)
    let table = shared != nil ? hints : seeks.pointee.table
    guard let buckets = shared ?? table?.settledBuckets(of: id, entries: hintedEntries) else {
      _ = table?.buckets(of: id, entries: hintedEntries, gets: 1)
      return nil
    }
    seeks.pointee.pages = pages(seeks.pointee.policy.skipsHints ? nil : buckets, of: table)
    (seeks.pointee.preparedRoot, seeks.pointee.options) = (Int(root.page), shared == nil ? NT_HINTS_FOR_ABSENT : 0)
    return seeks
  }
}
