// Taking published pages up for editing, and letting go of them.
//
// Edits follow offsets without looking, and give a page a new checksum: whatever comes from the file is judged whole first,
// by itself and beside what the branches above say of it. So damage neither leads astray nor becomes legitimate, also where
// it is a sound page in the wrong place.

import CNeedletail
import Glibc

extension WriteBatch {
  // MARK: Taking up

  /// The root of a tree that is not empty, as a scratch page: copied at most once per batch.
  func writableRoot(_ tree: TreeID) throws(DatabaseError) -> (id: PageID, page: UnsafeMutableRawPointer) {
    descents &+= 1
    if appendPosition?.tree == tree, !mutant(.appendPositionKept) { appendPosition = nil }
    let root = roots[Int(tree.raw)]
    if root.page & dirtyBit != 0 { return (root.page, scratch[root.page]) }
    let published: UnsafeRawPointer
    if let own = scratch.upcomingCopy(of: root.page) {
      published = own
    } else {
      published = try source.page(root.page, level: Int(root.level))
      try check(published, rootOf: tree)
    }
    let copy = try copied(published)
    roots[Int(tree.raw)].page = copy.id
    return copy
  }

  /// The child that `path[step]` says, as a scratch page.
  @inline(__always) func writableChild(_ step: Int) throws(DatabaseError) -> (id: PageID, page: UnsafeMutableRawPointer)
  {
    let branch = BranchEditor(path[step].page, pageSize: geometry.pageSize)
    let child = branch.view.child(path[step].index)
    if child & dirtyBit != 0 { return (child, scratch[child]) }
    return try takeUp(child, of: branch, step)
  }

  private func takeUp(
    _ child: PageID, of branch: BranchEditor, _ step: Int
  ) throws(DatabaseError) -> (id: PageID, page: UnsafeMutableRawPointer) {
    let published: UnsafeRawPointer
    if let own = scratch.upcomingCopy(of: child), PageHeader(own).level == branch.view.level - 1 {
      // The page is intact, but a corrupt branch may refer to it from the wrong place.
      try checkPlace(of: own, childOf: step)
      published = own
    } else {
      published = try source.page(child, level: branch.view.level - 1)
      try check(published, childOf: step)
    }
    let copy = try copied(published)
    branch.setChild(path[step].index, copy.id)
    return copy
  }

  /// Another child of `path[step]`, to read from. Nil where it is damaged: an edit that is done otherwise must not fail
  /// because a neighbour cannot be used; whoever reads the neighbour gets the error.
  func sibling(_ step: Int, _ neighbour: Int) -> UnsafeRawPointer? {
    at(neighbour, of: step) { () throws(DatabaseError) in
      let branch = BranchPage(UnsafeRawPointer(path[step].page))
      let page = try source.page(branch.child(neighbour), level: branch.level - 1)
      if branch.child(neighbour) & dirtyBit == 0 { try check(page, childOf: step) }
      return page
    }
  }

  /// The same to write to.
  func writableSibling(_ step: Int, _ neighbour: Int) -> UnsafeMutableRawPointer? {
    at(neighbour, of: step) { () throws(DatabaseError) in try writableChild(step).page }
  }

  private func at<R>(_ index: Int, of step: Int, _ body: () throws(DatabaseError) -> R) -> R? {
    let own = path[step].index
    defer { path[step].index = own }
    path[step].index = index
    return try? body()
  }

  private func copied(
    _ published: UnsafeRawPointer
  ) throws(DatabaseError) -> (id: PageID, page: UnsafeMutableRawPointer) {
    let original = PageHeader(published)
    guard retire(original.id, count: 1, born: original.transaction) else {
      throw .corrupt(page: original.id, reason: .freePage)
    }
    let id = scratch.allocate()
    let page = scratch[id]
    if UnsafeRawPointer(page) != published { memcpy(page, published, geometry.pageSize) }
    let header = MutablePageHeader(page)
    header.setID(id)
    header.setTransaction(transaction)
    return (id, page)
  }

  // MARK: Judging

