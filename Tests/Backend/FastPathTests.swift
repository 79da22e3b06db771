// Compares the fast paths of gets, seeks and steps with the checked ones and with a dictionary.

import CDescent
import Glibc
import Synchronization
import Testing

@testable import NeedletailBackend

/// A region of memory between two that fault.
private final class GuardedMemory {
  private static let margin = 1 << 20
  let bytes: UnsafeMutableRawBufferPointer

  init(count: Int) throws {
    let start = try #require(mmap(nil, count + 2 * Self.margin, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0))
    try #require(mprotect(start + Self.margin, count, PROT_READ | PROT_WRITE) == 0)
    bytes = .init(start: start + Self.margin, count: count)
  }

  deinit { munmap(bytes.baseAddress.map { $0 - Self.margin }, bytes.count + 2 * Self.margin) }

  func place(_ source: [UInt8], atEnd: Bool) -> UnsafeRawBufferPointer {
    let place = UnsafeMutableRawBufferPointer(rebasing: atEnd ? bytes.suffix(source.count) : bytes.prefix(source.count))
    place.copyBytes(from: source)
    return UnsafeRawBufferPointer(place)
  }
}

struct FastPathTests {
  private static let pageSizes = [PageGeometry.pageSizeMin, 4096, PageGeometry.pageSizeMax]

  /// Counts the wrong results of single and batched gets. `disturb` runs before each kind, because gets repair hints.
  private func wrongGets(
    _ view: TreeView, _ probes: [[UInt8]], _ entries: TiedTree.Entries, disturb: () throws -> Void = {}
  ) throws -> Int {
    try disturb()
    var wrong = try zip(probes, view.values(probes)).count { entries[$0] != $1 }
    try disturb()
    for probe in probes {
      try probe.withUnsafeBytes { key in
        let (fast, checked, exists) = (try view.get(key), try view.getChecked(key), try view.contains(key))
        let isSame = fast?.baseAddress == checked?.baseAddress && exists == (checked != nil)
        if !isSame || fast.map([UInt8].init) != entries[probe] { wrong += 1 }
      }
    }
    return wrong
  }

  @Test(arguments: pageSizes, seeds(3)) func getsReturnTheStoredValuesWhenTheCachedKeyLocationsAreRandomlyCorrupted(
    pageSize: Int, seed: UInt64
  ) throws {
    let tied = try TiedTree(pageSize: pageSize, seed: seed)
    var random = SeededGenerator(seed)
    try tied.database.withSnapshot { snapshot in
      let view = snapshot.tree(tied.tree)
      #expect(try wrongGets(view, tied.probes, tied.entries) == 0)
      #expect(view.root.level > 0 && view.hintWords.count { $0 != 0 } > tied.entries.count / 2)
      for _ in 0..<3 {
        let wrong = try wrongGets(view, tied.probes, tied.entries) { view.scrambleHints(&random) }
        #expect(wrong == 0)
      }
    }
  }

  @Test(arguments: pageSizes, seeds(3))
  func oldAndNewSnapshotsReadTheirOwnValuesAlthoughTheyShareOneKeyLocationCache(pageSize: Int, seed: UInt64) throws {
    var tied = try TiedTree(pageSize: pageSize, seed: seed)
    let (database, tree, probes, old) = (tied.database, tied.tree, tied.probes, tied.entries)
    try database.withSnapshot { snapshot in
      let (view, handle) = (snapshot.tree(tree), try database.makeReader())
      defer { handle.free() }
      nonisolated(unsafe) let other = handle.pin().tree(tree)
      let rounds = Atomic(0)
      let reader = TestThread {
        for _ in 0..<4 where (try? wrongGets(other, probes, old)) == 0 { rounds.add(1, ordering: .relaxed) }
      }
      defer {
        reader.join()
        let correct = rounds.load(ordering: .relaxed)
        #expect(correct == 4)
      }
      for _ in 0..<4 {
        try tied.edit(300)
        #expect(try database.withSnapshot { try wrongGets($0.tree(tree), probes, tied.entries) } == 0)
        #expect(try wrongGets(view, probes, old) == 0)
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
      var pages = view.pages(gets: 1 << 20)
      var path = [nt_path_step](repeating: nt_path_step(page: view.prefix, index: 0), count: depthLimit)
      var wrong = 0
      for descent in [nt_scalar_descent, nt_best_descent().pointee] {
        view.hintWords.update(repeating: 0)
        for atEnd in [false, true] {
          for probe in tied.probes where 1...view.source.keyMax ~= probe.count {
            let key = memory.place(probe, atEnd: atEnd)
            let span = nt_span(start: key.baseAddress, count: key.count)
            var batch = span
            descent.get_many(&pages, &batch, 1)
            for result in [batch, descent.get(&pages, span)] {
              let value = try view.finish(result, key).map([UInt8].init)
              if result.count == NT_UNUSUAL || value != tied.entries[probe] { wrong += 1 }
            }
            guard probe.starts(with: UnsafeRawBufferPointer(start: view.prefix, count: view.prefixLength)) else {
              continue
            }
            for options in [0, NT_HINTS_FOR_ABSENT, NT_HINTS_FOR_ABSENT | NT_HINTS_FOR_SAMPLE] {
              let isDone = descent.seek(&pages, span, &path, options) & NT_SEEK_DONE != 0
              if try !isDone || rank(path[...Int(pages.level)]) != view.rank(key) { wrong += 1 }
            }
          }
        }
      }
      #expect(wrong == 0)
    }
  }

  private func rank(_ path: ArraySlice<nt_path_step>) -> UInt64 {
    path.reduce(0) {
      $0 + (PageHeader($1.page).level > 0 ? BranchPage($1.page).liveCount(before: $1.index) : UInt64($1.index))
    }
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
    let hints = try #require(RecordHints(fileSize: 1 << 16))
    defer { hints.free() }
    let meter = MissMeter(nil)
    defer { meter.free() }
    let fingers = Fingers(meter, seekHints: hints)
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
        source: source, root: TreeRoot(page: last, level: Int32(level), live: 400), hints: hints,
        finger: fingers.finger(of: TreeID(0), packedID: 0))
      view.scrambleHints(&random)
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
