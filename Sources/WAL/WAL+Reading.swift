/// A run of consecutive groups, for reading entries back for lagging members while the log is open. Only entries
/// written since `open` can be read. Their positions are recorded as they are written, so a read needs no search.
struct GroupRun {
  /// The approximate size of a run in bytes. A run is read at once.
  static let length: UInt64 = 512 << 10

  let start: LogPosition
  /// The chain value before its first record.
  let chain: UInt32
  var end: UInt64
  /// The highest index of any entry in it, superseded ones included.
  var maximumIndex: UInt64 = 0
}

extension WAL {
  /// Records the position of the group that is being submitted at the segment's end.
  func recordGroupRun(length: Int) {
    if groupRuns.last.map({ $0.start.generation != active.generation || $0.end - $0.start.offset >= GroupRun.length })
      ?? true
    {
      let start = LogPosition(generation: active.generation, offset: active.end)
      groupRuns.append(GroupRun(start: start, chain: active.chain, end: active.end))
    }
    let last = groupRuns.count - 1
    groupRuns[last].end += UInt64(length)
    groupRuns[last].maximumIndex = max(groupRuns[last].maximumIndex, openMaximumIndex)
  }

  func dropGroupRuns(through generation: UInt64) {
    let gone = groupRuns.prefix { $0.start.generation <= generation }
    lastUnreadable = gone.reduce(readableAfter) { max($0, $1.maximumIndex) }
    groupRuns.removeFirst(gone.count)
  }

  /// Calls `take` with the durable entries from `first` to the end of one `GroupRun`, in order. That usually takes one
  /// disk read. If `first` cannot be read, it delivers nothing and raises `readableAfter` to the last entry.
  package func read(from first: UInt64, _ take: (LogMark, UnsafeRawBufferPointer) -> Void) {
    var next = first
    for stretch in groupRuns where stretch.maximumIndex >= first && stretch.start < durablePosition && next == first {
      let generation = stretch.start.generation
      let end = generation == durablePosition.generation ? min(stretch.end, durablePosition.offset) : stretch.end
      var chain = stretch.chain
      do throws(WALError) {
        var reader = try SegmentReader(device, name: segmentName(generation), generation: generation, syncs: false)
        let (_, bad) = try reader.scan(from: stretch.start.offset, limit: end, chain: &chain) { record, payload, _ in
          // Entries with the same index and term are identical. An entry with another term was superseded.
          guard record.kind == .entry, record.index == next, record.term == term(at: next) else { return }
          take(LogMark(index: next, term: record.term), payload)
          next += 1
        }
        if bad != nil { break }
      } catch {
        break
      }
    }
    if next == first { lastUnreadable = max(readableAfter, last.index) }
  }
}
