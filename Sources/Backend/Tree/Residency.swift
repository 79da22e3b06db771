// Finds out whether a get would wait for the disk, without touching a page that is not in memory.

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
    guard found, let run = source.run(index, of: leaf) else { return true }
    return source.isInMemory(run.first, count: run.pages)
  }
}

extension PageSource {
  fileprivate func isInMemory(_ first: PageID, count: Int) -> Bool {
    first >= limit || cachedBytes(address(first), count << Int(shift)) == count << Int(shift)
  }
}
