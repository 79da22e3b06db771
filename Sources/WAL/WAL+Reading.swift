/// Reading entries back while the log is open, for members that are behind. Only what this life of the log has written can be read: it notes
/// where as it goes, so that nothing has to be searched.
struct Stretch {
  /// About so many bytes of groups are one stretch, and read at once.
  static let length: UInt64 = 512 << 10

  let start: LogPosition
  /// Of the records before it.
  let chain: UInt32
  var end: UInt64
  /// The highest index of any entry in it, superseded ones included.
  var maximumIndex: UInt64 = 0
}

extension WAL {
  /// The open group is about to be written at the segment's end.
  func noteStretch(length: Int) {
    if stretches.last.map({ $0.start.generation != active.generation || $0.end - $0.start.offset >= Stretch.length })
      ?? true
    {
      let start = LogPosition(generation: active.generation, offset: active.end)
      stretches.append(Stretch(start: start, chain: active.chain, end: active.end))
    }
    let last = stretches.count - 1
    stretches[last].end += UInt64(length)
    stretches[last].maximumIndex = max(stretches[last].maximumIndex, openMaximumIndex)
  }

  func forgetStretches(through generation: UInt64) {
    let gone = stretches.prefix { $0.start.generation <= generation }
    lastUnreadable = gone.reduce(readableAfter) { max($0, $1.maximumIndex) }
    stretches.removeFirst(gone.count)
  }

  /// Gives durable entries from `first` on, in order, to the end of a stretch: one read of the disk as a rule. None where `first` can't
  /// be read; then `readableAfter` becomes the last entry.
  package func read(from first: UInt64, _ take: (LogMark, UnsafeRawBufferPointer) -> Void) {
    var next = first
    for stretch in stretches where stretch.maximumIndex >= first && stretch.start < durablePosition && next == first {
      let generation = stretch.start.generation
      let end = generation == durablePosition.generation ? min(stretch.end, durablePosition.offset) : stretch.end
      var chain = stretch.chain
      do throws(WALError) {
        var reader = try SegmentReader(device, name: segmentName(generation), generation: generation, syncs: false)
        let (_, bad) = try reader.scan(from: stretch.start.offset, limit: end, chain: &chain) { record, payload, _ in
          // Entries of one index and term are equal; all others were superseded.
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
