// Edits the pages of a database directly. The checksum can be recomputed, so that the corruption looks intact.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

/// A simulated database and its pages by kind.
struct Patient {
  let store: SimulatedPageStore
  let pageSize: Int
  let entries: [[UInt8]: [UInt8]]
  let map: PageMap

  /// A tree of three levels with overflow values, checkpointed, closed. `gap`: free pages before it.
  init(pageSize: Int, count: Int = 400, gap: Int = 0) throws {
    self.pageSize = pageSize
    store = SimulatedPageStore()
    let database = try Database(store: store, path: "patient", options: options(pageSize: pageSize))
    var entries: [[UInt8]: [UInt8]] = [:]
    try database.write { batch in
      let tree = try batch.openTree("t")
      if gap > 0 { try batch.put(batch.openTree("gap"), [0], [UInt8](repeating: 0, count: gap * pageSize)) }
      for i in 0..<count {
        let shape: KeyShape = i % 5 == 0 ? .noPrefix : i % 2 == 0 ? .equalHeads : .sharedPrefix
        let key = shape.key(i &* 7919 % 10_000, keyMax: database.geometry.keyMax)
        let value = [UInt8](repeating: UInt8(i & 255), count: i % 40 == 0 ? 3 * pageSize / 2 : 4 + i % 30)
        try batch.put(tree, key, value)
        entries[key] = value
      }
    }
    if gap > 0 { _ = try database.write { try $0.dropTree(named: "gap") } }
    try database.checkpoint()
    try database.expectSound()
    database.close()
    self.entries = entries
    map = try PageMap(store)
  }

  private init(copying other: Patient) {
    store = other.store.processCrash()
    pageSize = other.pageSize
    entries = other.entries
    map = other.map
  }

  func copy() -> Patient { Patient(copying: self) }

  func open(verifiesReads: Bool = true) throws -> Database {
    var options = options(pageSize: pageSize)
    options.verifiesReads = verifiesReads
    return try Database(store: store, path: "patient", options: options)
  }

  var pages: Int { Int(store.size) / pageSize }
  func page(_ id: Int) -> UnsafeRawPointer { store.base + id * pageSize }
  func bytes(_ id: Int) -> [UInt8] { [UInt8](UnsafeRawBufferPointer(start: page(id), count: pageSize)) }

  /// The page numbers of a kind at a level.
  func find(_ type: PageType, level: Int = 0) -> [Int] {
    (8..<pages).filter {
      let header = PageHeader(page($0))
      return header.type == type.rawValue && header.level == level && header.id == PageID($0) && header.tree == 0
    }
  }

  /// The first pages of the overflow runs.
  var runs: [Int] { map.runs.map { Int($0.first) } }

  /// Changes a page. `seals` recomputes its checksum, and those of its ancestors.
  func edit(_ id: Int, seals: Bool = true, _ body: (UnsafeMutableRawPointer) -> Void) {
    var copy = bytes(id)
    copy.withUnsafeMutableBytes { buffer in
      guard let page = buffer.baseAddress else { return }
      body(page)
      if seals, !runs.contains(id) { MutablePageHeader(page).seal(pageSize: pageSize) }
    }
    store.damage(copy, at: id * pageSize)
    guard seals else { return }
    let checksum = PageHeader(page(id)).crc
    if let parent = map.parents[id] { return edit(parent.page) { $0.setU32(parent.offset, checksum) } }
    editMetas { meta in
      for i in meta.trees.indices where meta.trees[i].root.page == id { meta.trees[i].root.checksum = checksum }
    }
  }

  /// Changes the valid meta pages that have trees.
  func editMetas(_ change: (inout Meta) -> Void) {
    for slot in 0...1 {
      let offset = FileLayout.metaOffset(slot: slot, pageSize: pageSize)
      guard var meta = try? Meta(decoding: store.base + offset, fileSize: store.size), !meta.trees.isEmpty else {
        continue
      }
      change(&meta)
      store.damage(meta.bytes(pageSize: pageSize), at: offset)
    }
  }

  /// Gives an entry the highest key of its length that the leaf's prefix allows.
  func raiseKey(_ i: Int, ofLeaf id: Int) {
    edit(id) { page in
      let leaf = LeafPage(page)
      let record = leaf.recordOffset(i, count: leaf.count)
      (page + record + 4).initializeMemory(as: UInt8.self, repeating: 255, count: leaf.restLength(record))
      LeafEditor(page, pageSize: pageSize).deriveTagsAndForks()
    }
  }

