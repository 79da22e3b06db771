// A snapshot in shared memory. There are two descriptors, and the word `current` selects one. The writer fills the
// other and then switches `current`. A writer that is killed at any step therefore leaves a complete descriptor.
//
// A reader may copy a descriptor while the writer fills it again. The copy counts only if `current` is unchanged afterwards.

import Synchronization

struct Descriptor {
  private enum Field: Int {
    case limit, treeCount, firstWide, usedEnd
    /// The transaction that first exported the labels. Labels rarely change, and are copied only then.
    case naming
    case userWords = 8
    /// Two words for each tree.
    case roots = 16
    /// Four words for each tree.
    case labels = 128
  }

  let words: SharedWord

  private subscript(field: Field, index: Int = 0) -> UInt64 {
    @inline(__always) get { (words + field.rawValue + index).relaxed }
    @inline(__always) nonmutating set { (words + field.rawValue + index).relaxed = newValue }
  }

  func fill(from snapshot: SnapshotPointer, naming: UInt64, firstWide: Int?, usedEnd: Int) {
    let count = snapshot.pointee.treeCount
    self[.limit] = UInt64(snapshot.pointee.limit)
    self[.treeCount] = UInt64(count)
    self[.firstWide] = UInt64(firstWide ?? 0)
    self[.usedEnd] = UInt64(usedEnd)
    for i in 0..<wordsMax { self[.userWords, i] = snapshot.pointee.words[i] }
    for i in 0..<count {
      let root = snapshot.pointee.roots[i]
      self[.roots, 2 * i] = UInt64(root.page) | UInt64(root.checksum) << 32
      self[.roots, 2 * i + 1] = UInt64(root.level) | root.live << 8
    }
    guard self[.naming] != naming else { return }
    for i in 0..<4 * count { self[.labels, i] = snapshot.pointee.labels[i / 4].words[i % 4] }
    self[.naming] = naming
  }

  /// Copies all but the transaction and the base. Returns false if a value is impossible, which a torn copy may cause too.
  func copy(to snapshot: SnapshotPointer) -> Bool {
    let (limit, count) = (self[.limit], self[.treeCount])
    guard 1...UInt64(dirtyBit) ~= limit, count <= treesMax else { return false }
    snapshot.pointee.limit = PageID(limit)
    for i in 0..<wordsMax { snapshot.pointee.words[i] = self[.userWords, i] }
    for i in Int(count)..<max(Int(count), snapshot.pointee.treeCount) { snapshot.pointee.roots[i] = .empty }
    snapshot.pointee.treeCount = Int(count)
    for i in 0..<Int(count) {
      let (place, size) = (self[.roots, 2 * i], self[.roots, 2 * i + 1])
      guard size & 255 < depthLimit else { return false }
      snapshot.pointee.roots[i] = TreeRoot(
        page: PageID(truncatingIfNeeded: place), checksum: UInt32(place >> 32), level: Int32(size & 255),
        live: size >> 8)
    }
    let naming = Int(truncatingIfNeeded: self[.naming])
    guard naming != snapshot.pointee.naming || naming == 0 else { return true }
    for i in 0..<Int(count) {
      let words = SIMD4(
        self[.labels, 4 * i], self[.labels, 4 * i + 1], self[.labels, 4 * i + 2], self[.labels, 4 * i + 3])
      guard let label = TreeLabel(words: words) else { return false }
      snapshot.pointee.labels[i] = label
    }
    snapshot.pointee.naming = naming
    return true
  }

  /// What can be known about an exported snapshot without pinning it.
  struct Summary {
    var transaction: UInt64
    var limit: Int
    var firstWide: Int?
    /// As `FreeSpace.usedEnd`. It covers all earlier snapshots too.
    var usedEnd: Int
    var words: [UInt64]
  }

  fileprivate func summary(transaction: UInt64) -> Summary {
    let firstWide = Int(min(self[.firstWide], UInt64(dirtyBit)))
    return Summary(
      transaction: transaction, limit: Int(min(self[.limit], UInt64(dirtyBit))),
      firstWide: firstWide == 0 ? nil : firstWide, usedEnd: Int(min(self[.usedEnd], UInt64(dirtyBit))),
      words: (0..<wordsMax).map { self[.userWords, $0] })
  }
}

extension SharedMemory {
  var exported: Descriptor.Summary {
    while true {
      let current = self[.current].pointee.load(ordering: .acquiring)
      let summary = descriptor(of: current).summary(transaction: current >> 1)
      atomicMemoryFence(ordering: .acquiring)
      if self[.current].relaxed == current { return summary }
    }
  }
}
