// Read-ahead for scans of a file that is larger than memory.
//
// Kernel read-ahead is disabled for such a file (`FilePageStore.adviseReads`), because it follows file order and not
// key order. A scan instead requests the next leaves from their parent: four at first, and twice as many whenever a
// quarter of them remain. The disk reads them in parallel, so a long scan rarely waits and a short one wastes few
// reads.

struct ReadAhead {
  init(windowMax: Int = 64) { self.windowMax = windowMax }

  private let windowMax: Int

  /// The page whose children or values have been requested, and the first unrequested one, counted in the scan's
  /// direction.
  private var page: UnsafeRawPointer?
  private var end = 0
  private var isForward = true
  /// The size of the last request.
  private var window = 2

  /// The children of `branch` to request before the scan enters child `index`, or nil if none is due.
  mutating func next(at index: Int, of branch: BranchPage, isForward: Bool) -> ClosedRange<Int>? {
    next(at: index, of: branch.page, last: branch.count, isForward: isForward)
  }

  /// The same for any page whose entries are numbered from 0 to `last`.
  mutating func next(at index: Int, of page: UnsafeRawPointer, last: Int, isForward: Bool) -> ClosedRange<Int>? {
    let position = isForward ? index : last - index
    if page != self.page || isForward != self.isForward || end < position {
      self.page = page
      self.isForward = isForward
      end = position
    }
    guard end <= last, 4 * (end - position) <= window else { return nil }
    window = min(2 * window, windowMax)
    let first = end
    end = min(first + window, last + 1)
    return isForward ? first...end - 1 : last - end + 1...last - first
  }

  /// Requests the children, with one call for each contiguous run.
  static func request(_ source: PageSource, _ branch: BranchPage, _ children: ClosedRange<Int>) {
    var first = branch.child(children.lowerBound)
    var count = 1
    for i in children.dropFirst() {
      let id = branch.child(i)
      if Int(id) == Int(first) + count {
        count += 1
      } else {
        source.startReading(first, count: count)
        (first, count) = (id, 1)
      }
    }
    source.startReading(first, count: count)
  }
}
