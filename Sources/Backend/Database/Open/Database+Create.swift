// Formatting a new file, and recognizing one whose formatting a crash has interrupted.

import Glibc

extension Database {
  /// The largest size that any release gives a new file.
  private static let sizeAtCreation: UInt64 = 2 << 20

  /// Whether a crash has interrupted `format`. Such a file has no valid meta page, is no longer than a new file, and
  /// contains only zeros apart from the first meta page and the bitmap headers. Any other file may hold data and must
  /// not be overwritten.
  static func isUnfinished(_ store: any MappedFile) -> Bool {
    guard store.size <= sizeAtCreation else { return false }
    let bytes = UnsafeRawBufferPointer(start: store.base, count: Int(store.size))
    guard store.size >= UInt64(metaSize) else { return bytes.allSatisfy { $0 == 0 } }
    guard Meta.isFragment(store.base) else { return false }
    var headers: [Int] = []
    for pageSize in PageGeometry.pageSizes {
      let layout = FileLayout(pageSize: pageSize)
      let groupBytes = layout.groupPages * pageSize
      for group in 0...bytes.count / groupBytes {
        headers.append(layout.bitmapPage(group: group, area: 0) * pageSize)
      }
    }
    var position = metaSize
    for header in headers.sorted() where header >= position && header + headerSize <= bytes.count {
      guard isZero(bytes[position..<header]) else { return false }
      position = header + headerSize
    }
    return isZero(bytes[position...])
  }

  static func isZero(_ bytes: Slice<UnsafeRawBufferPointer>) -> Bool {
    let bytes = UnsafeRawBufferPointer(rebasing: bytes)
    // Test for emptiness before the load. An empty slice has an address too, which may be beyond the end of the file.
    guard let first = bytes.baseAddress, !bytes.isEmpty else { return true }
    return first.load(as: UInt8.self) == 0 && memcmp(first, first + 1, bytes.count - 1) == 0
  }

  /// Creates an empty database in an empty store. The meta page is written last: until then, `isUnfinished` holds.
  static func format(
    _ store: any PageStore, pageSize: Int, storeID: UInt64 = .random(in: 1...UInt64.max), checkpoint: UInt64 = 1
  ) throws(DatabaseError) {
    let geometry = try PageGeometry(pageSize: pageSize)
    let stride = FileLayout.metaStride(pageSize: pageSize)
    if store.size > 0, !mutant(.sizeNotRestated) { try store.restateSize() }
    // An interrupted creation may have left any length. Round a longer file up to the largest size of a new one.
    let size = store.size > store.initialSize ? sizeAtCreation : store.initialSize
    try store.grow(to: max(size, UInt64(8 * stride)))
    let pages = store.size >> geometry.shift
    let meta = Meta(checkpoint: checkpoint, transaction: 1, pages: pages, storeID: storeID)
    let free = FreeSpace(geometry: geometry, pages: Int(pages))
    try writeEmptyBitmap(free, area: 0, store: store)
    try store.sync()
    try Checkpointer.writeMeta(meta, slot: 0, store: store, pageSize: pageSize)
    try store.sync()
  }

  private static func writeEmptyBitmap(
    _ free: FreeSpace, area: Int, store: any PageStore
  ) throws(DatabaseError) {
    let pageSize = free.geometry.pageSize
    let page = UnsafeMutableRawPointer.allocate(byteCount: pageSize, alignment: 64)
    defer { page.deallocate() }
    for group in 0..<free.groups {
      let id = free.layout.bitmapPage(group: group, area: area)
      memset(page, 0, pageSize)
      let header = MutablePageHeader(page)
      header.format(id: PageID(id), transaction: 1, level: 0, tree: 0, pageSize: pageSize)
      page.storeBytes(of: PageType.bitmap.rawValue, toByteOffset: 16, as: UInt8.self)
      header.seal(pageSize: pageSize)
      try store.write([PageRun(offset: UInt64(id) << free.geometry.shift, bytes: .init(start: page, count: pageSize))])
    }
  }
}
