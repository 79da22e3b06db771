// Finds out whether a get would wait for the disk, without touching a page that is not in memory.
import Glibc

extension TreeView {
  /// Whether a get of `key` would find all its pages in memory. Costs a system call for each page on the key's path.
  /// Returns true for a long key, and for corruption, which the get then reports.
  package func isInMemory(_ key: UnsafeRawBufferPointer) -> Bool {
    guard root.page != 0, let bytes = key.baseAddress, key.count > 0, key.count <= source.keyMax else { return true }
    return (try? isPathInMemory(bytes, key.count)) ?? true
  }

  private func isPathInMemory(_ key: UnsafeRawPointer, _ length: Int) throws(DatabaseError) -> Bool {
    var page = try source.root(root)
    guard try hasTreePrefix(page, key, length) else { return true }
    for level in (0..<Int(root.level)).reversed() {
      let branch = BranchPage(page)
      guard branch.isWellFormed(pageSize: source.pageSize), branch.prefixLength <= length else { return true }
      let child = branch.childIndex(key, length, pageSize: source.pageSize)
      guard source.isInMemory(branch.child(child), count: 1) else { return false }
      page = try source.child(branch, child, level: level)
    }
    let leaf = LeafPage(page)
    guard leaf.isWellFormed(pageSize: source.pageSize), leaf.prefixLength <= length else { return true }
    let (index, found) = leaf.search(key, length, pageSize: source.pageSize)
    guard found else { return true }
    let record = leaf.recordOffset(index, count: leaf.count)
    guard leaf.isRecordInside(record, pageSize: source.pageSize), let run = leaf.overflow(at: record),
      let pages = source.pageCount(of: run)
    else { return true }
    return source.isInMemory(run.first, count: pages)
  }
}

extension PageSource {
  fileprivate func isInMemory(_ first: PageID, count: Int) -> Bool {
    first >= limit || isResident(address(first), count << Int(shift))
  }
}

/// Whether the page cache holds these mapped bytes. It examines the first 2 MiB, and is true if the kernel cannot
/// report it.
func isResident(_ start: UnsafeRawPointer, _ count: Int) -> Bool {
  let pageSize = Int(getpagesize())
  let first = Int(bitPattern: start) & -pageSize
  let pages = min((Int(bitPattern: start) - first + count + pageSize - 1) / pageSize, 512)
  return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 512) { flags in
    mincore(UnsafeMutableRawPointer(bitPattern: first), pages * pageSize, flags.baseAddress) != 0
      || flags[..<pages].allSatisfy { $0 & 1 == 1 }
  }
}
