// Which regions of the file hold pages that no checkpoint has synced yet. A paced checkpoint syncs exactly these, so every
// write that a checkpoint relies on must be noted here. The scrub avoids them, because reading one from disk would write it back.

struct UnsyncedRegions {
  /// The size of a region: a power of two.
  let regionBytes: UInt64
  /// For each region, `written` counts the bytes written since the last checkpoint began, and `syncing` the earlier
  /// bytes that no checkpoint has synced yet. Both are capped at `regionBytes`.
  private var written: [UInt32] = []
  private var syncing: [UInt32] = []
  /// The regions where either count is not zero, so that a checkpoint's work does not grow with the file.
  private var listed: [Int] = []

  /// The most regions that one step spans. The span is bounded, because a step also writes the pages in it that have
  /// become dirty since the checkpoint began.
  private static let stepRegionsMax = 16

  init(regionBytes: Int) { self.regionBytes = UInt64(regionBytes) }

  private func region(of offset: UInt64) -> Int {
    Int(truncatingIfNeeded: offset &>> UInt64(truncatingIfNeeded: regionBytes.trailingZeroBitCount))
  }

  private func regions(offset: UInt64, count: Int) -> ClosedRange<Int> {
    region(of: offset)...region(of: offset + UInt64(max(count, 1)) - 1)
  }

  /// `runs` are ascending.
  mutating func note(_ runs: [PageRun]) {
    guard let last = runs.last else { return }
    reserve(through: region(of: last.offset &+ UInt64(truncatingIfNeeded: last.bytes.count)))
    for run in runs {
      var (region, left) = (region(of: run.offset), UInt64(truncatingIfNeeded: run.bytes.count))
      var room = regionBytes &- (run.offset & (regionBytes &- 1))
      while left > 0 {
        if written[region] == 0, syncing[region] == 0 { listed.append(region) }
        let part = min(left, room)
        written[region] = UInt32(truncatingIfNeeded: min(regionBytes, UInt64(written[region]) &+ part))
        (region, left, room) = (region &+ 1, left &- part, regionBytes)
      }
    }
  }

  /// Bytes that the checkpoint in flight must sync although no batch has written them.
  mutating func noteForCheckpoint(offset: UInt64, count: Int) {
    let regions = regions(offset: offset, count: count)
    reserve(through: regions.upperBound)
    for region in regions where syncing[region] == 0 {
      if written[region] == 0 { listed.append(region) }
      syncing[region] = 1
    }
  }

  private mutating func reserve(through region: Int) {
    guard region >= written.count else { return }
    syncing += repeatElement(0, count: region + 1 - written.count)
    written += repeatElement(0, count: region + 1 - written.count)
  }

  /// Moves the written regions to `syncing`. The regions of a failed checkpoint are still there, so this one syncs them
  /// too. `besideSpill`: the regions also stay written, because spilled pages may reach the file after this checkpoint's
  /// sync, or lie beyond its end.
  mutating func beginCheckpoint(besideSpill: Bool = false) {
    if mutant(.failedCheckpointsRegionsForgotten) { endCheckpoint() }
    for i in listed where written[i] > 0 {
      syncing[i] = min(UInt32(regionBytes), syncing[i] + written[i])
      if !besideSpill || mutant(.spilledRegionsForgotten) { written[i] = 0 }
    }
  }

  mutating func endCheckpoint() {
    for region in listed { syncing[region] = 0 }
    listed.removeAll { [written] in written[$0] == 0 }
  }

  /// What the checkpoint in flight must sync of the file's first `size` bytes, in ascending steps of at most a region's worth of
  /// written bytes. Sparse regions share a step, because each step costs the device a flush.
  func checkpointSteps(size: UInt64) -> [Range<UInt64>] {
    var steps: [(regions: ClosedRange<Int>, bytes: UInt64)] = []
    for region in listed.sorted() where region <= self.region(of: size - 1) && syncing[region] > 0 {
      let bytes = UInt64(syncing[region])
      if let last = steps.last, last.bytes + bytes <= regionBytes,
        region - last.regions.lowerBound < Self.stepRegionsMax
      {
        steps[steps.count - 1] = (last.regions.lowerBound...region, last.bytes + bytes)
      } else {
        steps.append((region...region, bytes))
      }
    }
    return steps.map {
      UInt64($0.regions.lowerBound) * regionBytes..<min(size, UInt64($0.regions.upperBound + 1) * regionBytes)
    }
  }

  func contains(offset: UInt64, count: Int) -> Bool {
    regions(offset: offset, count: count).contains { $0 < written.count && (written[$0] > 0 || syncing[$0] > 0) }
  }
}
