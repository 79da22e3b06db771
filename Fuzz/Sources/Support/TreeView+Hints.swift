// Wrong hints, which lead lookups into any page.

@testable import NeedletailBackend

extension TreeView {
  /// Gives the tree its hints at once, and changes all their fields but the tags.
  func scrambleHints(_ noise: UInt32) {
    let pages = pages(gets: 1 << 20)
    guard let words = pages.buckets?.assumingMemoryBound(to: UInt32.self) else { return }
    // A corrupt count of entries can ask for the whole table.
    for i in 0..<min(Int(pages.bucket_count) * 8, 4096) where words[i] != 0 {
      words[i] ^= (noise &* UInt32(i + 1)) & ~255
    }
  }
}
