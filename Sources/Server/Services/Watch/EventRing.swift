// The event blocks of the most recent commits, for watchers that lag only slightly.
import NeedletailMVCC

/// Holds every change of the revisions (floor, newest]. A value type whose copies share the blocks.
struct EventRing: Sendable {
  /// Elements before `first` are nil, so that the array does not keep evicted blocks in memory.
  private var blocks: [EventBlock?] = []
  private var first = 0
  private(set) var floor: UInt64 = 0
  private var byteCount = 0

  mutating func removeAll(floor: UInt64) {
    blocks = []
    first = 0
    byteCount = 0
    self.floor = floor
  }

  /// The block must directly follow the newest one.
  mutating func append(_ block: EventBlock, bytesMax: Int) {
    blocks.append(block)
    byteCount += block.byteCount
    while byteCount > bytesMax, first < blocks.count {
      let oldest = present(first)
      byteCount -= oldest.byteCount
      floor = oldest.through
      blocks[first] = nil
      first += 1
    }
    if first > 64, first > blocks.count / 2 {
      blocks.removeFirst(first)
      first = 0
    }
  }

  private func present(_ place: Int) -> EventBlock {
    guard let block = blocks[place] else { preconditionFailure("the ring's block \(place) is gone, first is \(first)") }
    return block
  }

  /// The index of the first block with a revision above `revision`. O(log blocks).
  private func place(after revision: UInt64) -> Int {
    var low = first
    var high = blocks.count
    while low < high {
      let middle = (low + high) / 2
      if present(middle).through <= revision { low = middle + 1 } else { high = middle }
    }
    return low
  }

  /// Whether the ring holds all changes above `revision`, in at most `limit` bytes.
  func bytes(after revision: UInt64, upTo limit: Int) -> Bool {
    guard revision >= floor else { return false }
    var sum = 0
    for place in place(after: revision)..<blocks.count {
      sum += present(place).byteCount
      if sum > limit { return false }
    }
    return true
  }

  /// Calls `body` with the changes above `revision`, from about `bytesMax` bytes of blocks. Returns the last revision
  /// read.
  ///
  /// `compacted` is the oldest revision at which a watcher may start. Its events omit the previous key-value pair, to
  /// match a read from the store. Watchers that lag further started before the compaction, and receive earlier events
  /// in full.
  @discardableResult
  func read(
    after revision: UInt64, bytesMax: Int = .max, compacted: UInt64, _ body: (ChangeEvent) -> Void
  ) -> UInt64 {
    var sum = 0
    var reached = revision
    for place in place(after: revision)..<blocks.count where sum < bytesMax {
      let block = present(place)
      block.forEach(after: revision) { event in
        var event = event
        if event.revision.main == compacted { event.previous = nil }
        body(event)
      }
      reached = block.through
      sum += block.byteCount
    }
    return reached
  }
}
