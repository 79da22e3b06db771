// What a page's first read verifies: see `LeafChecks`.

import CDescent
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct FirstReadTests {
  private let patient: Patient
  private let keys: [[UInt8]]

  init() throws {
    patient = try Patient(pageSize: 512)
    keys = patient.entries.keys.sorted(by: lexicographic)
  }

  @Test(arguments: 0..<3) func theFastDescentVerifiesEachPageWhereItMeetsIt(call: Int) throws {
    try patient.open().withSnapshot { snapshot in
      let view = snapshot.tree(TreeID(0))
      var path = [nt_path_step](repeating: nt_path_step(page: view.prefix, index: 0), count: depthLimit)
      let fallbacks = withUnsafePointer(to: view.pages) { tree in
        keys.count { key in
          key.withUnsafeBytes { key in
            var span = nt_span(key)
            if call == 0 { return tree.locate(span, &path).place.index < 0 }
            if call == 1 { span = tree.get(span, nil) {} } else { _ = tree.get(&span, count: 1) }
            return span.count == NT_UNUSUAL
          }
        }
      }
      #expect(fallbacks == 0)
      #expect(patient.find(.leaf).allSatisfy { view.source.verified?.contains(PageID($0)) == true })
    }
  }

  enum Damage: CaseIterable {
    case flippedBit, torn, zeroed, misdirected, olderVersion, earlierUse, otherTree, newer
  }

  /// The last four have a valid checksum and number, as after a lost write.
  private func apply(_ damage: Damage, to id: Int, of victim: Patient, _ random: inout SeededGenerator) {
    let others = patient.find(.leaf).filter { $0 != id }
    let alike = others.filter { PageHeader(patient.page($0)).count == PageHeader(patient.page(id)).count }
    let other = patient.page(alike.isEmpty ? others[0] : alike[random.below(alike.count)])
    victim.edit(id, seals: !Damage.allCases.prefix(4).contains(damage)) { page in
      switch damage {
      case .flippedBit: page.assumingMemoryBound(to: UInt8.self)[random.below(512)] ^= 1 << random.below(8)
      case .torn: (page + 256).copyMemory(from: other + 256, byteCount: 256)
      case .zeroed: page.initializeMemory(as: UInt8.self, repeating: 0, count: 512)
      case .misdirected, .earlierUse: page.copyMemory(from: other, byteCount: 512)
      case .olderVersion: LeafEditor(page, pageSize: 512).remove(at: 0)
      case .otherTree: page.setU16(18, 1)
      case .newer: MutablePageHeader(page).setTransaction(PageHeader(page).transaction + 1)
      }
      if damage == .earlierUse { MutablePageHeader(page).setID(PageID(id)) }
    }
  }

  private func errors(
    _ victim: Patient, _ checks: LeafChecks, _ read: (TreeView, UnsafeRawBufferPointer) throws -> Void
  )
    throws -> [DatabaseError?]
  {
    try victim.open().withSnapshot(checks: checks) { snapshot in
      keys.map { key in
        do { try key.withUnsafeBytes { try read(snapshot.tree(TreeID(0)), $0) } } catch {
          return error as? DatabaseError
        }
        return nil
      }
    }
  }

  @Test(arguments: Damage.allCases, seeds(1) + [695_380_971])
  func everyReadDetectsWhatADiskCanDoAsTheTestsOfEachEntryWould(damage: Damage, seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let victim = patient.copy()
    for id in patient.find(.leaf) where random.below(2) == 0 { apply(damage, to: id, of: victim, &random) }
    let expected = try errors(victim, .entries) { _ = try $0.getChecked($1) }
    #expect(expected.count { $0 != nil } > 40)
    #expect(try errors(victim, .page) { _ = try $0.get($1) } == expected)
    #expect(try errors(victim, .page) { _ = try $0.values([Array($1)]) } == expected)
    #expect(try errors(victim, .page) { _ = try $0.rank($1) } == expected)
    let ofSeeks = try errors(victim, .page) { view, key in
      var cursor = view.cursor()
      try cursor.seek(key)
    }
    // An old leaf can agree with its parent if one of its fences is in a higher branch. A seek then goes on to the next.
    let ofCheckedSeeks = try errors(victim, .entries) { view, key in
      var cursor = view.cursor()
      _ = try cursor.seekChecked(key)
    }
    #expect(ofSeeks == ofCheckedSeeks)
    #expect(zip(expected, ofSeeks).allSatisfy { $0 == nil || $0 == $1 })
  }

  @Test func aForgedLeafThatAReaderHasAcceptedIsStillRejectedByEverythingElse() throws {
    let id = try #require(patient.find(.leaf).first { LeafPage(patient.page($0)).count >= 4 })
    let key = LeafPage(patient.page(id)).key(0)
    patient.raiseKey(2, ofLeaf: id)
    let (database, tree) = (try patient.open(), TreeID(0))
    #expect(try database.read { try $0.tree("t").contains(key) })

    let error = DatabaseError.corrupt(page: PageID(id), reason: .order)
    #expect(throws: error) { try database.write { _ = try $0.value(tree, key) } }
    #expect(throws: error) { try database.write { _ = try $0.delete(tree, key + [0]) } }
    #expect(throws: error) { try database.write { try $0.put(tree, key, []) } }
    #expect(throws: error) { try database.write { _ = try $0.deleteRange(tree, from: nil, to: nil) } }
    // The reader of a backup and of the server.
    let reader = try database.makeReader()
    defer { reader.free() }
    #expect(throws: error) { try reader.pin().tree(tree).value(key) }
    #expect(try database.check().problems.contains { $0.reason == .order })
    let scrubber = try Scrubber(database)
    #expect((0..<100).contains { _ in scrubber.next().damage.contains { $0.page == id } })
  }

  @Test func aPackedTreeWithTheHighestNumberIsCorrupt() throws {
    let database = try patient.open()
    let name = String(repeating: "packed", count: 8)
    try database.write { batch in
      _ = try batch.openPlace(name)
      try batch.put(containerTree, [0, 0, 0, 0] + Array(name.utf8), [255, 255, 255, 255])
    }
    #expect(throws: DatabaseError.self) { try database.read { try $0.tree(name).count } }
  }
}
