// Wrong hints, which lead lookups into any page.

@testable import NeedletailBackend

extension TreeView {
  /// Gives the tree its hints at once, and changes all their fields but the tags.
  func scrambleHints(_ noise: UInt32) {
    for table in [hints, finger?.pointee.seeks.table] {
      guard let buckets = table?.buckets(of: id, entries: hintedEntries, gets: 1 << 20),
        let words = buckets.start?.assumingMemoryBound(to: UInt32.self)
      else { continue }
      // A corrupt count of entries can ask for the whole table.
      for i in 0..<min(Int(buckets.count) * 8, 4096) where words[i] != 0 { words[i] ^= (noise &* UInt32(i + 1)) & ~255 }
    }
  }
}
