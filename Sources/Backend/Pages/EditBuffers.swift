// Work memory for the edits of a batch, allocated once for each database.

/// Trivial. Its owner calls `free`.
struct EditBuffers {
  /// For copies of two pages.
  let page: UnsafeMutableRawPointer
  let sibling: UnsafeMutableRawPointer
  /// For keys. Each holds the longest key plus 8 bytes.
  let separator: UnsafeMutableRawPointer
  let fence: UnsafeMutableRawPointer
  let entry: UnsafeMutableRawPointer
  /// For the fence keys of a page that is being verified.
  let low: UnsafeMutableRawPointer
  let high: UnsafeMutableRawPointer

  init(pageSize: Int) {
    func allocate(_ count: Int) -> UnsafeMutableRawPointer {
      let buffer = UnsafeMutableRawPointer.allocate(byteCount: count, alignment: 64)
      // Unused bytes may be copied into a page.
      buffer.initializeMemory(as: UInt8.self, repeating: 0, count: count)
      return buffer
    }
    (page, sibling) = (allocate(pageSize), allocate(pageSize))
    (separator, fence, entry) = (allocate(pageSize + 8), allocate(pageSize + 8), allocate(pageSize + 8))
    (low, high) = (allocate(pageSize + 8), allocate(pageSize + 8))
  }

  func free() {
    for buffer in [page, sibling, separator, fence, entry, low, high] { buffer.deallocate() }
  }
}