  /// A page by itself.
  func check(_ page: UnsafeRawPointer, level: Int) throws(DatabaseError) {
    let header = PageHeader(page)
    guard header.transaction <= newest(header.id) else { throw .corrupt(page: header.id, reason: .transaction) }
    guard isLive(header.id) else { throw .corrupt(page: header.id, reason: .freePage) }
    guard checksum(of: header) == header.crc || mutant(.editsUnchecked) else {
      throw .corrupt(page: header.id, reason: .checksum)
    }
    if !isJudged(header.id), let reason = geometry.fault(in: page, level: level) {
      throw .corrupt(page: header.id, reason: reason)
    }
    guard level == 0 else { return }
    let leaf = LeafPage(page)
    let n = leaf.count
    for i in 0..<n {
      // A reference to what this batch has made is none that the file can hold.
      guard let run = leaf.overflow(at: leaf.recordOffset(i, count: n)) else { continue }
      guard isLive(run.first) else { throw .corrupt(page: run.first, reason: .freePage) }
    }
  }

  func check(_ page: UnsafeRawPointer, rootOf tree: TreeID) throws(DatabaseError) {
    let root = roots[Int(tree.raw)]
    try check(page, level: Int(root.level))
    try check(
      page, level: Int(root.level),
      Surroundings(
        tree: tree.raw, live: root.live, newest: transaction, low: nil, high: nil, prefix: 0...geometry.prefixMax))
  }

  /// The child that `path[step]` says, with all branches above it in `path`.
  private func check(_ page: UnsafeRawPointer, childOf step: Int) throws(DatabaseError) {
    try check(page, level: PageHeader(UnsafeRawPointer(path[step].page)).level - 1)
    try checkPlace(of: page, childOf: step)
  }

  private func checkPlace(of page: UnsafeRawPointer, childOf step: Int) throws(DatabaseError) {
    let parent = BranchPage(UnsafeRawPointer(path[step].page))
    let low = fence(step, lower: true, to: lowBuffer)
    let high = fence(step, lower: false, to: highBuffer)
    let root = BranchPage(UnsafeRawPointer(path[0].page))
    var prefix = root.prefixLength
    if let low, let high { prefix = geometry.impliedPrefix(low, high) }
    // Where both fences are infinite, all keys are still behind what the tree's begin with.
    let start = high == nil ? UnsafeRawBufferPointer(start: root.prefix, count: root.prefixLength) : nil
    try check(
      page, level: parent.level - 1,
      Surroundings(
        tree: parent.header.tree, live: parent.liveCount(path[step].index), newest: transaction, low: low ?? start,
        high: high, prefix: prefix...prefix))
  }

  private func check(_ page: UnsafeRawPointer, level: Int, _ place: Surroundings) throws(DatabaseError) {
    if let reason = geometry.fault(in: page, level: level, under: place) {
      throw .corrupt(page: PageHeader(page).id, reason: reason)
    }
  }

  /// The nearest finite fence above the child that `path[step]` says; nil where there is none.
  func fence(_ step: Int, lower: Bool, to buffer: UnsafeMutableRawPointer) -> UnsafeRawBufferPointer? {
    var step = step
    while step >= 0 {
      let branch = BranchPage(UnsafeRawPointer(path[step].page))
      let separator = lower ? path[step].index - 1 : path[step].index
      if separator >= 0, separator < branch.count {
        return UnsafeRawBufferPointer(start: buffer, count: branch.copySeparator(separator, to: buffer))
      }
      step -= 1
    }
    return nil
  }

  // MARK: Letting go

  /// Pages of the published snapshot that the batch replaces. Throws where they are not in use: then two references lead to
  /// them, or the file's bitmap is of another moment.
  func free(_ first: PageID, count: Int) throws(DatabaseError) {
    guard retire(first, count: count) else { throw .corrupt(page: first, reason: .freePage) }
  }

  /// A page that is no longer part of the tree: scratch, or published and found sound just before.
  func discard(_ id: PageID) {
    if id & dirtyBit != 0 { scratch.release(id) } else { _ = retire(id, count: 1) }
  }
}
