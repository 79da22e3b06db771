// Reads a bbolt file in a single pass. The file is untrusted. Each page is read at most once, so a cycle cannot cause
// an infinite loop. Only the pages on the path to the current key-value pair are in memory.
import Glibc
import NeedletailSystem

/// Not thread-safe. The file must not change while it is open.
package final class BoltFile {
  /// The size limit of a page with its overflow pages. It fits the largest values that etcd can be configured to
  /// accept.
  private static let pageRunMax: UInt64 = 1 << 30

  package let pageSize: Int
  /// The total size of the pages. For a snapshot, this excludes the trailing digest.
  package let size: UInt64
  package let pages: UInt64
  package private(set) var pagesRead: UInt64 = 0
  private let root: UInt64
  private let file: File<BoltError>
  private let canAllocate: (Int) -> Bool
  /// A bit for each page that was read.
  private var visited: [UInt64] = []

  /// Throws `notBolt` if neither meta page is valid. `canAllocate` is passed the size of each page that has overflow
  /// pages. If it returns false, the read fails with `ENOMEM`.
  package init(_ path: String, canAllocate: @escaping (Int) -> Bool = { _ in true }) throws(BoltError) {
    self.canAllocate = canAllocate
    let file = try File<BoltError>(path)
    let (meta, length) = (try BoltFile.newestMeta(file), UInt64(file.size ?? 0))
    (pageSize, root, pages, size) = (
      meta.pageSize, meta.root, meta.pages, meta.pages.multipliedClamped(by: UInt64(meta.pageSize))
    )
    guard size <= length else { throw .damaged(page: length / UInt64(pageSize), why: "the file ends there") }
    self.file = file
    visited = [UInt64](repeating: 0, count: Int(pages / 64) + 1)
  }

  /// The valid meta page with the higher transaction ID. If the first is corrupt, the page size is unknown, so the
  /// second is searched for at every possible page size.
  private static func newestMeta(_ file: borrowing File<BoltError>) throws(BoltError) -> BoltMeta {
    let first = try meta(file, at: 0)
    if let first { return try newer(first, try meta(file, at: first.pageSize)) }
    for shift in 10...20 {
      if let second = try meta(file, at: 1 << shift), second.pageSize == 1 << shift { return second }
    }
    throw .notBolt
  }

  private static func newer(_ first: BoltMeta, _ second: BoltMeta?) throws(BoltError) -> BoltMeta {
    guard let second, second.pageSize == first.pageSize, second.transaction > first.transaction else { return first }
    return second
  }

  private static func meta(_ file: borrowing File<BoltError>, at offset: Int) throws(BoltError) -> BoltMeta? {
    let bytes = try file.read(BoltMeta.headSize + BoltMeta.size, at: offset)
    return bytes.count == BoltMeta.headSize + BoltMeta.size ? bytes.withUnsafeBytes { BoltMeta($0) } : nil
  }

  /// All buckets of the file, in the order of their names.
  package func buckets() throws(BoltError) -> [BoltBucket] {
    var cursor = try BoltCursor(self, page: root)
    var buckets: [BoltBucket] = []
    while let item = try cursor.next() {
      guard item.isBucket, item.value.count >= BoltBucket.headSize else {
        throw cursor.damaged("a name without a bucket")
      }
      guard buckets.count < 1000 else { throw cursor.damaged("more than a thousand buckets") }
      buckets.append(BoltBucket(item))
    }
    return buckets
  }

  /// Returns a cursor over a bucket. A bucket can be traversed only once.
  package func cursor(_ bucket: BoltBucket) throws(BoltError) -> BoltCursor {
    guard bucket.root == 0 else { return try BoltCursor(self, page: bucket.root) }
    let memory = UnsafeMutableRawBufferPointer.allocate(byteCount: bucket.page.count, alignment: 8)
    memory.copyBytes(from: bucket.page)
    return BoltCursor(self, try BoltPage(memory, id: 0))
  }

  /// Reads a page and its overflow pages.
  func page(_ id: UInt64) throws(BoltError) -> BoltPage {
    guard id >= 2, id < pages else { throw .damaged(page: id, why: "it is referenced but does not exist") }
    let first = try read(id, pages: 1)
    let run = UInt64(UnsafeRawBufferPointer(first).number(12, UInt32.self)) + 1
    if run == 1 {
      try visit(id..<(id + 1), orFree: first)
      return try BoltPage(first, id: id)
    }
    first.deallocate()
    guard run <= pages - id, run * UInt64(pageSize) <= BoltFile.pageRunMax else {
      throw .damaged(page: id, why: "invalid length of \(run) pages")
    }
    guard canAllocate(Int(run) * pageSize) else { throw .io(operation: "read", code: ENOMEM) }
    try visit(id..<(id + run), orFree: nil)
    return try BoltPage(try read(id, pages: Int(run)), id: id)
  }

  private func visit(_ run: Range<UInt64>, orFree memory: UnsafeMutableRawBufferPointer?) throws(BoltError) {
    for page in run {
      guard visited[Int(page / 64)] >> (page % 64) & 1 == 0 else {
        memory?.deallocate()
        throw .damaged(page: page, why: "it is referenced twice")
      }
      visited[Int(page / 64)] |= 1 << (page % 64)
    }
    pagesRead += UInt64(run.count)
  }

  private func read(_ id: UInt64, pages: Int) throws(BoltError) -> UnsafeMutableRawBufferPointer {
    let memory = UnsafeMutableRawBufferPointer.allocate(byteCount: pages * pageSize, alignment: 8)
    do { try file.fill(memory, at: Int(id) * pageSize) } catch {
      memory.deallocate()
      throw error
    }
    return memory
  }
}

/// The location of a bucket's pairs: under a root page, or inline with its name if the bucket is small.
package struct BoltBucket {
  static let headSize = 16

  package let name: [UInt8]
  /// The root page, or 0 for an inline bucket, whose pairs are in `page`.
  let root: UInt64
  let page: [UInt8]

  init(_ item: BoltItem) {
    name = [UInt8](item.key)
    root = item.value.number(0, UInt64.self)
    page = root == 0 ? [UInt8](item.value[BoltBucket.headSize...]) : []
  }
}
