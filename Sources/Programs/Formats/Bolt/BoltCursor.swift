// Iterates over the key-value pairs of one bucket in key order.
import Glibc

package struct BoltCursor {
  private let file: BoltFile
  /// The pages from the bucket's root to the current leaf, each with the index of its next element.
  private var path: [(page: BoltPage, next: Int)]
  private var lastKey: [UInt8] = []
  private var isFirst = true

  init(_ file: BoltFile, page: UInt64) throws(BoltError) { self.init(file, try file.page(page)) }

  init(_ file: BoltFile, _ root: BoltPage) {
    self.file = file
    path = [(root, 0)]
  }

  /// The next pair; nil at the end. Its bytes are valid until the next call.
  package mutating func next() throws(BoltError) -> BoltItem? {
    while let (page, at) = path.last {
      guard at < page.count else {
        path.removeLast()
        continue
      }
      path[path.count - 1].next = at + 1
      guard page.isLeaf else {
        // A valid tree in a file of at most 2⁶⁴ bytes cannot be deeper.
        guard path.count < 64 else { throw page.damaged("its tree is too deep") }
        path.append((try file.page(page.child(at)), 0))
        continue
      }
      let item = try page.item(at)
      guard isFirst || isAscending(item.key) else { throw page.damaged("its keys are not in order") }
      isFirst = false
      lastKey.removeAll(keepingCapacity: true)
      lastKey.append(contentsOf: item.key)
      return item
    }
    return nil
  }

  private func isAscending(_ key: UnsafeRawBufferPointer) -> Bool {
    lastKey.withUnsafeBytes { last in
      let common = min(last.count, key.count)
      if common > 0, let a = last.baseAddress, let b = key.baseAddress {
        let order = memcmp(a, b, common)
        if order != 0 { return order < 0 }
      }
      return last.count < key.count
    }
  }

  /// A corruption error for the current page.
  package func damaged(_ why: String) -> BoltError { .damaged(page: path.last?.page.id ?? 0, why: why) }
}
