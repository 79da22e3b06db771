// Runs the tree checker on an open batch. It checks a sealed copy, so the batch keeps its dirty pages and positions.

@testable import NeedletailBackend

extension WriteBatch {
  @discardableResult func checkTree(_ tree: TreeID) throws -> CheckReport.Tree {
    var (root, image) = (catalog.roots[Int(tree.raw)], [UInt8](repeating: 0, count: geometry.pageSize))
    if root.page != 0 { (root.page, root.checksum) = try copy(root.page, level: Int(root.level), to: &image) }
    return try image.withUnsafeBytes { image in
      let source = PageSource(
        base: image.baseAddress!, shift: geometry.shift, pageSize: geometry.pageSize,
        limit: PageID(image.count >> geometry.shift), verified: nil, scratch: nil)
      var checker = TreeChecker(source: source, geometry: geometry, transaction: transaction)
      checker.check(name: "open", tree: tree.raw, root: root)
      guard checker.report.isClean else { throw Difference("check: \(checker.report.problems.prefix(5))") }
      return checker.report.trees[0]
    }
  }

  private func copy(_ id: PageID, level: Int, to image: inout [UInt8]) throws -> (id: PageID, checksum: UInt32) {
    var bytes = [UInt8](UnsafeRawBufferPointer(start: try source.page(id, level: level), count: geometry.pageSize))
    return try bytes.withUnsafeMutableBytes { bytes in
      let page = bytes.baseAddress!
      let (branch, leaf) = (BranchEditor(page, pageSize: geometry.pageSize), LeafPage(page))
      for i in 0...branch.view.count where level > 0 {
        let (old, child) = (branch.view.child(i), try copy(branch.view.child(i), level: level - 1, to: &image))
        if old & dirtyBit == 0, PageHeader(try source.page(old, level: level - 1)).crc != branch.view.checksum(i) {
          throw Difference("the parent of page \(old) has a wrong checksum")
        }
        branch.setChild(i, child.id)
        branch.setChecksum(i, child.checksum)
      }
      for i in 0..<leaf.count where level == 0 {
        let record = leaf.recordOffset(i, count: leaf.count)
        guard let run = leaf.overflow(at: record) else { continue }
        page.setU32(leaf.valueOffset(record), PageID(image.count >> geometry.shift))
        image += try source.overflowValue(run)
        image += repeatElement(0, count: -run.length & (geometry.pageSize - 1))
      }
      MutablePageHeader(page).setID(PageID(image.count >> geometry.shift))
      MutablePageHeader(page).seal(pageSize: geometry.pageSize)
      image += bytes
      return (PageHeader(page).id, PageHeader(page).crc)
    }
  }
}
