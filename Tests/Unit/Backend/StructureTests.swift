// Every way in which a tree can be invalid although each page's checksum is valid. Each corruption is applied to an
// intact file, and the checker must report it with the right reason.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct StructureTests {
  private struct Damage {
    var name: String
    var reasons: [CorruptionReason]
    var cut: (Patient) throws -> Void
  }

  private static func branch(_ patient: Patient, _ level: Int, separators: Int = 1) throws -> Int {
    try #require(
      patient.find(.branch, level: level).first { BranchPage(patient.page($0)).count >= separators }
    )
  }

  private static func leaf(_ patient: Patient, entries: Int = 3) throws -> Int {
    try #require(patient.find(.leaf).first { LeafPage(patient.page($0)).count >= entries })
  }

  private static func overflowing(_ patient: Patient) throws -> [(leaf: Int, reference: Int)] {
    var found: [(Int, Int)] = []
    for id in patient.find(.leaf) {
      let leaf = LeafPage(patient.page(id))
      for i in 0..<leaf.count {
        let record = leaf.recordOffset(i, count: leaf.count)
        if leaf.isOverflow(record) { found.append((id, leaf.valueOffset(record))) }
      }
    }
    try #require(found.count >= 2)
    return found
  }

  private static var damages: [Damage] {
    [
      Damage(name: "separator too small", reasons: [.fences, .prefix, .order]) { patient in
        let id = try branch(patient, 1, separators: 2)
        patient.edit(id) { $0.setU64(BranchPage.headsOffset(BranchPage($0).count) + 8, 0) }
      },
      Damage(name: "separator too large", reasons: [.fences, .prefix, .order]) { patient in
        let id = try branch(patient, 1)
        patient.edit(id) { $0.setU64(BranchPage.headsOffset(BranchPage($0).count), .max) }
      },
      Damage(name: "separators swapped", reasons: [.order]) { patient in
        let id = try branch(patient, 1, separators: 3)
        patient.edit(id) { page in
          let offset = BranchPage.headsOffset(BranchPage(page).count)
          let (a, b) = (UnsafeRawPointer(page).u64(offset), UnsafeRawPointer(page).u64(offset + 8))
          page.setU64(offset, b)
          page.setU64(offset + 8, a)
        }
      },
      Damage(name: "count one too high over a leaf", reasons: [.count]) { patient in
        let id = try branch(patient, 1)
        patient.edit(id) { BranchEditor($0, pageSize: patient.pageSize).addLiveCount(0, 1) }
      },
      Damage(name: "count lost over a branch", reasons: [.count]) { patient in
        let id = try branch(patient, 2)
        patient.edit(id) { BranchEditor($0, pageSize: patient.pageSize).addLiveCount(1, -1) }
      },
      Damage(name: "counts exchanged", reasons: [.count]) { patient in
        let id = try #require(
          patient.find(.branch, level: 1).first {
            let branch = BranchPage(patient.page($0))
            return branch.liveCount(0) != branch.liveCount(1)
          })
        patient.edit(id) { page in
          let editor = BranchEditor(page, pageSize: patient.pageSize)
          let (a, b) = (editor.view.liveCount(0), editor.view.liveCount(1))
          editor.setLiveCount(0, b)
          editor.setLiveCount(1, a)
        }
      },
      Damage(name: "prefix too short", reasons: [.prefix]) { patient in
        let id = try #require(
          patient.find(.leaf).first { LeafPage(patient.page($0)).prefixLength > 1 })
        patient.edit(id) { page in
          MutablePageHeader(page).setPrefixLength(LeafPage(page).prefixLength - 1)
          LeafEditor(page, pageSize: patient.pageSize).deriveTagsAndForks()
        }
      },
      Damage(name: "prefix bytes changed", reasons: [.fences, .order]) { patient in
        let ids = patient.find(.leaf)
        let id = try #require(ids.dropFirst().first { LeafPage(patient.page($0)).prefixLength > 1 })
        patient.edit(id) { page in
          let offset = LeafPage.prefixOffset(count: LeafPage(page).count)
          page.storeBytes(
            of: UnsafeRawPointer(page).byte(offset) ^ 0x40, toByteOffset: offset, as: UInt8.self)
          LeafEditor(page, pageSize: patient.pageSize).deriveTagsAndForks()
        }
      },
      Damage(name: "page shared by two parents", reasons: [.sharedPage]) { patient in
        let id = try branch(patient, 1)
        patient.edit(id) {
          BranchEditor($0, pageSize: patient.pageSize).setChild(0, BranchPage($0).child(1))
        }
      },
      Damage(name: "cycle", reasons: [.kind, .sharedPage]) { patient in
        let id = try branch(patient, 2)
        patient.edit(id) { BranchEditor($0, pageSize: patient.pageSize).setChild(0, PageID(id)) }
      },
      Damage(name: "child beyond the file", reasons: [.pageOutOfFile]) { patient in
        let id = try branch(patient, 1)
        patient.edit(id) { BranchEditor($0, pageSize: patient.pageSize).setChild(0, 1 << 30) }
      },
      Damage(name: "child is the meta page", reasons: [.pageOutOfFile]) { patient in
        let id = try branch(patient, 1)
        patient.edit(id) { BranchEditor($0, pageSize: patient.pageSize).setChild(0, 0) }
      },
      Damage(name: "entries out of order", reasons: [.order, .fences]) { patient in
        let id = try leaf(patient)
        patient.edit(id) { page in
          let leaf = LeafPage(page)
          let (first, third) = (
            leaf.recordOffset(0, count: leaf.count), leaf.recordOffset(2, count: leaf.count)
          )
          page.setU16(LeafPage.slotOffset(0, count: leaf.count), third)
          page.setU16(LeafPage.slotOffset(2, count: leaf.count), first)
          LeafEditor(page, pageSize: patient.pageSize).deriveTagsAndForks()
        }
      },
      Damage(name: "record counted twice", reasons: [.bounds, .order]) { patient in
        let id = try leaf(patient)
        patient.edit(id) { page in
          let leaf = LeafPage(page)
          page.setU16(
            LeafPage.slotOffset(1, count: leaf.count), leaf.recordOffset(0, count: leaf.count))
        }
      },
      Damage(name: "entry dropped", reasons: [.count, .bounds]) { patient in
        let id = try leaf(patient)
        patient.edit(id) { LeafEditor($0, pageSize: patient.pageSize).remove(at: 1) }
      },
      Damage(name: "key moved out of its fences", reasons: [.fences, .order]) { patient in
        let id = try #require(patient.find(.leaf).last { LeafPage(patient.page($0)).count >= 2 })
        patient.raiseKey(LeafPage(patient.page(id)).count - 1, ofLeaf: id)
      },
      Damage(name: "upper wrong", reasons: [.bounds]) { patient in
        let id = try leaf(patient)
        patient.edit(id) { MutablePageHeader($0).setUpper(PageHeader($0).upper - 1) }
      },
      Damage(name: "garbage wrong", reasons: [.bounds]) { patient in
        let id = try leaf(patient)
        patient.edit(id) { MutablePageHeader($0).setGarbage(PageHeader($0).garbage + 4) }
      },
      Damage(name: "page of another tree", reasons: [.kind]) { patient in
        let id = try leaf(patient)
        patient.edit(id) { $0.storeBytes(of: 5, toByteOffset: 18, as: UInt8.self) }
      },
      Damage(name: "misdirected page", reasons: [.identity]) { patient in
        let id = try leaf(patient)
        patient.edit(id) { MutablePageHeader($0).setID(PageID(id + 1)) }
      },
      Damage(name: "page from the future", reasons: [.transaction]) { patient in
        let id = try leaf(patient)
        patient.edit(id) { MutablePageHeader($0).setTransaction(1 << 60) }
      },
      Damage(name: "leaf where a branch belongs", reasons: [.kind]) { patient in
        let id = try branch(patient, 2)
        let leaf = try leaf(patient)
        patient.edit(id) { BranchEditor($0, pageSize: patient.pageSize).setChild(0, PageID(leaf)) }
      },
      Damage(name: "value's checksum", reasons: [.checksum]) { patient in
        let run = try overflowing(patient)[0]
        patient.edit(run.leaf) {
          $0.setU32(run.reference + 4, UnsafeRawPointer($0).u32(run.reference + 4) ^ 1)
        }
      },
      Damage(name: "value's length", reasons: [.checksum]) { patient in
        let run = try overflowing(patient)[0]
        patient.edit(run.leaf) {
          $0.setU32(run.reference + 8, UnsafeRawPointer($0).u32(run.reference + 8) - 1)
        }
      },
      Damage(name: "value from the future", reasons: [.transaction]) { patient in
        let run = try overflowing(patient)[0]
        patient.edit(run.leaf) { $0.setU64(run.reference + 12, 1 << 60) }
      },
      Damage(name: "child's checksum", reasons: [.stale]) { patient in
        let id = try branch(patient, 1)
        patient.edit(id) { BranchEditor($0, pageSize: patient.pageSize).setChecksum(1, BranchPage($0).checksum(0)) }
      },
      Damage(name: "root's checksum", reasons: [.stale]) { patient in
        patient.editMetas { $0.trees[0].root.checksum ^= 1 }
      },
      Damage(name: "overflow run shared by two entries", reasons: [.sharedPage]) { patient in
        let runs = try overflowing(patient)
        let other = patient.page(runs[1].leaf).u32(runs[1].reference)
        patient.edit(runs[0].leaf) { $0.setU32(runs[0].reference, other) }
      },
      Damage(name: "used page marked free", reasons: [.freePage]) { patient in
        let id = try leaf(patient)
        for bitmap in patient.find(.bitmap).prefix(2) {
          patient.edit(bitmap) { page in
            page.setU64(
              headerSize + 8 * (id / 64),
              UnsafeRawPointer(page).u64(headerSize + 8 * (id / 64)) & ~(1 << UInt64(id % 64)))
          }
        }
        patient.editMetas { $0.bitmap = 0 }
      },
      Damage(name: "free page marked used", reasons: [.leakedPage]) { patient in
        let id = 3000
        for bitmap in patient.find(.bitmap).prefix(2) {
          patient.edit(bitmap) { page in
            page.setU64(
              headerSize + 8 * (id / 64),
              UnsafeRawPointer(page).u64(headerSize + 8 * (id / 64)) | 1 << UInt64(id % 64))
          }
        }
        patient.editMetas { $0.bitmap = 0 }
      },
      Damage(name: "tree's count in the meta page", reasons: [.count]) { patient in
        patient.editMetas { $0.trees[0].root.addLive(1) }
      },
      Damage(name: "tree lost from the meta page", reasons: [.leakedPage]) { patient in
        patient.editMetas { $0.trees.removeAll() }
      },
      Damage(name: "root's level", reasons: [.kind]) { patient in
        patient.editMetas { meta in
          let root = meta.trees[0].root
          meta.trees[0].root = TreeRoot(
            page: root.page, checksum: root.checksum, level: root.level + 1, live: root.live)
        }
      },
    ]
  }

  @Test func theIntegrityCheckReportsEachKindOfBTreeDamageWithAMatchingReason() throws {
    let patient = try Patient(pageSize: 512)
    #expect(patient.find(.branch, level: 2).count > 0)
    for damage in Self.damages {
      let victim = patient.copy()
      try damage.cut(victim)
      let database = try victim.open()
      let found = Set(try database.check().problems.map { $0.reason })
      #expect(!found.isDisjoint(with: damage.reasons), "\(damage.name): found \(found)")
      database.close()
      var random = SeededGenerator(5)
      try victim.exercise(&random)
    }
  }

  /// The garbage count makes the sizes add up, so only the search for overlaps can detect the fault.
  @Test(arguments: seeds(2)) func leafPageValidationRejectsExactlyThePagesWithOverlappingOrOutOfBoundsRecords(
    seed: UInt64
  ) throws {
    var random = SeededGenerator(seed)
    let page = UnsafeMutableRawPointer.allocate(byteCount: 512, alignment: 8)
    defer { page.deallocate() }
    let header = MutablePageHeader(page)
    header.format(id: 9, transaction: 1, level: 0, tree: 0, pageSize: 512)
    header.setCount(4)
    header.setUpper(384)
    for _ in 0..<2000 {
      let starts = (0..<4).map { _ in 376 + 8 * random.below(17) }
      for (i, start) in starts.enumerated() {
        page.setU16(LeafPage.slotOffset(i, count: 4), start)
        page.setU16(start, 1)
        page.setU16(start + 2, 3 + 8 * random.below(3))
        page.setU16(start + 4, i)
      }
      LeafEditor(page, pageSize: 512).deriveTagsAndForks()
      let bytes = starts.flatMap { $0..<$0 + LeafPage(page).recordLength($0) }
      header.setGarbage(128 - bytes.count)
      let isValid = Set(bytes).count == bytes.count && bytes.allSatisfy { 384..<512 ~= $0 }
      #expect((PageGeometry(known: 512).fault(in: page, level: 0) == nil) == isValid, "\(starts)")
    }
  }

  @Test func theIntegrityCheckDetectsABitFlipInABranchPagesSearchIndex() throws {
    let patient = try Patient(pageSize: 4096, count: 3000)
    let victim = patient.copy()
    let id = try Self.branch(victim, 1, separators: 16)
    victim.edit(id) { $0.setU64(headerSize, UnsafeRawPointer($0).u64(headerSize) ^ 1) }
    let database = try victim.open()
    #expect(try database.check().problems.contains { $0.reason == .order })
    database.close()
  }
}
