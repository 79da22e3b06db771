// Compares the fast paths of gets, seeks and steps with the checked ones and with a dictionary.

import CDescent
import Synchronization
import Testing

@testable import NeedletailBackend

struct FastPathTests {
  private static let pageSizes = [PageGeometry.pageSizeMin, 4096, PageGeometry.pageSizeMax]

  /// Counts the wrong results of single and batched gets.
  private func wrongGets(_ view: TreeView, _ probes: [[UInt8]], _ entries: TiedTree.Entries) throws -> Int {
    var wrong = try zip(probes, view.values(probes)).count { entries[$0] != $1 }
    for probe in probes {
      try probe.withUnsafeBytes { key in
        let (fast, checked, exists) = (try view.get(key), try view.getChecked(key), try view.contains(key))
        let isSame = fast?.baseAddress == checked?.baseAddress && exists == (checked != nil)
        if !isSame || fast.map([UInt8].init) != entries[probe] { wrong += 1 }
      }
    }
    return wrong
  }

  /// Counts the seeks that end elsewhere than the checked path's or the model's, or whose next steps do.
  private func wrongSeeks(_ view: TreeView, _ probes: [[UInt8]], _ entries: TiedTree.Entries, seed: UInt64) throws
    -> Int
  {
    let sorted = entries.keys.sorted(by: lexicographic)
    var random = SeededGenerator(seed)
    return try probes.shuffled(using: &random).prefix(500).count { probe in
      guard 1...view.source.keyMax ~= probe.count else { return false }
      var (index, direction) = (Int(try view.rank(probe)), random.pick([-1, 1]))
      var fast = view.cursor()
      var checked = view.cursor()
      try probe.withUnsafeBytes { _ = (try fast.seek($0), try checked.seekChecked($0)) }
      // Some runs of steps cross leaves, which needs the right path through the branches.
      for step in 0..<random.pick([4, 4, 4, 60]) {
        guard sorted.indices.contains(index) else { return fast.isValid || checked.isValid }
        guard fast.isValid, fast.position.page == checked.position.page, try Array(fast.key) == sorted[index]
        else { return true }
        if step == 1 { direction = -direction }
        _ = (try fast.step(direction), try checked.step(direction))
        index += direction
      }
      return false
    }
  }

  @Test(arguments: pageSizes, seeds(3))
  func oldAndNewSnapshotsGetAndSeekTheirOwnEntriesBesideAWriter(pageSize: Int, seed: UInt64) throws {
    @Sendable func wrongReads(_ view: TreeView, _ probes: [[UInt8]], _ entries: TiedTree.Entries) throws -> Int {
      try wrongGets(view, probes, entries) + wrongSeeks(view, probes, entries, seed: seed)
    }
    var tied = try TiedTree(pageSize: pageSize, seed: seed)
    let (database, tree, probes, old) = (tied.database, tied.tree, tied.probes, tied.entries)
    try database.withSnapshot { snapshot in
      let (view, handle) = (snapshot.tree(tree), try database.makeReader())
      defer { handle.free() }
      nonisolated(unsafe) let other = handle.pin().tree(tree)
      let rounds = Atomic(0)
      let reader = TestThread {
        for _ in 0..<4 where (try? wrongReads(other, probes, old)) == 0 { rounds.add(1, ordering: .relaxed) }
      }
      defer {
        reader.join()
        let correct = rounds.load(ordering: .relaxed)
        #expect(correct == 4)
      }
      for _ in 0..<4 {
        try tied.edit(300)
        #expect(try database.withSnapshot { try wrongReads($0.tree(tree), probes, tied.entries) } == 0)
        #expect(try wrongReads(view, probes, old) == 0)
      }
    }
  }