  /// Runs every user operation on a corrupt database. Engine errors are expected; anything else is a failure.
  func exercise(_ random: inout SeededGenerator) throws {
    let database: Database
    do { database = try open() } catch is DatabaseError { return }
    defer { database.close() }
    _ = try database.check()
    let keys = entries.keys.sorted(by: lexicographic)
    let probes = (0..<24).map { _ in keys[random.below(keys.count)] } + [[0], [255, 255], [47]]
    guard let tree = database.tree(named: "t") else { return }
    try database.withSnapshot { view in
      let view = view.tree(tree)
      for key in probes {
        answer { _ = try view.value(key)?.count }
        answer { _ = try view.rank(key) }
        answer {
          var cursor = view.cursor()
          guard try key.withUnsafeBytes({ try cursor.seek($0) }) else { return }
          for _ in 0..<5 {
            touch(try cursor.key)
            touch(try cursor.value)
            guard try cursor.previous() else { return }
          }
        }
      }
      for forward in [true, false] {
        answer {
          var cursor = view.cursor()
          var more = forward ? try cursor.first() : try cursor.last()
          var steps = 0
          while more, steps < 100_000 {
            touch(try cursor.entry.value)
            touch(try cursor.key)
            touch(try cursor.value)
            more = forward ? try cursor.next() : try cursor.previous()
            steps += 1
          }
          if steps == 100_000 { throw Difference("a scan does not end") }
        }
      }
      // Keys in order follow the finger.
      for keys in [probes, Array(keys.dropFirst(random.below(keys.count)).prefix(40))] {
        for key in keys { answer { _ = try view.value(key) } }
        answer { _ = try view.values(keys) }
      }
    }
    for round in 0..<4 {
      answer {
        try database.write { batch in
          for key in probes {
            // A caller may continue after an error. The state that it then publishes must still be a valid tree.
            answer {
              if random.below(2) == 0 {
                _ = try batch.delete(tree, key)
              } else {
                try batch.put(tree, key, [UInt8](repeating: 1, count: random.below(3 * pageSize)))
              }
            }
          }
          if round == 3 { throw DatabaseError.closed }
        }
      }
      answer { try database.checkpoint() }
    }
    _ = try database.check()
  }

  private func answer(_ body: () throws -> Void) {
    do { try body() } catch is DatabaseError {} catch { Issue.record("\(error)") }
  }

  private func touch(_ bytes: UnsafeRawBufferPointer) {
    var sum: UInt8 = 0
    for byte in bytes { sum &+= byte }
    blackHole(sum)
  }
}

/// What the last checkpoint of an intact file reaches.
struct PageMap {
  /// Each tree page but the roots, with the place of its checksum.
  private(set) var parents: [Int: (page: Int, offset: Int)] = [:]
  private(set) var treePages: Set<Int> = []
  private(set) var runs: [OverflowReference] = []

  init(_ store: any MappedFile) throws {
    let (meta, _, pageSize) = try Database.chooseMeta(fileSize: store.size, path: "map") { store.base + $0 }
    var pending = meta.trees.map { Int($0.root.page) }.filter { $0 != 0 }
    while let id = pending.popLast() {
      treePages.insert(id)
      let (leaf, branch) = (LeafPage(store.base + id * pageSize), BranchPage(store.base + id * pageSize))
      guard branch.level > 0 else {
        runs += (0..<leaf.count).compactMap { leaf.overflow(at: leaf.recordOffset($0, count: leaf.count)) }
        continue
      }
      for i in 0...branch.count {
        parents[Int(branch.child(i))] = (id, BranchPage.checksumsOffset(branch.count, level: branch.level) + 4 * i)
        pending.append(Int(branch.child(i)))
      }
    }
  }
}

extension Meta {
  func bytes(pageSize: Int) -> [UInt8] {
    var bytes: [UInt8] = []
    try! withPage(at: 0, pageSize: pageSize) { bytes = Array($0.bytes) }
    return bytes
  }
}

extension LeafEditor {
  /// Makes the arrays agree with forged records, so that only the intended fault remains.
  func deriveTagsAndForks() {
    for i in 0..<view.count {
      page.setU16(LeafPage.tagOffset(i), keyTag(view.key(i), view.keyLength(i)))
      deriveFork(i)
    }
  }
}

@inline(never) func blackHole(_ value: UInt8) {}
