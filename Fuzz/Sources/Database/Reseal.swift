// Makes the checksums of a changed file right again, so that the checks behind them are reached.

import CNeedletail

@testable import NeedletailBackend
@testable import NeedletailSimulator

extension SimulatedPageStore {
  /// Seals each tree page that a meta page reaches, from the leaves up, and then that meta page. It trusts no field.
  func reseal(pageSize: Int) {
    var visited: Set<PageID> = []
    func seal(_ id: PageID) -> UInt32 {
      let offset = Int(id) * pageSize
      guard id >= FileLayout(pageSize: pageSize).firstDataPage, offset + pageSize <= size else { return 0 }
      let branch = BranchPage(base + offset)
      // An older meta page may lead into a value.
      guard visited.insert(id).inserted, branch.header.id == id else { return branch.header.crc }
      for i in 0...branch.count where branch.level > 0 && branch.isWellFormed(pageSize: pageSize) {
        set(seal(branch.child(i)), at: offset + BranchPage.checksumsOffset(branch.count, level: branch.level) + 4 * i)
      }
      set(branch.header.checksum(pageSize: pageSize), at: offset)
      return branch.header.crc
    }
    for slot in 0...1 {
      let offsets = [FileLayout.metaOffset, FileLayout.unsyncedMetaOffset].map { $0(slot, pageSize) }
      for meta in offsets where meta + metaSize <= size {
        for tree in stride(from: meta + 128, to: meta + 128 + 64 * treesMax, by: 64) where base.u32(tree + 32) != 0 {
          set(seal(base.u32(tree + 32)), at: tree + 48)
        }
        set(nt_crc32c(0, base + meta, metaSize - 4), at: meta + metaSize - 4)
      }
    }
  }

  func set(_ checksum: UInt32, at offset: Int) { damage(withUnsafeBytes(of: checksum) { Array($0) }, at: offset) }
}