  /// A fallback to the checked path would hide a wrong or slow descent. The keys are stored next to memory that faults.
  @Test(arguments: pageSizes, seeds(3))
  func scalarAndSIMDLookupsFindKeysWithEqualKeyHeadsWithoutFallingBackToTheSlowSearch(pageSize: Int, seed: UInt64)
    throws
  {
    let tied = try TiedTree(pageSize: pageSize, seed: seed)
    let memory = try GuardedMemory(count: 1 << 16)
    try tied.database.withSnapshot { snapshot in
      let view = snapshot.tree(tied.tree)
      try #require(view.root.level > 0)
      var path = [nt_path_step](repeating: nt_path_step(page: view.prefix, index: 0), count: depthLimit)
      var wrong = 0
      try withUnsafePointer(to: view.pages) { tree in
        for atEnd in [false, true] {
          for probe in tied.probes where 1...view.source.keyMax ~= probe.count {
            let key = memory.place(probe, atEnd: atEnd)
            var batch = nt_span(key)
            _ = tree.get(&batch, count: 1)
            for result in [batch, tree.get(nt_span(key), nil) {}] {
              let value = try view.finish(result, key).map([UInt8].init)
              if result.count == NT_UNUSUAL || value != tied.entries[probe] { wrong += 1 }
            }
            guard probe.starts(with: UnsafeRawBufferPointer(start: view.prefix, count: view.prefixLength)) else {
              continue
            }
            let ((leaf, place), rank) = (tree.locate(nt_span(key), &path), Int(try view.rank(key)))
            if place.index < 0 || entries(before: path, view) + place.index != rank { wrong += 1 }
            for descent in [nt_scalar_descent, nt_best_descent().pointee] {
              batch = nt_span(key)
              descent.find_leaves(tree, &batch, 1)
              for found in [batch, descent.find_leaf(tree, nt_span(key), &path)] {
                if found.start != leaf.page || LeafSummary(bits: found.count).count != leaf.count { wrong += 1 }
              }
              if entries(before: path, view) + place.index != rank { wrong += 1 }
            }
          }
        }
      }
      #expect(wrong == 0)
    }
  }

  private func entries(before path: [nt_path_step], _ view: TreeView) -> Int {
    path.prefix(Int(view.root.level)).reduce(0) { $0 + Int(BranchPage($1.page).liveCount(before: $1.index)) }
  }

  @Test(arguments: pageSizes, seeds(3)) func optimizedAndValidatingCursorsBothReturnEntriesInKeyOrderAfterSeeksAndSteps(
    pageSize: Int, seed: UInt64
  ) throws {
    let tied = try TiedTree(pageSize: pageSize, seed: seed)
    let sorted = tied.entries.keys.sorted(by: lexicographic)
    var random = SeededGenerator(seed)
    try tied.database.withSnapshot { snapshot in
      let view = snapshot.tree(tied.tree)
      var fast = view.cursor()
      var checked = view.cursor()
      var wrong = 0
      for probe in tied.probes.prefix(600) where 1...view.source.keyMax ~= probe.count {
        var index = Int(try view.rank(probe))
        try probe.withUnsafeBytes { _ = (try fast.seek($0), try checked.seekChecked($0)) }
        let trend = random.below(2) * 2 - 1
        for _ in 0..<30 {
          let isInside = sorted.indices.contains(index)
          if fast.isValid != isInside { wrong += 1 }
          guard isInside, fast.isValid else { break }
          for entry in [try fast.entry, try checked.checkedEntry()] {
            if Array(entry.key) != sorted[index] || Array(entry.value) != tied.entries[sorted[index]] { wrong += 1 }
          }
          let direction = random.below(5) == 0 ? -trend : trend
          _ = (try fast.step(direction), try checked.slowStep(direction))
          index += direction
        }
      }
      #expect(wrong == 0)
    }
  }

  /// The page ends where the mapping does, as a file's last page can.
  @Test(arguments: [0, 1], seeds(3)) func readsOfACorruptPageStayWithinItsBounds(level: Int, seed: UInt64) throws {
    let patient = try Patient(pageSize: 512)
    let pages = patient.find(level == 0 ? .leaf : .branch, level: level)
    let keys = patient.entries.keys.sorted(by: lexicographic)
    let memory = try GuardedMemory(count: 1 << 16)
    let last = PageID(memory.bytes.count / 512 - 1)
    let source = PageSource(
      base: try #require(memory.bytes.baseAddress), shift: 9, pageSize: 512, limit: last + 1, verified: nil,
      scratch: nil)
    let fingers = Fingers()
    defer { fingers.free() }
    var random = SeededGenerator(seed)
    var answers = 0
    for round: UInt64 in 1...150 {
      fingers.enter(round)
      _ = memory.place(patient.bytes(pages[random.below(pages.count)]), atEnd: true)
      let page = UnsafeMutableRawPointer(mutating: source.address(last))
      page.setU32(4, last)
      for _ in 0..<random.below(12) {
        page.setU16(20 + 2 * random.below(246), [random.below(50), 512 - random.below(50), 0x8000][random.below(3)])
      }
      let view = TreeView(
        source: source, root: TreeRoot(page: last, level: Int32(level), live: 400),
        finger: fingers.finger(of: TreeID(0), packedID: 0))
      answers += keys.count { (try? view.value($0)?.count ?? 0) != nil }
      _ = try? view.values(keys)
      var cursor = view.cursor()
      for key in keys { _ = try? (key + [0]).withUnsafeBytes { try cursor.seek($0) } }
      _ = try? cursor.first()
      while cursor.isValid {
        if let entry = try? cursor.entry { blackHole(entry.value.last ?? 0) }
        _ = try? cursor.next()
      }
    }
    #expect(answers > 0)
  }
}
